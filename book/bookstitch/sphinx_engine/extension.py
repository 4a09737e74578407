"""The build's events, in order: where everything meets Sphinx.

1. `config-inited`: read the options, tell pages from notebooks (`page_discovery`), fetch the browser's files.
2. `builder-inited`: find the notebooks, execute what is out of date. A failure here ends the build.
3. `env-get-outdated`: a page whose demo has a new result must be read again, though its text did not change.
4. reading: `stitch.StitchDemos` replaces markers and notes problems, page by page.
5. `env-updated`: duplicates, unknown numbers, unused notebooks. It runs after all pages are read and before Sphinx
   saves them, so the next build finds the same fault again. If the fault were raised later, the next build would find
   unchanged pages, read nothing, and succeed.
"""

from __future__ import annotations

import difflib
import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from myst_nb.sphinx_ import NbMetadataCollector
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.util import logging
from sphinx.util.docutils import is_directive_registered

from bookstitch.browser.bundle import parcel
from bookstitch.browser.downloads import fetch
from bookstitch.config.options import DEFAULTS
from bookstitch.config.settings import Settings
from bookstitch.directives.demo import Excerpt
from bookstitch.directives.drawn import DocTable, Drawn
from bookstitch.directives.edition import Edition, day, edition_text
from bookstitch.directives.exercise import Exercise
from bookstitch.directives.live import Live, Play
from bookstitch.directives.live import on_page as on_live_page
from bookstitch.directives.terminal import Terminal
from bookstitch.files import PAGE_SUFFIXES, files
from bookstitch.notebooks.discovery import discover
from bookstitch.notebooks.scheduler import execute, results
from bookstitch.problems import BookError, BuildStopped
from bookstitch.sphinx_engine import links, page_discovery
from bookstitch.sphinx_engine.gallery import own_pages
from bookstitch.sphinx_engine.line_wrapping import on_page
from bookstitch.sphinx_engine.mime_types import PLOTLY_JS, plotly_script
from bookstitch.sphinx_engine.stitch import StitchDemos
from bookstitch.stitching.build_state import BUILDS, DRY, Build, book_problems, build_of

log = logging.getLogger(__name__)
STYLE = Path(__file__).parents[1] / "static" / "bookstitch.css"


@contextmanager
def stopping() -> Iterator[None]:
    """End the build, with or without -W, if the block finds faults in the book."""
    try:
        yield
    except BookError as error:
        raise BuildStopped(error) from None


@stopping()
def setup(app: Sphinx) -> dict[str, Any]:
    """Register options, transform, directives and events."""
    day()  # Sphinx would fail on a bad SOURCE_DATE_EPOCH a moment later, with a traceback
    if "myst_parser" in getattr(getattr(app, "config", None), "extensions", ()):
        raise BookError(["remove myst_parser from `extensions`: bookstitch loads myst_nb, which includes it"])
    for name, default in DEFAULTS.items():
        if name in ("timeout", "workers"):  # `sphinx-build -D` can set a number only if its default is an int
            app.add_config_value(f"bookstitch_{name}", int(default), "", [int, float])
        else:
            app.add_config_value(f"bookstitch_{name}", default, "env", [list, tuple, str] if isinstance(default, list) else [])
    app.setup_extension("myst_nb")
    app.add_transform(StitchDemos)
    app.add_directive("edition", Edition)
    app.add_directive("terminal", Terminal)
    app.add_directive("drawn", Drawn)
    app.add_directive("doctable", DocTable)
    app.connect("config-inited", on_config, priority=950)  # after `_toc.yml` is read
    app.connect("builder-inited", on_builder)
    app.connect("env-get-outdated", on_outdated)
    app.connect("env-before-read-docs", on_reading)
    app.connect("env-purge-doc", on_purge)
    app.connect("env-merge-info", on_merge)
    app.connect("env-updated", on_updated)
    app.connect("doctree-resolved", links.on_resolved)
    app.connect("html-page-context", links.on_page)
    app.connect("html-page-context", on_page)
    app.connect("html-page-context", on_live_page)
    app.connect("build-finished", on_finished)
    return {"version": "1", "env_version": 7, "parallel_read_safe": True, "parallel_write_safe": True}


@stopping()
def on_config(app: Sphinx, config: Config) -> None:
    """Read the options, and prepare what depends on them."""
    written = {*config._raw_config, *config.overrides}
    settings = read_settings(app, config, written)
    build = app.bookstitch = Build(settings, app.tags.has(DRY), written)  # type: ignore[attr-defined]
    config.exclude_patterns = [*config.exclude_patterns, *page_discovery.excluded(settings, Path(app.outdir))]
    own = [str(folder) for folder in settings.python_path]  # so that directives can import whatever notebooks can
    sys.path[:] = [*own, *(entry for entry in sys.path if entry not in own)]
    app.add_role("play", Play())
    for name, directive in (("demo", Excerpt), ("live", Live), ("exercise", Exercise)):
        if not is_directive_registered(name):  # for example, sphinx-exercise keeps its own `exercise`
            app.add_directive(name, directive)
        app.add_directive(f"bookstitch-{name}", directive)
    if settings.style:
        app.add_css_file(STYLE.name)
    if build.dry:
        config.nb_execution_excludepatterns = config.execution_excludepatterns = ["*"]  # pages that are notebooks themselves
        config.intersphinx_mapping = {}
        return
    if settings.web:
        config.html_static_path = [*config.html_static_path, str(fetch(settings.web))]
    if settings.live:
        build.parcel = parcel(settings, settings.live) / "live"
        config.html_static_path = [*config.html_static_path, str(build.parcel.parent)]


