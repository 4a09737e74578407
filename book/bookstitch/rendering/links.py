"""Resolves the paths in a notebook as Jupyter does, whichever page shows the notebook.

Sphinx resolves paths from the page. `Links` resolves them from the notebook: in links, images, attachments, directives that read a
file, and raw HTML. `linked_files` then has the public ones copied. A missing file is a warning, as on any page.
"""

from __future__ import annotations

import base64
import hashlib
import html
import mimetypes
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePath
from typing import Any
from urllib.parse import quote, unquote

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.util import docname_join, logging
from sphinx.util.nodes import make_refnode

from bookstitch import privacy
from bookstitch.caching.file_groups import is_picture
from bookstitch.notebooks.discovery import Notebook, join_lines
from bookstitch.notebooks.results import cell_name
from bookstitch.raw_html import NOT_RELATIVE, replace_addresses
from bookstitch.rendering.anchors import find_anchor, first_page_in
from bookstitch.stitching.build_state import build_of, page_of
from bookstitch.stitching.cell_selection import BadRequest

log = logging.getLogger(__name__)

# A placeholder for the address of a copied file, a page, a demo or another file of the site, which only the builder knows.
PENDING = re.compile(r"bookstitch-(file|page|demo|site):([\w%/.~-]+)")
PENDING_ANCHOR = re.compile(r"""bookstitch-page:([\w%/.~-]+)#([^\s"'>]+)""")
LINKED_FILE = re.compile(r"bookstitch-linked:([\w%/.~-]+)")  # a file in raw HTML, until `linked_files` has judged it
MISSING_FILE = "bookstitch_missing_file"  # on a link: the private file that it names, and that this checkout lacks
SITE_BUILDERS = ("html", "dirhtml", "singlehtml")
IN_THE_SITE = re.compile(r"_static/|_images/")


