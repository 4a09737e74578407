"""Selects the cells and outputs of a notebook that a page shows. Both engines use this package.

`markers` parses the comments that ask for a notebook, and `cell_selection` finds the cell that a `demo` directive asks for.
`outputs` chooses what JupyterLab would show, with `ansi` for terminal codes and `translated_outputs` for the book's language.
`build_state` holds the notes about each page.
"""
