"""The book's configuration.

`settings` declares each option, with one of the `rules` for its values, and `options` lists them for the engines.
`config_files` finds and reads the files of each engine. `patterns` matches a path against an option.
"""
