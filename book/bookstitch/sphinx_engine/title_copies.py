"""Mends the copies that Sphinx makes of headings: in menus, in the search, in "Previous" and "Next", and in the browser's tab.

A copy has no anchor, and it calls a page what the menu calls it. The page's own heading stays as the author wrote it.
"""

from __future__ import annotations

import html
import re
from typing import Any

import sphinx
from docutils import nodes
from sphinx import addnodes
from sphinx.locale import _
from sphinx.util.nodes import clean_astext

from bookstitch.publishing.contents import INDEX
from bookstitch.stitching.build_state import build_of

LINK_TAG_OR_ID = re.compile(r"""</?a\b[^<>]*>|\sid\s*=\s*(?:"[^"]*"|'[^']*'|[^\s"'>]+)""", re.IGNORECASE)
SEARCH_TAKES_HTML = sphinx.version_info < (9,)  # later versions escape a result's title themselves


class EscapedText(str):
    """Text that Jinja's filter `e`, in an author's template, does not escape a second time."""

    __slots__ = ()

    def __html__(self) -> str:
        return str(self)


def drop_anchors(app: Any, doctree: nodes.document) -> None:
    """A browser goes to the first element with an id, and the menus precede the article. A link cannot hold another link either."""
    env = app.env
    local_contents = [topic for topic in doctree.findall(nodes.topic) if "contents" in topic["classes"]]
    for copy in (env.tocs[env.docname], env.titles[env.docname], *local_contents):
        for raw_node in copy.findall(nodes.raw):
            raw_node[:] = [nodes.Text(LINK_TAG_OR_ID.sub("", raw_node.astext()))]
        for span in (*copy.findall(nodes.inline), *copy.findall(nodes.literal)):  # as in MyST's `[Loops]{#loops}`
            span["ids"] = []


def note_menu_titles(_app: Any, env: Any) -> None:
    """Note the titles that the tables of contents give to pages, once all are read. A page's first title counts."""
    menu_titles = build_of(env).menu_titles
    for parent_page in sorted(env.toctree_includes):
        for toctree in env.tocs[parent_page].findall(addnodes.toctree):
            for title, docname in toctree["entries"]:
                if title and docname in env.titles:
                    menu_titles.setdefault(docname, str(title))


def on_page(app: Any, docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    menu_titles = build_of(app.env).menu_titles
    _parent_page, previous_page, next_page = app.builder.relations.get(docname, (None, None, None))
    for named_page, variables in ((docname, context), (previous_page, context.get("prev")), (next_page, context.get("next"))):
        if variables and named_page == INDEX:  # the menu gives it no number, even in a numbered part
            variables["title"] = html.escape(menu_titles.get(INDEX) or str(_("Index")))
        elif variables and named_page in menu_titles:
            title = app.env.titles[named_page].copy()  # without its text, but with the chapter's number
            title += nodes.Text(menu_titles[named_page])
            variables["title"] = app.builder.render_partial(title)["title"]


def escape_printed_title(app: Any, docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """The book theme writes a title's text as HTML, into a box that only print shows. A `<table>` there would swallow the page."""
    if "pagetitle" in context and docname in app.env.titles:
        context["pagetitle"] = EscapedText(html.escape(clean_astext(app.env.titles[docname])))


def escape_header_links(app: Any, _docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """PyData's theme writes the titles of the top pages as HTML too, each on a line of its own."""
    draw_with_theme: Any = context.get("generate_header_nav_html")

    def draw_links(*arguments: Any, **options: Any) -> str:
        links_html: str = draw_with_theme(*arguments, **options)
        menu_titles = build_of(app.env).menu_titles
        for docname in app.env.toctree_includes.get(app.config.root_doc, ()):
            parts = [nodes.Text(menu_titles[docname])] if docname in menu_titles else app.env.titles.get(docname, ())
            title = "".join(part.astext() for part in parts)
            title_html = "".join(part.astext() if isinstance(part, nodes.raw) else html.escape(part.astext()) for part in parts)
            links_html = links_html.replace(f">\n    {title}\n", f">\n    {title_html}\n")
        return links_html

    if draw_with_theme:
        context["generate_header_nav_html"] = draw_links


def name_search_results(app: Any) -> list[Any]:
    """Give the search index the menu's titles, and take the author's HTML out of its headings."""
    indexer = app.builder.indexer
    menu_titles = build_of(app.env).menu_titles
    for docname, headings in indexer._all_titles.items() if indexer else ():
        title_by_anchor = headings_with_html(app.env, docname)
        if docname in menu_titles:
            title_by_anchor[None] = menu_titles[docname]
        if SEARCH_TAKES_HTML:
            title_by_anchor = {anchor: html.escape(title, quote=False) for anchor, title in title_by_anchor.items()}
        headings[:] = [(title_by_anchor.get(anchor, title), anchor) for title, anchor in headings]
        if None in title_by_anchor:
            indexer._titles[docname] = title_by_anchor[None]
    return []  # the event asks for further pages


def headings_with_html(env: Any, docname: str) -> dict[str | None, str]:
    """Return the plain text of each heading that has HTML, by its anchor. The anchor of the page's title is None."""
    links = env.tocs[docname].findall(nodes.reference) if docname in env.tocs else ()
    return {link["anchorname"][1:] or None: clean_astext(link).strip() for link in links if link.next_node(nodes.raw) is not None}
