"""Gives Sphinx the public version of a notebook where it would take the author's file, and says what assignments have lost.

That covers `_downloads`, `_sources`, the folders that a book copies whole, and the pages that are left to MyST-NB.
"""

from __future__ import annotations

import json
import shutil
from functools import cache
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.environment import DownloadFiles  # type: ignore[attr-defined]  # its own module differs between versions
from sphinx.util import logging

from bookstitch import privacy
from bookstitch.assignments.public_version import cells_from_first_gap, is_assignment
from bookstitch.notebooks.discovery import is_notebook
from bookstitch.privacy import public
from bookstitch.rendering.downloads import notebook_downloads
from bookstitch.site_files import site_plan
from bookstitch.stitching.build_state import build_of, page_of

log = logging.getLogger(__name__)
SOURCE_BUTTONS = ("download-source-button", "download-notebook-button", "launch-buttons")  # the labels of the book theme


class StableDownloads(DownloadFiles):
    """Sphinx's list of downloads, in which a notebook keeps its address when a copy without its removed prose takes its place."""

    def add_file(self, docname: str, filename: Any) -> Any:
        address = super().add_file(docname, filename)
        path = Path(filename)
        if not path.match(f".bookstitch/{public.SAME_ADDRESS}/*/*"):
            return address
        path_type = type(address)  # Sphinx 7 has strings, and later versions have paths
        address = path_type(f"{path.parent.name}/{path.name}")
        docnames, _ = self[path_type(filename)]
        self[path_type(filename)] = docnames, address
        return address


def on_source(app: Sphinx, docname: str, source: list[str]) -> None:
    """Replace the text of an assignment that is a page, but not a chapter. MyST-NB runs it up to its first gap."""
    build = build_of(app.env)
    path = Path(app.env.doc2path(docname))
    demo = None if build.settings.name(path) in build.results else public.read_assignment(build.settings, path)
    if demo and public.has_secrets(build.settings, demo):
        notebook = public.for_readers(build.settings, demo, demo.content)
        if public.assignment_mode(build.settings, demo) != "solutions":
            for cell in cells_from_first_gap(notebook["cells"]):
                cell["metadata"]["tags"] = [*cell["metadata"].get("tags", ()), "skip-execution"]
        source[0] = public.text_of(demo, notebook)


def on_read(app: Sphinx, _doctree: nodes.document) -> None:
    """Choose the file that readers get as the page's source."""
    build = build_of(app.env)
    path = Path(app.env.doc2path(app.env.docname))
    is_withheld = (path in build.key_by_path or not is_notebook(path)) and privacy.has_secret_code(build.settings, path)
    page_of(app.env).public_source = None if is_withheld else download_for(app.env, path)


def download_for(env: Any, path: Path) -> Path:
    """Return the file that readers get for a link on the page that is being read."""
    build = build_of(env)
    page = page_of(env)
    if path in build.key_by_path:
        if download_paths := notebook_downloads(env, build.key_by_path[path]):
            return download_paths[0]
        page.problems.append(f"{build.settings.name(path)}: is a download, but {privacy.HIDDEN_CODE}")
    if demo := public.read_assignment(build.settings, path):
        page.assignments[str(demo.key)] = public.teacher_notice(build.settings, demo)
        if demo.read_error:
            page.problems.append(f"{demo.key}: {demo.read_error}")
    public_path = public.public_file(build.settings, path)
    if public_path != path:
        env.note_dependency(str(path))
        env.note_dependency(str(public_path))
        page.originals[public_path] = [path]
    return public_path


def on_page(app: Any, docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Write the copy of a page's source, so that the teacher's file is not in the site even for a moment."""
    if docname in app.env.bookstitch and app.env.bookstitch[docname].public_source is None:
        withdraw_source(app, context)
    if context.get("ipynb_source"):  # the book theme has copied the `.ipynb` that MyST-NB made of a Markdown notebook
        copy_path = Path(app.outdir, "_sources", docname).with_suffix(".ipynb")
        notebook = public.for_download(json.loads(copy_path.read_bytes()))
        public.write_if_changed(copy_path, public.file_text(notebook, ".ipynb"))
    if not (context.get("sourcename") and app.builder.copysource):
        return
    path = Path(app.env.doc2path(docname))
    public_path = app.env.bookstitch[docname].public_source
    if public_path != path:
        target = Path(app.outdir, "_sources", context["sourcename"])
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(public_path, target)
        context["sourcename"] = ""  # Sphinx then copies nothing


def withdraw_source(app: Any, context: dict[str, Any]) -> None:
    """Leave a page without a copy of its source, even from an earlier build, and without the buttons that would open one."""
    for key in ("sourcename", "ipynb_source"):
        if context.get(key):
            Path(app.outdir, "_sources", context[key]).unlink(missing_ok=True)
            context[key] = ""
    buttons = context.get("header_buttons", [])
    for group in (buttons, *(button.get("buttons", []) for button in buttons)):
        group[:] = [button for button in group if button.get("label") not in SOURCE_BUTTONS]


def forget_removed_words(app: Any) -> list[Any]:
    """Sphinx keeps a word in the search index after the last page has lost it, and it may be a word of a solution."""
    indexer = app.builder.indexer
    indexes = (indexer._mapping, indexer._title_mapping) if indexer else ()
    for pages_by_word in indexes:
        removed_words = [word for word, pages in pages_by_word.items() if not pages]
        for word in removed_words:
            del pages_by_word[word]
    return []  # the event asks for further pages


def finish(app: Any) -> None:
    """Replace the assignments that Sphinx has copied with their folders, and say what the site has of all assignments."""
    build = build_of(app.env)
    settings = build.settings
    assignments = [result.demo for result in build.results.values() if is_assignment(result.demo.content)]
    is_generated = cache(build.is_generated)
    for name, path, _, entry in site_plan.static_files(app):
        demo = None if is_generated(entry) else public.read_assignment(settings, path)
        if demo and (site_path := Path(app.outdir, name)).exists():
            site_path.write_bytes(public.public_copy(settings, demo).read_bytes())
            assignments.append(demo)
    notice_by_file = {file_name: notice for page in app.env.bookstitch.values() for file_name, notice in page.assignments.items()}
    notice_by_file |= {settings.name(demo.path): public.teacher_notice(settings, demo) for demo in assignments}
    for notice in filter(None, dict.fromkeys(notice_by_file.values())):
        file_names = sorted(file_name for file_name in notice_by_file if notice_by_file[file_name] == notice)
        log.info("bookstitch: %s: %s", ", ".join(file_names), notice)
    pages = [docname for docname, page in app.env.bookstitch.items() if page.public_source is None]
    demos = [result.demo for result in build.results.values() if not result.demo.is_chapter]
    hiding_paths = [*map(app.env.doc2path, pages), *(demo.path for demo in demos if privacy.has_secret_code(settings, demo.path))]
    if names := sorted(settings.name(Path(path)) for path in hiding_paths):
        notice = "offered in no download, because their pages hide a part; to offer a file, list it in bookstitch_public"
        log.info("bookstitch: %s: %s", ", ".join(names), notice)