class Links:
    """The paths of one notebook on the page that is being read."""

    def __init__(self, document: nodes.document, demo: Notebook) -> None:
        self.document = document
        self.demo = demo
        self.env = document.settings.env
        self.build = build_of(self.env)
        self.demo_number_by_path = self.build.number_by_path

    def locate(self, name: str) -> Path:
        """Return the file that a name in the notebook stands for.

        Another page, or a file in the folder of notebooks, may also be named as the page would name it.
        """
        if name.startswith("/"):
            path = self.build.settings.root / name.lstrip("/")
            return self.locate(name[1:]) if name.startswith("/files/") and not os.path.exists(path) else path
        notebook_folder = self.demo.path.parent
        page_folder = Path(self.env.doc2path(self.env.docname)).parent
        spellings = (unquote(name), name, unquote(name).replace("\\", "/"))  # a browser takes `img\a.png` for `img/a.png`
        candidates = [Path(os.path.normpath(notebook_folder / spelling)) for spelling in spellings]
        path_from_page = Path(os.path.normpath(page_folder / unquote(name)))
        enters_notebook_folder = path_from_page.is_relative_to(notebook_folder) and not page_folder.is_relative_to(notebook_folder)
        if self.is_page(path_from_page) or enters_notebook_folder:
            candidates.append(path_from_page)
        if name.startswith("files/"):  # the classic Notebook served a notebook's folder under this name
            candidates.append(Path(os.path.normpath(notebook_folder / unquote(name).removeprefix("files/"))))
        return next(filter(os.path.exists, candidates), candidates[0])

    def name_from_root(self, name: str) -> str:
        """Return a name in the form that Sphinx resolves from the book's folder."""
        return name if is_independent_of_folder(name) else f"/{self.build.settings.name(self.locate(name))}"

    def is_page(self, path: Path) -> bool:
        return is_page(self.env, path)

    def is_private_elsewhere(self, path: Path) -> bool:
        """Whether a missing file would be private. A clone lacks the files that git ignores, and must build all the same."""
        if "." not in path.name or os.path.exists(path) or is_embedded(path):
            return False
        if path.suffix == ".html" or IN_THE_SITE.search(path.as_posix()):  # it may be an address in the site
            return False
        return privacy.why_private(self.build.settings, [path]).get(path, privacy.OUTSIDE) != privacy.OUTSIDE

    @contextmanager
    def as_source(self) -> Iterator[None]:
        """Within the block, directives read their files from the notebook's folder, and messages name the notebook."""
        document = self.document
        resolve_path = self.env.relfn2path
        outer_override = {"relfn2path": resolve_path} if "relfn2path" in vars(self.env) else {}  # a `drawn` in a demo
        saved_position = document["source"], document.current_source, document.reporter.source, document.current_line
        document["source"] = document.current_source = document.reporter.source = str(self.demo.path)
        self.env.relfn2path = lambda name, docname=None: resolve_path(self.name_from_root(str(name)), docname)
        try:
            yield
        finally:
            del self.env.relfn2path
            vars(self.env).update(outer_override)
            document["source"], document.current_source, document.reporter.source, document.current_line = saved_position

    def unpack_attachments(self, cell: Any, folder: Path) -> None:
        """Turn the images that were pasted into a cell into files in that folder."""
        for name, mime_bundle in sorted(cell.get("attachments", {}).items(), reverse=True):  # `a.png2` before `a.png`
            picture_types = [mime_type for mime_type in mime_bundle if mime_type.startswith("image/")]
            for mime_type in picture_types[:1] or mime_bundle:  # a picture may have a text beside it
                text = join_lines(mime_bundle[mime_type])
                try:
                    content = text.encode() if "<" in text else base64.b64decode(text)
                except ValueError as error:
                    location = f"{self.build.settings.name(self.demo.path)}: {cell_name(cell)}"
                    raise BadRequest(f"{location}: the attachment {name!r} is damaged") from error
                path = folder / f"{hashlib.sha256(content).hexdigest()}{mimetypes.guess_extension(mime_type) or ''}"
                if not path.exists():
                    folder.mkdir(parents=True, exist_ok=True)
                    path.write_bytes(content)
                address = quote(Path(os.path.relpath(path, self.demo.path.parent)).as_posix())
                cell.source = re.sub(f"attachment:{quoted_or_not(name)}", address, cell.source)

    def rebase_paths(self, box: nodes.Element) -> None:
        """Rewrite the paths that Sphinx resolves later, when it no longer knows that they came from a notebook."""
        for node in list(box.findall(nodes.Element)):
            if isinstance(node, nodes.image):
                if not is_independent_of_folder(node["uri"]):
                    node["uri"] = self.name_from_root(node["uri"].partition("?")[0])  # as in `?raw=true`
            elif isinstance(node, addnodes.download_reference):
                node["reftarget"] = self.name_from_root(node["reftarget"])
                if node.get("reftype") == "myst":  # a plain link, as opposed to the role `download`
                    node["demo"] = self.demo_number_by_path.get(self.locate(node["reftarget"]))
            elif isinstance(node, addnodes.pending_xref) and may_name_page(node):
                target = self.name_from_root(node["reftarget"])
                if target[1:] in self.env.found_docs:  # without its leading slash
                    node["reftarget"] = target
            elif isinstance(node, nodes.raw) and node.get("format") == "html":
                self.rebase_html_addresses(node)

    def rebase_html_addresses(self, node: nodes.raw) -> None:
        """Replace the addresses of files and pages in raw HTML by placeholders."""
        new_html = replace_addresses(node.astext(), lambda address: self.placeholder_for(address, node))
        node[:] = [nodes.Text(new_html)]

    def placeholder_for(self, address: str, node: nodes.raw) -> str | None:
        """Return a placeholder for an address in raw HTML, used until the page is written, or None to leave the address alone."""
        path = self.locate(address)
        name_in_book = self.build.settings.name(path)
        if self.is_page(path):
            return f"bookstitch-page:{quote(self.env.path2doc(str(path)))}"
        if os.path.isfile(path) or self.is_private_elsewhere(path):
            return f"bookstitch-linked:{quote(name_in_book)}"
        page_of(self.env).book_pages = set(self.env.found_docs)
        for docname in (name_in_book.removesuffix(".html"), docname_join(self.env.docname, address.removesuffix(".html"))):
            if docname in self.env.found_docs:
                return f"bookstitch-page:{quote(docname)}"
            if docname in self.build.held_pages:
                return f"bookstitch-linked:{quote(self.build.settings.name(self.build.held_pages[docname]))}"
        first_page = first_page_in(self.env, name_in_book)
        if first_page:
            return f"bookstitch-page:{quote(first_page)}"
        if not IN_THE_SITE.search(address) and "<script" not in node.astext():  # a script may construct its addresses
            self.env.note_reread()
            log.warning("file not found: %s", name_in_book, location=node, type="bookstitch", subtype="file")
        return None


