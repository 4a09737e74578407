"""Python and other files for the reader's browser.

`downloads` fetches them from npm and PyPI. `bundle` packs Pyodide together with the book's code, which `bytecode` compiles.
"""
