"""The directives that a page can use: `demo`, `quiz`, `exercise`, `live`, `drawn`, `terminal` and `edition`.

`programs` runs the author's code for them.
"""