def is_page(env: Any, path: Path) -> bool:
    docname = env.path2doc(str(path))
    return docname in env.found_docs and Path(env.doc2path(docname)) == path


def is_embedded(path: Path) -> bool:
    """Whether pages show such a file, instead of linking to it."""
    return is_picture(path) and path.suffix.lower() != ".pdf"


def download_name(env: Any, path: Path) -> str:
    """Have a file copied for the page that is being read, and return its address below `_downloads`."""
    env.note_dependency(str(path))
    name = env.dlfiles.add_file(env.docname, build_of(env).settings.name(path))
    return quote(name.as_posix() if isinstance(name, PurePath) else name)  # Sphinx 9 returns a path, with Windows's backslashes


def on_resolved(app: Sphinx, doctree: nodes.document, docname: str) -> None:
    """Point a link to another notebook at its place in the book. If no page shows it whole, the link stays a download."""
    for link in list(doctree.findall(addnodes.download_reference)):
        if target := app.env.domaindata["std"]["anonlabels"].get(f"demo-{link.get('demo')}"):
            target_docname, target_id = target
            link_content = list(link.children[0].children)
            link.replace_self(make_refnode(app.builder, docname, target_docname, target_id, link_content))
    if app.builder.name not in SITE_BUILDERS:
        for reference in list(doctree.findall(nodes.reference)):
            if reference.get("refuri", "").startswith("bookstitch-site:"):  # it would lead nowhere
                reference.parent.remove(reference)


def on_page(app: Sphinx, _page: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Complete the addresses that `rebase_html_addresses` began."""

    def resolve_placeholder(match: re.Match[str]) -> str:
        target_kind, name = match.groups()
        if target_kind == "page":
            return str(context["pathto"](unquote(name))).removesuffix("#")
        if target_kind == "site":
            return str(context["pathto"](name, True))
        if target_kind == "demo":
            demo_number, _, name = name.partition("/")
            if target := app.env.domaindata["std"]["anonlabels"].get(f"demo-{demo_number}"):
                target_docname, target_id = target
                page_address, _, _ = context["pathto"](target_docname).partition("#")
                return f"{page_address}#{target_id}"
        return f"{context['pathto']('_downloads', True)}/{name}"

    def resolve_anchor(match: re.Match[str]) -> str:
        quoted_docname, fragment = match.groups()
        target_id = find_anchor(app.env, unquote(quoted_docname), html.unescape(fragment))
        return f"bookstitch-page:{quoted_docname}#{html.escape(target_id)}" if target_id else match[0]

    if "body" in context:
        context["body"] = PENDING.sub(resolve_placeholder, PENDING_ANCHOR.sub(resolve_anchor, context["body"]))


def quoted_or_not(name: str) -> str:
    """Return a pattern for a name in an address. Editors differ in which characters they quote."""
    return "".join(f"(?:(?i:%{character.encode().hex('%')})|{re.escape(character)})" for character in name)


def is_independent_of_folder(address: str) -> bool:
    """Whether an address means the same in every folder."""
    return bool(NOT_RELATIVE.match(address)) and not address.startswith("/files/")


def may_name_page(link: addnodes.pending_xref) -> bool:
    """Whether a reference may be a page's path. In a reference to `any`, a name without a slash may be a label instead."""
    return bool(link["reftype"] == "doc" or (link["reftype"] == "any" and "/" in link["reftarget"]))


def ancestors(node: nodes.Element | None) -> Iterator[nodes.Element]:
    """Yield a node, then its parent, and so on."""
    while node is not None:
        yield node
        node = node.parent


def is_output(node: nodes.Element) -> bool:
    """Whether a cell produced this node."""
    return any("cell_output" in ancestor["classes"] for ancestor in ancestors(node))
