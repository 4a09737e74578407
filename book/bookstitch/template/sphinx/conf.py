project = html_title = "My executed book"
author = copyright = "Its author"
language = "en"
extensions = ["bookstitch", "sphinx_copybutton", "sphinx_design", "sphinx_proof", "sphinx_exercise"]
exclude_patterns = [".*", "venv", "README.md"]
html_theme = "sphinx_book_theme"
copybutton_selector = "div.highlight pre:not(.cell_output *, .quiz *)"
numfig = True
bookstitch_chapters = True  # a notebook may be a page too
bookstitch_local_mathjax = True  # formulas need no other host
bookstitch_widget_states = 125  # a run records this many states of a widget, so that its sliders work in the page
