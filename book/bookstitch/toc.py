"""A Sphinx extension for a book whose pages are exactly those of its `_toc.yml`. `bookstitch new` gives it to an adopted course.

sphinx-external-toc reads the file. Its own option to leave out the other files takes their names for patterns, and so would publish
`exam [draft].ipynb`.
"""

from __future__ import annotations

import glob
from pathlib import Path
from typing import Any

from sphinx.application import Sphinx
from sphinx.util import logging

from bookstitch.adoption import pages, toc_file

log = logging.getLogger(__name__)


def setup(app: Sphinx) -> dict[str, Any]:
    app.setup_extension("sphinx_external_toc")
    app.connect("config-inited", accept_text_notebooks, priority=890)  # before the file is read
    app.connect("config-inited", include_listed_pages, priority=910)  # after that, and before bookstitch looks for pages
    app.connect("env-updated", protect_pages)
    app.connect("build-finished", mention_unlisted_notebooks)
    return {"parallel_read_safe": True, "parallel_write_safe": True}


def accept_text_notebooks(app: Sphinx, config: Any) -> None:
    toc = Path(app.srcdir, config.external_toc_path)
    lines = toc.read_text("utf8", "replace").splitlines() if toc.is_file() else []
    suffixes = {Path(toc_file.named_in(line)).suffix for line in lines if not line.lstrip().startswith("#")}
    for suffix in sorted(suffixes.intersection(pages.TEXT_NOTEBOOK_SUFFIXES)):
        config.source_suffix[suffix] = "myst-nb"


def include_listed_pages(_app: Sphinx, config: Any) -> None:
    site_map = config.external_site_map
    suffixes = tuple(config.source_suffix)
    patterns = []
    for name in sorted([*map(glob.escape, site_map), *site_map.globs()]):
        patterns += [name] if name.endswith(suffixes) else [name + suffix for suffix in suffixes]
    config.include_patterns = [pattern.replace("[[]", "?") for pattern in patterns]  # `re` warns of a bracket in brackets


def protect_pages(app: Any, env: Any) -> None:
    """Keep Sphinx from writing its own `search.html` over a lesson on searching."""
    if "search" in env.found_docs:
        app.builder.search = False
        log.info("bookstitch: the site has no search page, because one of the book's pages is called `search`")


def mention_unlisted_notebooks(app: Sphinx, exception: Exception | None) -> None:
    if exception is None:
        root = Path(app.srcdir)
        notebooks = [path for path in pages.candidates(root) if pages.is_notebook(root / path)]
        for path in toc_file.unlisted((root / app.config.external_toc_path).read_text("utf8"), notebooks):
            log.info("bookstitch: %s is not in %s; `bookstitch new .` adds it", path.as_posix(), toc_file.NAME)
