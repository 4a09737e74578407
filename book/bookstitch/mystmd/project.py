"""Opens a book for Jupyter Book 2: its options, its pages and its notebooks."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from bookstitch import catalogs, messages
from bookstitch.config.config_files import MYST, read_yaml
from bookstitch.config.myst_config import matching_paths, project_of
from bookstitch.config.options import SPHINX_ONLY
from bookstitch.config.rules import is_text, list_of
from bookstitch.config.settings import Settings
from bookstitch.execution.scheduler import locate_results
from bookstitch.notebooks.discovery import Notebook, discover, is_numbered_notebook
from bookstitch.problems import BookError
from bookstitch.publishing import notebook_links
from bookstitch.stitching.build_state import Build

OPTIONS = "bookstitch.yml"  # myst.yml has no place for a plugin's options


def open_book(root: Path, *, dry: bool) -> Build:
    """Find the notebooks and the places of their results, and execute nothing. Raises `BookError`."""
    raw_options = read_yaml(root / OPTIONS) if (root / OPTIONS).exists() else {}
    options = {str(name).removeprefix("bookstitch_"): value for name, value in raw_options.items()}
    use_catalog(root, options.pop("language", "en"), options.pop("locale_dirs", ["locales"]))
    if refused_options := [name for name in SPHINX_ONLY if options.get(name)]:
        raise BookError(
            f"{OPTIONS}: bookstitch_{name}: works only in Sphinx and Jupyter Book 1; remove it" for name in refused_options
        )
    settings = Settings.make(root, root / "_build", options, OPTIONS)
    for service in ("jupyterlite", "zip"):
        if service in settings.launch:
            raise BookError([f"{OPTIONS}: bookstitch_launch: {service} works only in Sphinx and Jupyter Book 1; remove it"])
    if settings.falls_back:
        raise BookError([f"{OPTIONS}: bookstitch_on_error: saved works only in Sphinx and Jupyter Book 1; use bookstitch_saved"])
    settings = replace(settings, pages=frozenset(page for page in chapters(root) if page.is_relative_to(settings.notebooks)))
    demos = discover(settings)
    if unreadable_names := [settings.name(demo.path) for demo in demos.values() if not can_myst_find_cells(demo)]:
        remedy = "convert it with `jupytext --to ipynb`, and keep both files or only the new one"
        raise BookError(f"{name}: Jupyter Book 2 reads only .ipynb and MyST Markdown; {remedy}" for name in unreadable_names)
    if settings.assignments == "exercises" or any(demo.assignments == "exercises" for demo in demos.values()):
        raise BookError(["bookstitch_assignments: exercises works only in Sphinx and Jupyter Book 1; remove it"])
    notebook_links.check(settings, demos.values())
    return Build(settings, dry, results=locate_results(settings, demos))


def use_catalog(root: Path, language: Any, locale_dirs: Any) -> None:
    """Choose the words of this build, by two options that are named as Sphinx's are. Raises `BookError`."""
    if not is_text(language):
        raise BookError([f'{OPTIONS}: language: {language!r} is not a code such as "es" or "pt_BR"'])
    if not list_of(is_text)(locale_dirs):
        raise BookError([f"{OPTIONS}: locale_dirs: {locale_dirs!r} is not a list of folders"])
    messages.use(catalogs.load(language, root, locale_dirs))


def can_myst_find_cells(demo: Notebook) -> bool:
    """Whether MyST finds the code cells in a notebook's file. Jupytext's own Markdown has plain fences for them."""
    if demo.path.suffix == ".md":
        return not demo.code_cells or "{code-cell}" in demo.path.read_text("utf-8-sig")
    return demo.path.suffix == ".ipynb"


def chapters(root: Path) -> Iterator[Path]:
    """Yield the pages of the book that are not demos. As in Sphinx, a notebook that is listed by name is a chapter."""
    toc = project_of(root / MYST).get("toc")
    for entry in visible_entries(toc or [{"pattern": "[!_.]*/*.md"}, {"pattern": "*.md"}]):  # without a list, MyST takes every file
        if name := str(entry.get("file", "")):
            candidates = [root / f"{name}{suffix}" for suffix in ("", ".md", ".ipynb")]
            if page := next(filter(Path.is_file, candidates), None):
                yield page
        yield from (path for path in matching_paths(root, str(entry.get("pattern", ""))) if not is_numbered_notebook(path))


def visible_entries(entries: Any) -> Iterator[dict[str, Any]]:
    """Yield the entries of a table of contents that are not hidden, at any depth. MyST reports those that are malformed."""
    if not isinstance(entries, list):
        return
    for entry in entries:
        if isinstance(entry, dict) and not entry.get("hidden"):
            yield entry
            yield from visible_entries(entry.get("children"))
