"""The directives that a page can use. Each module is named after its directive, and `programs` runs the author's code for them."""
