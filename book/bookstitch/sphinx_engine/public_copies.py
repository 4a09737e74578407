"""Makes Sphinx copy the public version of an assignment where it would copy the teacher's file: to `_downloads` and `_sources`."""

from __future__ import annotations

import hashlib
import shutil
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.util import logging

from bookstitch.notebooks.assignments import is_assignment
from bookstitch.notebooks.public import public_file
from bookstitch.stitching.build_state import build_of

log = logging.getLogger(__name__)


def on_read(app: Sphinx, doctree: nodes.document) -> None:
    """Redirect a page's downloads, before Sphinx collects them."""
    env = app.env
    settings = build_of(env).settings
    for link in doctree.findall(addnodes.download_reference):
        path = Path(env.relfn2path(link["reftarget"], env.docname)[1])
        copy = public_file(settings, path)
        if copy != path:
            env.note_dependency(str(path))
            link["reftarget"] = "/" + settings.name(copy)
    page = Path(env.doc2path(env.docname))
    if not settings.chapters and public_file(settings, page) != page:
        log.info("bookstitch: %s is published with any solutions in it; bookstitch_chapters takes them out", settings.name(page))


def on_page(app: Any, name: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Write the copy of a page's source, so that the teacher's file is not in the site even for a moment."""
    settings = build_of(app.env).settings
    if not (settings.chapters and context.get("sourcename") and app.builder.copysource):
        return
    path = Path(app.env.doc2path(name))
    copy = public_file(settings, path)
    if copy != path:
        target = Path(app.outdir, "_sources", context["sourcename"])
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(copy, target)
        context["sourcename"] = ""  # Sphinx then copies nothing


def remove_earlier_downloads(app: Sphinx) -> None:
    """Delete a teacher's file that was published before it had marks. A fresh environment does not know of that copy."""
    build = build_of(app.env)
    for demo in (result.demo for result in build.results.values() if is_assignment(result.demo.content)):
        folder = hashlib.md5(build.settings.name(demo.path).encode(), usedforsecurity=False).hexdigest()  # as Sphinx names it
        Path(app.outdir, "_downloads", folder, demo.path.name).unlink(missing_ok=True)


def forget_removed_words(app: Any) -> list[Any]:
    """Sphinx keeps a word in the search index after the last page has lost it, and it may be a word of a solution."""
    indexer = app.builder.indexer
    for pages_by_word in (indexer._mapping, indexer._title_mapping) if indexer else ():
        for word in [word for word, pages in pages_by_word.items() if not pages]:
            del pages_by_word[word]
    return []  # the event asks for further pages
