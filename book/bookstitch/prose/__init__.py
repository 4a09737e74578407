"""Reads Markdown and its formulas as Jupyter, Colab and Quarto do.

`jupyter_cells` rewrites the cells that MyST-NB does not understand, and `jupyter_markdown` forgives what Jupyter forgives.
`formula_search` finds the formulas, and `formulas_first` keeps Markdown away from them. `outline` chooses a page's title.
`divs` reads Quarto's blocks, and `nbsphinx_cells` obeys nbsphinx's marks. `expressions` finds each `{eval}`.
A page of Quarto's also has `pandoc_blocks`, `pandoc_lists` and `pandoc_inlines`. It shares `citations` with Jupyter Book 2.
"""
