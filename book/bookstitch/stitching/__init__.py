"""What a page shows of a notebook, whichever engine builds the page.

`markers` parses the comments that ask for a notebook, and `cell_selection` finds the cell that a `demo` directive asks for.
`outputs` chooses what JupyterLab would show, with `ansi` for terminal codes and `raw_html` for HTML. `build_state` holds the
notes about each page.
"""
