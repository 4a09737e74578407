"""The directives that a page can use: `demo`, `quiz`, `exercise`, `live`, `drawn`, `terminal` and `edition`.

`quote` is the role `demo`. `programs` runs the author's code for them, and `csv_table` gives Sphinx's directive a clear error.
"""
