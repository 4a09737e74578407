"""Selects the cells and outputs of a notebook that a page shows. Both engines use this package.

`markers` parses the comments that ask for a notebook, and `cell_selection` finds the cell that a `demo` directive asks for.
`outputs` chooses what JupyterLab would show, with `ansi` for terminal codes and `raw_html` for HTML. `build_state` holds the
notes about each page. `outline` chooses titles. `jupyter_cells` and `jupyter_markdown` forgive what Jupyter forgives, and
`formulas_first` keeps Markdown away from what `formula_search` finds. `nbsphinx_cells` reads nbsphinx's marks, and `divs`
Quarto's blocks. `widget_drawing` turns a widget into ordinary outputs, with the `widget_controls` as HTML.
"""
