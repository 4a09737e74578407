"""Finds and reads the notebooks. Nothing here starts a kernel.

`discovery` reads a notebook and its options, with those of each cell in `cell_options` and `quarto_options`, and the
defaults of its `quarto_project`. `qmd` reads Quarto's format. `results` joins a notebook to its outputs.
`parameters` gives it the book's values, and `values` those of its `{eval}`. `named_files` finds the files that its text names, and
`console` prints for its author.
"""