def read_settings(app: Sphinx, config: Config, written: set[str]) -> Settings:
    """Return the book's settings. Results belong to the source, so every command and every output folder finds the same ones."""
    prefix, root = "bookstitch_", Path(app.srcdir)
    options = {name.removeprefix(prefix).partition(".")[0]: None for name in sorted(written) if name.startswith(prefix)}
    options |= {name: config[prefix + name] for name in DEFAULTS}
    writable = os.access(root / "_build", os.W_OK) or os.access(root, os.W_OK)
    file = "conf.py" if "__file__" in config._raw_config else "_config.yml"
    settings = Settings.make(root, root / "_build" if writable else Path(app.doctreedir), options, file)
    suffixes = {*config.source_suffix, *app.registry.source_suffix}
    return replace(settings, pages=page_discovery.beside_notebooks(settings, suffixes, getattr(config, "external_site_map", None)))


@stopping()
def on_builder(app: Sphinx) -> None:
    """Execute before anything is read, so that reading finds results."""
    env: Any = app.env
    env.bookstitch = getattr(env, "bookstitch", {})
    build = BUILDS[env] = app.bookstitch  # type: ignore[attr-defined]
    build.results = results(build.settings, discover(build.settings))
    if not build.dry:
        ran = execute(build.settings, build.results.values(), forget_others=True)
        log.info("bookstitch: %d of %d notebooks executed", ran, len(build.results))


def on_outdated(app: Sphinx, env: Any, _added: set[str], _changed: set[str], _removed: set[str]) -> list[str]:
    """Return the pages that show an outdated result, card or edition."""
    present = {number: result.stamp for number, result in build_of(env).results.items()}
    root, own = Path(app.srcdir), own_pages(env)
    return [
        docname
        for docname, page in env.bookstitch.items()
        if page.stamps.items() - present.items()
        or any(own.get(number) != name for number, name in page.own_pages.items())
        or any(edition_text(root, packages) != text for packages, text in page.editions)
    ]


@stopping()
def on_reading(app: Sphinx, env: Any, docnames: list[str]) -> None:
    """Name a first page that is missing, and the pages that cannot be decoded. Sphinx would fail with a traceback."""
    problems = [] if app.config.root_doc in env.found_docs else [missing_root(app, build_of(env).settings)]
    for path in (Path(env.doc2path(name)) for name in docnames):
        try:
            path.read_text(app.config.source_encoding)
        except UnicodeDecodeError as error:
            problems.append(f"{build_of(env).settings.name(path)}: is not {error.encoding.upper()}")
    if problems:
        raise BookError(problems)


def missing_root(app: Sphinx, settings: Settings) -> str:
    """Return the message for a book whose first page is not among its pages."""
    wanted, toc = app.config.root_doc, getattr(app.config, "external_site_map", None)
    where = f"{Path(app.config.external_toc_path).name}: root" if toc else "conf.py: root_doc"
    names = [settings.name(path.with_suffix("")) for path in files(settings.root) if path.suffix in PAGE_SUFFIXES]
    if wanted in names:
        return f"{where}: {wanted} is left out of the book, by `exclude_patterns` or because it is in the folder of notebooks"
    near = difflib.get_close_matches(wanted.lower(), names, 1)
    return f"{where}: there is no page {wanted}; " + (f"did you mean {near[0]}?" if near else f"write {wanted}.md, or name another")


def on_purge(_app: Sphinx, env: Any, docname: str) -> None:
    """A page is about to be read again, or has gone."""
    env.bookstitch.pop(docname, None)


def on_merge(_app: Sphinx, env: Any, docnames: set[str], other: Any) -> None:
    """Pages that another process read."""
    env.bookstitch.update({name: other.bookstitch[name] for name in docnames if name in other.bookstitch})


@stopping()
def on_updated(_app: Sphinx, env: Any) -> None:
    """All pages are read and nothing is saved yet: the last moment to refuse (see the module's docstring)."""
    if problems := book_problems(env.bookstitch, build_of(env)):
        raise BookError(problems)


def on_finished(app: Sphinx, exception: Exception | None) -> None:
    """Copy the few lines of CSS that a box needs in any theme, and Plotly's script if a page has one of its figures."""
    if exception is None and app.builder.format == "html":
        plots = any(PLOTLY_JS in NbMetadataCollector.get_js_files(app.env, name) for name in app.env.found_docs)
        (Path(app.outdir) / "_static").mkdir(exist_ok=True)
        for path in filter(None, (STYLE, plotly_script() if plots else None)):
            shutil.copyfile(path, Path(app.outdir) / "_static" / path.name)
