"""Defaults and scripts that a book needs in order to work in the book theme, and with Jupyter's widgets in any theme.

The scripts say what each part of them mends.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from myst_nb.sphinx_ import NbMetadataCollector
from sphinx.application import Sphinx

STATIC = Path(__file__).parents[1] / "static"
THEME_SCRIPTS = (STATIC / "book-theme.js", STATIC / "wide-blocks.js")
WIDGETS_SCRIPT = STATIC / "widgets.js"


def is_book_theme(app: Sphinx) -> bool:
    """Whether the builder uses sphinx-book-theme, or a theme that inherits from it."""
    theme = getattr(app.builder, "theme", None)
    return theme is not None and any(Path(folder).name == "sphinx_book_theme" for folder in theme.get_theme_dirs())


def has_widgets(app: Sphinx, docname: str) -> bool:
    return docname in app.env.found_docs and "ipywidgets_state" in NbMetadataCollector.get_js_files(app.env, docname)


def on_builder(app: Sphinx) -> None:
    """Leave out the bar that the parent theme would add above each page. It only repeats the search field."""
    if is_book_theme(app):
        app.builder.theme_options.setdefault("navbar_persistent", [])  # type: ignore[attr-defined]
        for script in THEME_SCRIPTS:
            app.add_js_file(script.name)


def on_page(app: Sphinx, docname: str, _template: str, _context: dict[str, Any], _doctree: Any) -> None:
    if has_widgets(app, docname):
        app.add_js_file(WIDGETS_SCRIPT.name)


def scripts(app: Sphinx) -> list[Path]:
    """Return the scripts that the site's pages load."""
    paths = list(THEME_SCRIPTS) if is_book_theme(app) else []
    if any(has_widgets(app, docname) for docname in app.env.found_docs):
        paths.append(WIDGETS_SCRIPT)
    return paths
