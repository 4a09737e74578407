"""Draws the theme's list of pages once, and not once for each page.

The book theme builds the whole list anew for every page, so a book's time grows with the square of its pages. The lists differ only
in their relative links, and in the marks on the way to the current page. So the first list is kept without its marks, and the
others are made by a scan of that text. If marking does not give back the theme's own list, the theme draws them all. If a title has
a picture, the theme draws one for each folder.
"""

from __future__ import annotations

import posixpath
import re
from dataclasses import dataclass
from typing import Any

from sphinx.application import Sphinx
from sphinx.util.osutil import relative_uri

TAG = re.compile(r"<(?P<end>/?)(?P<name>ul|li|details)\b[^>]*>")
CURRENT_LINK = '<a class="current reference internal" href="#">'
LINK = '<a class="reference internal" href="{}">'
PAGE_ADDRESS = re.compile(r'(?<=<a class="reference internal" href=")[^"#]+')
OTHER_ADDRESS = re.compile(r'(?<!<a class="reference (?:internal|external)") (?:href|src)="| href="#')
"""An address that leads to no other page: a picture in a title, or a link within the page."""
MARKS = {
    '<ul class="current">': "<ul>",
    '<ul class="current ': '<ul class="',
    " current active": "",
    '<details open="open">': "<details>",
}
TEMPLATE = "sbt-sidebar-nav.html"


@dataclass
class UnmarkedList:
    """The list of pages, with no page marked as the current one."""

    html: str
    page_address: str  # its relative links start from this page

    def move_to(self, page_address: str) -> bool:
        """Make the links start from another page. Returns False if the list has an address that only the theme can move."""
        old_folder = posixpath.dirname(self.page_address)
        if old_folder == posixpath.dirname(page_address):
            return True
        if OTHER_ADDRESS.search(self.html):
            return False

        def moved_address(old_address: re.Match[str]) -> str:
            target = posixpath.normpath(posixpath.join(old_folder, old_address[0]))
            return relative_uri(page_address, target) or posixpath.basename(target)

        self.html = PAGE_ADDRESS.sub(moved_address, self.html)
        self.page_address = page_address
        return True


def before_theme(_app: Sphinx, _page: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Hide the list's template from the theme, which would draw it only to see whether it is empty."""
    *other_templates, last_template = context.get("sidebars") or [""]
    if last_template == TEMPLATE:
        context.update(sidebars=other_templates, bookstitch_sidebar=[last_template])


def on_page(app: Sphinx, docname: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Put a cheaper function in place of the theme's."""
    if hidden_templates := context.get("bookstitch_sidebar"):
        context["sidebars"] = [*context["sidebars"], *hidden_templates]
    draw_with_theme = context.get("generate_toctree_html")
    if not draw_with_theme or app.builder.name != "html":
        return
    # By the theme's options. A value of `None` means that marking does not give back the theme's list.
    unmarked_lists: dict[str, UnmarkedList | None] = vars(app.builder).setdefault("bookstitch_lists", {})
    page_address = app.builder.get_target_uri(docname)
    page_link = LINK.format(posixpath.basename(page_address))

    def draw_list(**options: Any) -> Any:
        if (
            options.get("kind") != "sidebar"
            or options.get("startdepth")
            or options.get("collapse")
            or options.get("show_nav_level") != 1
        ):
            return draw_with_theme(**options)
        list_key = repr(options)
        kept_list = unmarked_lists.get(list_key)
        if kept_list and kept_list.move_to(page_address):
            link_count = kept_list.html.count(page_link)
            if link_count == 1:
                return mark_current_page(kept_list.html, page_link)
            if not link_count and docname not in app.env.found_docs:  # such as the search, which lies below no entry
                return kept_list.html
        html = str(draw_with_theme(**options))
        has_marking_failed = kept_list is None and list_key in unmarked_lists
        if not has_marking_failed and html.count(CURRENT_LINK) == 1:
            unmarked_html = TAG.sub(lambda tag: unmark_current_page(tag[0]), html.replace(CURRENT_LINK, page_link))
            is_faithful = mark_current_page(unmarked_html, page_link) == html
            unmarked_lists[list_key] = UnmarkedList(unmarked_html, page_address) if is_faithful else None
        return html

    context["generate_toctree_html"] = lambda kind, **options: draw_list(kind=kind, **options)


def unmark_current_page(tag: str) -> str:
    for marked_text, unmarked_text in MARKS.items():
        tag = tag.replace(marked_text, unmarked_text)
    return tag


def mark_current_page(unmarked_html: str, page_link: str) -> str:
    """Mark the link, and every element around it."""
    html_before, _, html_after = unmarked_html.partition(page_link)
    enclosing_tags: list[re.Match[str]] = []
    for tag in TAG.finditer(html_before):
        if tag["end"]:
            enclosing_tags.pop()
        else:
            enclosing_tags.append(tag)
    for tag in reversed(enclosing_tags):
        if tag["name"] == "li":
            marked_tag = re.sub(r"toctree-l\d+", r"\g<0> current active", tag[0])
        elif tag["name"] == "ul":
            marked_tag = '<ul class="current">' if tag[0] == "<ul>" else tag[0].replace('class="', 'class="current ')
        else:
            marked_tag = '<details open="open">'
        html_before = html_before[: tag.start()] + marked_tag + html_before[tag.end() :]
    innermost_tag = enclosing_tags[-1]
    if "has-children" in innermost_tag[0]:
        html_after = html_after.replace("<details>", '<details open="open">', 1)
    return html_before + CURRENT_LINK + html_after
