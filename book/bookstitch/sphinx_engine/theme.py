"""Defaults and scripts that a book needs in order to work in the book theme, and with Jupyter's widgets in any theme.

The scripts say what each part of them mends. The book theme's pages also leave out two large scripts that they do not need.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from docutils import nodes
from jinja2 import ChoiceLoader, FunctionLoader
from myst_nb.sphinx_ import NbMetadataCollector
from sphinx.application import Sphinx

from bookstitch.files import files
from bookstitch.stitching.build_state import build_of

THEME = "sphinx_book_theme"
STATIC = Path(__file__).parents[1] / "static"
THEME_SCRIPTS = (STATIC / "book-theme.js", STATIC / "wide-blocks.js")
WIDGETS_SCRIPT = STATIC / "widgets.js"
ASSETS_TEMPLATE = "static/webpack-macros.html"  # the parent theme's
ICON_SCRIPT = re.compile(r"<script [^>]*fontawesome[^>]*></script>")
ICON_STYLE = """<style>
    .search-button-field > i.fa-solid { display: flex; }
    .bd-search input.form-control { padding-left: 2.5rem; }
    .bd-header-article .btn i.fa-lg { font-size: inherit; width: 1em; }
    #pst-search-dialog form.bd-search i, ul.navbar-icon-links i[class*="fa-"] { font-size: var(--pst-font-size-icon); }
  </style>"""
"""The theme places and sizes these icons well only as the drawings that the script makes."""


def is_book_theme(app: Sphinx) -> bool:
    """Whether the builder uses sphinx-book-theme, or a theme that inherits from it."""
    theme = getattr(app.builder, "theme", None)
    return theme is not None and any(Path(folder).name == THEME for folder in theme.get_theme_dirs())


def has_widgets(app: Sphinx, docname: str) -> bool:
    return docname in app.env.found_docs and "ipywidgets_state" in NbMetadataCollector.get_js_files(app.env, docname)


def on_builder(app: Sphinx) -> None:
    """Leave out the bar that the parent theme would add above each page. It only repeats the search field."""
    if is_book_theme(app):
        app.builder.theme_options.setdefault("navbar_persistent", [])  # type: ignore[attr-defined]
        for script in THEME_SCRIPTS:
            app.add_js_file(script.name)


def leave_out_icon_script(app: Any, env: Any) -> None:
    """Let Font Awesome's font draw the icons. The theme also loads them all as a script, which is half of a page's weight."""
    jinja = getattr(getattr(app.builder, "templates", None), "environment", None)
    if jinja is None or not is_book_theme(app) or app.config.html_theme != THEME or calls_icon_script(app, env):
        return
    source, file_name, is_current = jinja.loader.get_source(jinja, ASSETS_TEMPLATE)
    if "pydata_sphinx_theme" in Path(file_name).parts:  # or else the author has her own template
        templates = {ASSETS_TEMPLATE: (ICON_SCRIPT.sub(ICON_STYLE, source), file_name, is_current)}
        jinja.loader = ChoiceLoader([FunctionLoader(templates.get), jinja.loader])


def calls_icon_script(app: Sphinx, env: Any) -> bool:
    """Whether one of the author's scripts or templates may need Font Awesome's script, as for an icon of her own."""
    tops = [Path(app.confdir, name) for name in (*app.config.html_static_path, *app.config.templates_path)]
    own_tops = [top for top in tops if not any(map(top.is_relative_to, build_of(env).tool_folders))]
    paths = (path for top in own_tops for path in files(top, (".js", ".mjs", ".html")))
    return any(path.is_file() and b"FontAwesome" in path.read_bytes() for path in paths)


def on_page(app: Sphinx, docname: str, _template: str, _context: dict[str, Any], _doctree: Any) -> None:
    if has_widgets(app, docname):
        app.add_js_file(WIDGETS_SCRIPT.name)


def leave_out_mathjax(app: Any, docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Sphinx 7 loads MathJax on a page without formulas, such as the first, if a page below it has one."""
    page = app.env.bookstitch.get(docname)
    if not page or page.has_formulas or page.editable_cells or 'class="math' in context.get("body", ""):
        return
    scripts = context["script_files"]
    other_scripts = [script for script in scripts if getattr(script, "attributes", {}).get("data-mathjax") != "loader"]
    if other_scripts == scripts or app.config.html_theme != THEME or app.registry.html_assets_policy == "always":
        return
    menu_has_formulas = any(title.next_node(nodes.math) is not None for title in app.env.titles.values())
    if not menu_has_formulas and not has_widgets(app, docname):
        scripts[:] = other_scripts


def scripts(app: Sphinx) -> list[Path]:
    """Return the scripts that the site's pages load."""
    paths = list(THEME_SCRIPTS) if is_book_theme(app) else []
    if any(has_widgets(app, docname) for docname in app.env.found_docs):
        paths.append(WIDGETS_SCRIPT)
    return paths
