"""The book's configuration.

`settings` declares each option, with one of the `rules` for its values, and `options` lists them for the engines.
`config_files` finds and reads the files of each engine, with `myst_config` for the contents of `myst.yml`.
`patterns` matches a path against an option.
"""
