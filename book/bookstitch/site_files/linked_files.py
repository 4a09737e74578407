"""Lets a page's links and pictures bring only public files into the site. A link to a private file becomes plain text.

It sees each page after everything is stitched into it, and before Sphinx collects its files. The role `download` publishes a file
on purpose, so only `bookstitch_private` makes plain text of it, and the `gate` judges the other reasons.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from docutils import nodes
from sphinx import addnodes
from sphinx.transforms.post_transforms import SphinxPostTransform
from sphinx.util import docname_join
from sphinx.util.i18n import search_image_for_language

from bookstitch import git, privacy
from bookstitch.config.settings import Settings
from bookstitch.notebooks import named_files
from bookstitch.notebooks.discovery import is_notebook, read_notebook
from bookstitch.notebooks.results import Result
from bookstitch.problems import BookError
from bookstitch.raw_html import without_attributes
from bookstitch.rendering.links import LINKED_FILE, MISSING_FILE, PENDING, download_name, is_embedded, is_page
from bookstitch.site_files.public_copies import download_for
from bookstitch.stitching.build_state import build_of, page_of
from bookstitch.writes import record, writing_code

PAGE = "page"  # the verdict on a file that is a page of the book
LABEL = re.compile(r"\(([^()\n]+)\)=|(?:name|label): *([\w:.-]+)|\.\. _([^:\n]+):")  # as MyST and reStructuredText define one
HELD_BACK = "bookstitch-held-back"  # stands for an address until its attribute is removed


def on_read(app: Any, doctree: nodes.document) -> None:
    env = app.env
    page = page_of(env)
    paths_by_node = {node: paths for node in doctree.findall(nodes.Element) if (paths := files_of(env, node))}
    try:
        page.verdicts = verdicts(env, {path for paths in paths_by_node.values() for path in paths})
    except BookError as error:
        page.problems += error.problems
        return
    for node, paths in reversed(paths_by_node.items()):  # a picture comes before the link around it
        reason_by_path = {path: page.verdicts[path] for path in paths if page.verdicts[path] not in ("", PAGE)}
        if isinstance(node, addnodes.download_reference) and node.get("reftype") != "myst":
            reason_by_path = {path: reason for path, reason in reason_by_path.items() if reason == privacy.CHOSEN}
        page.held_back |= reason_by_path
        if isinstance(node, nodes.raw):
            publish_files_of_html(env, node, reason_by_path)
        elif reason_by_path:
            node.parent.replace(node, plain_text(node, paths[0].name))
        elif isinstance(node, addnodes.download_reference):
            node["reftarget"] = "/" + build_of(env).settings.name(download_for(env, paths[0]))


def files_of(env: Any, node: nodes.Element) -> list[Path]:
    """Return the files that a node shows or leads to."""
    root = build_of(env).settings.root
    if isinstance(node, nodes.raw):
        paths = [Path(os.path.normpath(root / unquote(name))) for name in LINKED_FILE.findall(node.astext())]
        return paths + [Path(env.doc2path(unquote(name))) for kind, name in PENDING.findall(node.astext()) if kind == "page"]
    if isinstance(node, addnodes.download_reference):
        return [] if "://" in node["reftarget"] else list(filter(os.path.exists, [path_in_page(env, node["reftarget"])]))
    if isinstance(node, nodes.image) and not node["uri"].startswith("data:") and "://" not in node["uri"]:
        path = path_in_page(env, search_image_for_language(node["uri"], env))
        paths = sorted(path.parent.glob(glob.escape(path.stem) + ".*")) if path.suffix == ".*" else [path]
        return list(filter(os.path.exists, paths))
    if isinstance(node, addnodes.pending_xref) and node["reftype"] in ("doc", "myst"):
        return files_of_reference(env, node)
    return []


def path_in_page(env: Any, name: str) -> Path:
    """Return the file that Sphinx takes a name for. Its own function may follow symbolic links, whose names count here."""
    root = build_of(env).settings.root
    folder = root if name.startswith(("/", os.sep)) else Path(env.doc2path(env.docname)).parent
    return Path(os.path.normpath(folder / name.lstrip("/" + os.sep)))


def files_of_reference(env: Any, node: nodes.Element) -> list[Path]:
    """Return the page that a cross-reference leads to, even if it is held back."""
    docname = node["reftarget"]
    if node["refdomain"] != "doc":  # MyST has not recognised a page's file
        docname = docname_join(env.docname, docname.partition("#")[0].removesuffix(".html"))
    if docname in env.found_docs:
        return [Path(env.doc2path(docname))]
    if held_page := build_of(env).held_pages.get(docname):
        return [held_page]
    return [Path(node[MISSING_FILE])] if MISSING_FILE in node else []


def verdicts(env: Any, paths: Iterable[Path]) -> dict[Path, str]:
    """Return for each file why no page may publish it, or `PAGE`, or an empty string."""
    build = build_of(env)
    verdict_by_path = {path: PAGE if is_page(env, path) else "" for path in paths}
    authors_files = [path for path, verdict in verdict_by_path.items() if not verdict and not build.is_generated(path)]
    for path, reason in privacy.why_private(build.settings, authors_files).items():
        if not belongs_to_a_page(env, path, reason):
            verdict_by_path[path] = reason
    return verdict_by_path


def belongs_to_a_page(env: Any, path: Path, reason: str) -> bool:
    """Whether the reason why a file is private says nothing against showing it."""
    build = build_of(env)
    if reason == privacy.IGNORED and path in files_written_by_cells(env):
        return True
    if not is_embedded(path):
        return False
    if reason == privacy.HIDDEN and git.is_tracked(path) and not path.is_symlink():  # such as `.github/logo.png`
        return True
    # The table of contents may name a page in a private folder, and means its pictures too.
    page_folders = {page.parent for page in build.private_by_rule if path.is_relative_to(page.parent)}
    return reason in privacy.why_private(build.settings, page_folders).values()


def files_written_by_cells(env: Any) -> set[Path]:
    """Return the files that the book's notebooks make. Git ignores those because they can be made again, and not as secrets."""
    build = build_of(env)
    if build.written_files is None:
        results = list(build.results.values())
        for path in map(Path, map(env.doc2path, env.found_docs)):
            name = build.settings.name(path)
            if name not in build.results and is_notebook(path):  # MyST-NB runs it, and keeps no record
                with suppress(ValueError):
                    results.append(Result(replace(read_notebook(build.settings, path, name), saved=True), path))
        build.written_files = {path for result in results for path in files_made_by(build.settings, result)}
    return build.written_files


