"""Python and other files for the reader's browser.

During the build, `downloads` fetches files from npm and PyPI, and `runtime` says which of them a book's Python consists of.
`registry` fetches MathJax even without Node.
`bundle` packs that Python together with the book's code, which `bytecode` compiles. `editable` works out what an editable cell
needs, `cell_identity` tells a browser how to recognise it, and `trial` runs the author's code under Node, as a page will.

In the browser, `cell_runner` runs an editable cell, and `on_demand` fetches whatever the bundle has left out.
`distribution` loads Matplotlib and its like, and `plot_backend` shows their plots. `ipython_display` and `ipywidgets_stand_in`
take the place of two packages that a cell may import.
"""
