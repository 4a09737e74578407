"""Points the links of a course's README at its pages, where they lead to copies of the lessons on GitHub, nbviewer or Colab.

Another repository, or a branch with the solutions, may have files of the same names. So only the main branch of one
repository counts as the course's own. A badge stays, and so does a link whose text says where it leads. Colab runs a lesson, which
a page cannot do, so a small link to Colab follows each link that led there.
"""

from __future__ import annotations

import html
import os
import re
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote, urlsplit

from markdown_it.token import Token

from bookstitch.names import INDEXES
from bookstitch.raw_html import NOT_RELATIVE
from bookstitch.rendering.anchors import first_page_in
from bookstitch.rendering.links import Links
from bookstitch.stitching.build_state import page_of

COPY = re.compile(
    r"https?://(?:(?:www\.)?git(?:hub|lab)\.com|(?:nbviewer[\w.]+|colab[\w.]+)/(?:github|urls/[\w.]+))"
    r"/(?P<repository>[\w.-]+/[\w.-]+)/(?:-/)?(?:blob/|tree/)?(?P<branch>[^/]+)/(?P<path>[^?#]+)"
    r"(?:\?(?!raw)[^#]*)?(?:#.*=.*|(?P<fragment>#(?!L\d).*))?"
)
NAMES_THE_SITE = re.compile(r"<img|https?://|\b(?:nbviewer|github|gitlab|colab\w*|download)\b|^\W*(?:source|open|run)\W*$", re.I)
HTML_LINK = re.compile(r"""<a\b[^<>]*?\shref=["'](?P<address>[^"']*)(?=[^>]*>(?P<text>.*?)(?:</a>|\Z))""", re.DOTALL)


class Copy(NamedTuple):
    repository: str  # as in `owner/name`
    path: Path  # of the book's page, or of a folder with pages
    fragment: str  # with its `#`


def lead_to_pages(links: Links, tokens: list[Token]) -> None:
    """Change the tokens of an adopted course's README, index or syllabus. Any other page stays as it is."""
    if "bookstitch.toc" not in links.env.config.extensions or links.demo.path.stem.lower() not in INDEXES:
        return
    lessons_by_repository: dict[str, set[Path]] = defaultdict(set)
    linked_paths: set[Path] = set()  # a second link to one of these is meant to lead elsewhere

    def count(address: str, _text: str) -> None:
        if not NOT_RELATIVE.match(address):
            linked_paths.add(links.locate(address.partition("#")[0]))
        copy = copy_at(links, address)
        if copy and copy.path.stem.lower() not in INDEXES:  # every repository has a README
            lessons_by_repository[copy.repository].add(copy.path)

    def address_of_page(address: str, text: str) -> str | None:
        copy = copy_at(links, address)
        if not copy or copy.repository != repository or copy.path in linked_paths or NAMES_THE_SITE.search(text):
            return None
        return quote(Path(os.path.relpath(copy.path, links.demo.path.parent)).as_posix()) + copy.fragment

    replace_links(tokens, count)
    repository = own_repository(links, lessons_by_repository)
    replace_links(tokens, address_of_page)


def own_repository(links: Links, lessons_by_repository: dict[str, set[Path]]) -> str | None:
    """Return the repository that the book names, or else the one with the most lessons. One folder like `docs` proves nothing."""
    settings = links.build.settings

    def evidence(repository: str) -> tuple[bool, int]:
        is_named = f"/{repository}/" in f"{settings.repository.lower()}/" or repository.endswith(f"/{settings.root.name.lower()}")
        return is_named, len(lessons_by_repository[repository])

    candidates = [name for name, lessons in lessons_by_repository.items() if len(lessons) > 1 or any(map(links.is_page, lessons))]
    return max(candidates, key=evidence, default=None)


def copy_at(links: Links, address: str) -> Copy | None:
    match = COPY.fullmatch(address)
    if not match:
        return None
    page_of(links.env).book_pages = set(links.env.found_docs)
    settings = links.build.settings
    if match["branch"] not in ("main", "master", "HEAD") and f"/tree/{match['branch']}/" not in f"{settings.repository}/":
        return None
    for top in (settings.root, *settings.root.parents):  # the book may be a folder of the repository
        path = top / unquote(match["path"])
        if path.is_relative_to(settings.root) and (links.is_page(path) or first_page_in(links.env, settings.name(path))):
            return Copy(match["repository"].lower(), path, match["fragment"] or "")
    return None


def replace_links(tokens: list[Token], new_address: Callable[[str, str], str | None]) -> None:
    """Call a function with the address and the text of each link in Markdown or HTML, and use the address that it returns."""
    for index, token in reversed(list(enumerate(tokens))):  # backwards, since tokens and text are inserted
        if token.type == "link_open":
            address = str(token.attrs["href"])
            if replacement := new_address(address, link_text(tokens, index)):
                token.attrs["href"] = replacement
                insert_after_link(tokens, index, colab_link(address))
        elif token.type in ("html_block", "html_inline"):
            for link in reversed(list(HTML_LINK.finditer(token.content))):
                address = html.unescape(link["address"])
                if replacement := new_address(address, link["text"] if token.block else link_text(tokens, index)):
                    rest = token.content[link.end() :]
                    if "</a>" in rest:
                        rest = rest.replace("</a>", "</a>" + colab_link(address), 1)
                    elif not token.block:
                        insert_after_link(tokens, index, colab_link(address))
                    token.content = token.content[: link.start("address")] + html.escape(replacement) + rest
        replace_links(token.children or [], new_address)


def colab_link(address: str) -> str:
    """Return the HTML of a small link to an address on Colab, or an empty string for any other address."""
    is_colab = urlsplit(address).netloc.startswith("colab")
    return f' <small>(<a href="{html.escape(address)}">Colab</a>)</small>' if is_colab else ""


def insert_after_link(tokens: list[Token], start_index: int, markup: str) -> None:
    if markup:
        tokens.insert(end_of_link(tokens, start_index) + 1, Token("html_inline", "", 0, content=markup))


def end_of_link(tokens: list[Token], start_index: int) -> int:
    """Return the index of the token that closes a link, or the number of tokens if none does."""
    for index in range(start_index + 1, len(tokens)):
        if tokens[index].type == "link_close" or tokens[index].content == "</a>":
            return index
    return len(tokens)


def link_text(tokens: list[Token], start_index: int) -> str:
    inner_tokens = tokens[start_index + 1 : end_of_link(tokens, start_index)]
    return "".join("<img>" if token.type == "image" else token.content for token in inner_tokens)
