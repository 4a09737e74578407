"""Says which pages a second build must read again, and which it must write again.

Sphinx reads a page again when a file that it used has become newer. It misses a file that an older one has replaced, a new file in
a folder, a file that has become private, and a link to a heading that another page has reworded.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from docutils import nodes
from myst_nb.ext.glue.utils import PendingGlueReference
from sphinx import addnodes
from sphinx.application import Sphinx

from bookstitch import privacy
from bookstitch.caching.fingerprints import digest
from bookstitch.files import file_stamp, modified_ns
from bookstitch.publishing.edition import edition_text
from bookstitch.rendering.directive_cache import stale_pages
from bookstitch.rendering.gallery import own_pages
from bookstitch.rendering.links import PENDING_ANCHOR
from bookstitch.site_files import linked_files, quoted
from bookstitch.stitching.build_state import build_of, page_of


def outdated_pages(app: Sphinx, env: Any) -> list[str]:
    """Return the pages that must be read again, whatever Sphinx thinks of their dates."""
    build = build_of(env)
    pages = env.bookstitch.values()
    current_own_pages = own_pages(env)
    stale_docnames = stale_pages(build, env.bookstitch)
    current_stamps = {key: result.stamp for key, result in build.results.items()}
    verdicts = linked_files.verdicts(env, {path for page in pages for path in page.verdicts})
    private_cell_files = privacy.why_private(build.settings, {path for page in pages for path in page.cell_files})
    return [
        docname
        for docname, page in env.bookstitch.items()
        if any(current_stamps.get(key) != stamp for key, stamp in (page.stamps | page.download_stamps).items())
        or any(file_stamp(path) != stamp for path, stamp in page.file_stamps.items())
        or any(verdicts[path] != verdict for path, verdict in page.verdicts.items())
        or any((path in private_cell_files) != was_private for path, was_private in page.cell_files.items())
        or any(current_own_pages.get(demo_number) != own_page for demo_number, own_page in page.own_pages.items())
        or any(edition_text(Path(app.srcdir), packages) != text for packages, text in page.editions)
        or page.doctree_time != doctree_time(app, docname)
        or page.book_pages not in (None, env.found_docs)
        or docname in stale_docnames
    ]


def doctree_time(app: Sphinx, docname: str) -> int:
    """A build that fails has replaced the trees of the pages that it read, but has not saved its notes about them."""
    return modified_ns(Path(app.doctreedir, f"{docname}.doctree"))


def before_reading(_app: Sphinx, env: Any, docnames: list[str]) -> None:
    """Stamp the pages before they are read, so that the next build sees an edit that is saved meanwhile."""
    paths = [Path(env.doc2path(docname)) for docname in docnames]
    build_of(env).stamps_before_reading = {path: file_stamp(path) for path in paths}


def on_read(app: Any, doctree: nodes.document) -> None:
    """Note the files that a page was read from, and what it shows of other pages."""
    env = app.env
    build = build_of(env)
    page = page_of(env)
    for name in (env.doc2path(env.docname), *env.dependencies.get(env.docname, ())):
        path = Path(os.path.normpath(build.settings.root / name))
        page.file_stamps[path] = build.stamps_before_reading.get(path) or file_stamp(path)
    for node in doctree.findall(nodes.Element):
        page.first_ids |= {other_id: node["ids"][0] for other_id in node["ids"][1:]}
        page.has_design |= "design_component" in node or "sd-" in str(node["classes"])
        if isinstance(node, addnodes.toctree):
            page.lists_headings |= not (node.get("hidden") or node.get("titlesonly") or node.get("maxdepth") == 1)
        elif isinstance(node, addnodes.pending_xref) and (node.get("refdomain") != "doc" or node.get("reftargetid")):
            page.link_targets.add(node["reftarget"])
            if node["reftype"] in ("doc", "myst"):  # with another set of pages, it may be read as another kind of link
                page.book_pages = set(env.found_docs)
        elif isinstance(node, PendingGlueReference):
            page.glue_keys.add((node.refdoc, node.key))
        elif isinstance(node, nodes.raw):
            page.link_targets.update(unquote(docname) for docname, _ in PENDING_ANCHOR.findall(node.astext()))


def page_stamps(app: Any) -> dict[str, str]:
    """Return a hash of all that each page is written from: its own tree and numbers, the menu, and what it shows of other pages."""
    env = app.env
    headings = {docname: digest(env.tocs[docname].pformat(), page.anchors) for docname, page in env.bookstitch.items()}
    menu = headings if menu_has_subheadings(app.config) else {docname: menu_entry(env, docname) for docname in headings}
    # A label's title is left out here, because only the pages that refer to it show it.
    targets = [str((name, *place)) for domain in env.domaindata for name, _title, *place in env.get_domain(domain).get_objects()]
    shared_digest = digest(sorted(targets), menu, quoted.citations(env), quoted.theorems(env), quoted.exercises(env))
    glued_values = quoted.glued_values(env)
    stamps = {}
    for docname, page in env.bookstitch.items():
        page.doctree_time = doctree_time(app, docname)
        own_parts = (page.doctree_time, env.toc_secnumbers.get(docname), env.toc_fignumbers.get(docname), page.failed_trials)
        links = [(headings.get(target), quoted.link_text(env, target)) for target in sorted(page.link_targets)]
        values = [glued_values[glue_key] for glue_key in sorted(page.glue_keys)]
        listed_headings = headings if page.lists_headings else None
        stamps[docname] = digest(own_parts, shared_digest, links, values, listed_headings)
    return stamps


def menu_has_subheadings(config: Any) -> bool:
    """Whether a page's menu may show the subheadings of other pages. That is assumed of any theme but these."""
    if config.html_theme == "alabaster":
        return "sidebar_collapse" in config.html_theme_options
    return config.html_theme not in ("sphinx_book_theme", "pydata_sphinx_theme", "furo")


def menu_entry(env: Any, docname: str) -> list[str]:
    """Return what such a theme's menu takes from a page: its titles, and the pages below it."""
    toc = env.tocs[docname]
    toctrees = [toctree.pformat() for toctree in toc.findall(addnodes.toctree)]
    if toctrees and env.config.html_theme == "alabaster" and docname != env.config.root_doc:  # it unfolds the current branch
        return [toc.pformat()]
    return [*(item[0].pformat() for item in toc.children if item.children), *toctrees]
