"""The directives that a page can use. Each module is named after its directive."""
