"""Makes the parts of a page that have numbers and labels, and the links to them.

`cell_figures` makes figures of a cell's outputs, and `floats` of Quarto's divs. Both arrange their panels with `subfigures`.
`blocks` shows the other divs, such as callouts and theorems. `numbering` gives numbers where Sphinx would give the wrong ones.
`targets` finds what a label names, and `references` makes a link of `@label`.
"""
