"""Which files are pages, when notebooks, chapters and built sites share the book's folder.

Sphinx takes every `.md`, `.rst` and `.ipynb` for a page. Demos are parts of pages, so they are excluded, and so are the copies of
them that builds leave behind. A folder of notebooks that holds no chapter is excluded whole, with its README and its drafts.
Read next: `digest`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from sphinx.util.matching import patmatch

from bookstitch.demos import is_numbered_notebook
from bookstitch.files import files
from bookstitch.settings import Settings

LEFT_BY_BUILDS = ["_build", "jupyter_execute", "**/jupyter_execute", "**.jupyter_cache", "**.bookstitch"]
LEFT_BY_BUILDS += ["*/**_downloads/" + "[0-9a-f]" * 32, "**/_sources"]


def beside_notebooks(settings: Settings, suffixes: Iterable[str], toc: Any) -> frozenset[Path]:
    """Return the pages in the folder of notebooks. ``toc`` is the site map of `_toc.yml`, or None in plain Sphinx."""
    candidates = {path for path in files(settings.notebooks) if path.suffix in suffixes and path.is_relative_to(settings.root)}
    numbered = {path for path in candidates if path.parent == settings.notebooks and is_numbered_notebook(path)}
    others = candidates - numbered
    if toc is None:
        return frozenset(path for path in others if path.stem.lower() != "readme")
    docname = {path: settings.name(path.with_suffix("")) for path in candidates}
    pages = {path for path in candidates if settings.name(path) in toc}
    pages |= {path for path in others if docname[path] in toc or any(patmatch(docname[path], glob) for glob in toc.globs())}
    taken = {docname[path] for path in pages}  # `01-intro` means the chapter, if there is both a chapter and a notebook
    return frozenset(pages | {path for path in numbered if docname[path] in toc and docname[path] not in taken})


def excluded(settings: Settings, output: Path) -> list[str]:
    """Return the patterns to add to Sphinx's `exclude_patterns`."""
    paths = [settings.notebooks]
    if settings.pages:
        paths = [path for path in settings.notebooks.iterdir() if is_numbered_notebook(path) and path not in settings.pages]
    return LEFT_BY_BUILDS + [re.sub(r"[*\[]", "?", settings.name(path)) for path in (*paths, output)]
