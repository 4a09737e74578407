"""Markers and the `demo` directive in Jupyter Book 2, whose engine is `mystmd` and runs on Node.

Jupyter Book loads `plugin.mjs`, which starts one Python process and sends it each page as a tree of JSON. Python executes the
notebooks as it does for Sphinx, changes the trees, and reports the problems of the whole book once every page has been read.

A plugin cannot parse a notebook's prose. So the notebooks are hidden pages of the book, which MyST parses and Python fills with
outputs and labels. A marker becomes an `embed` of such a label, and MyST copies the cells in.

Reading order: `project`, `tree`, `cells`, `unsupported`, `solutions`, `notebook`, `page`, `__main__`, `commands`.
None of them imports Sphinx.
"""

from pathlib import Path

PLUGIN = Path(__file__).with_name("plugin.mjs")
"""The file that a book's `bookstitch.mjs` loads."""

REPORT = "BOOKSTITCH_REPORT"
"""The environment variable that turns a build into a check. It names the file that receives the problems, as JSON."""