def files_made_by(settings: Settings, result: Result) -> set[Path]:
    """Return the files that a run has written, and the figures that the code seems to write. A guess never publishes data."""
    demo = result.demo
    written_files = record.files_written(settings, result)
    guessed_files = set(written_files)
    sources = writing_code.sources_with_modules(demo)
    if writing_code.writes_in(sources).exist:  # code may skip a plot that is there already
        names = {name for source in sources for name in named_files.names_in(source)}
        named_paths = {Path(os.path.normpath(demo.path.parent / name)) for name in names}
        guessed_files |= named_paths - (record.paths_read(settings, result) or set())
    figures = {path for path in guessed_files if is_embedded(path) or (path in written_files and path.suffix in (".html", ".pdf"))}
    return figures if demo.saved else figures | written_files


def plain_text(node: nodes.Element, default_text: str) -> nodes.Element:
    """Return a link's text, or a picture's description."""
    if isinstance(node, nodes.image):
        text_class = nodes.inline if isinstance(node.parent, nodes.TextElement) else nodes.paragraph
        return text_class("", node.get("alt", ""), ids=node["ids"])
    content = node[0].children if node.children else []
    return nodes.inline("", "", *(content or [nodes.Text(default_text)]), ids=node["ids"])


def publish_files_of_html(env: Any, node: nodes.raw, reason_by_path: dict[Path, str]) -> None:
    """Point raw HTML at the copies of its files, and remove the attributes that name a private file."""
    build = build_of(env)

    def address_of_copy(match: re.Match[str]) -> str:
        path = Path(os.path.normpath(build.settings.root / unquote(match[1])))
        if path in reason_by_path or not os.path.isfile(path):
            return HELD_BACK
        name = download_name(env, download_for(env, path))
        return f"bookstitch-demo:{build.number_by_path[path]}/{name}" if path in build.number_by_path else f"bookstitch-file:{name}"

    html = LINKED_FILE.sub(address_of_copy, node.astext())
    node[:] = [nodes.Text(without_attributes(html, HELD_BACK))]


class UnlinkHeldLabels(SphinxPostTransform):
    """Makes plain text of a reference to a label that only a held-back page defines."""

    default_priority = 8  # before the resolvers, which would warn of it

    def run(self, **_: Any) -> None:
        known_labels = self.env.domaindata["std"]["anonlabels"]
        links = [link for link in self.document.findall(addnodes.pending_xref) if link["reftype"] in ("myst", "ref", "numref")]
        open_links = [link for link in links if link.get("refdomain") != "doc" and link["reftarget"].lower() not in known_labels]
        if not open_links:
            return
        held_pages = [path for path in build_of(self.env).held_pages.values() if os.access(path, os.R_OK)]
        held_labels = {"".join(match).lower() for path in held_pages for match in LABEL.findall(path.read_text("utf8", "replace"))}
        for link in open_links:
            if link["reftarget"].lower() in held_labels and link["reftarget"] not in self.env.found_docs:
                link.parent.replace(link, plain_text(link, link["reftarget"]))
