project = html_title = "Prime numbers"
author = copyright = "Its author"
language = "en"
extensions = ["bookstitch", "sphinx_copybutton", "sphinx_design", "sphinx_proof", "sphinx_exercise"]
exclude_patterns = [".*", "venv", "README.md"]
html_theme = "sphinx_book_theme"
copybutton_selector = "div.highlight pre:not(.cell_output *, .quiz *)"
numfig = True

bookstitch_live = "live"  # exercises and live figures
bookstitch_results = "_results"  # commit this folder, and other checkouts execute nothing

# These two need the extra `publish`, here and in requirements.txt. The PDF also needs Chromium.
# bookstitch_launch = ["jupyterlite"]
# bookstitch_pdf = "primes.pdf"
bookstitch_chapters = True  # a notebook may be a page too
bookstitch_local_mathjax = True  # formulas need no other host
bookstitch_widget_states = 125  # a run records this many states of a widget, so that its sliders work in the page
