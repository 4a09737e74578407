"""The PDF and the social card, both made from the finished site by headless Chromium.

For the PDF, the articles of all pages are joined into one document, so links between pages become links within the file. Chromium
cannot put page numbers into a table of contents, so the book is printed twice: the first print shows where each article begins.
"""

from __future__ import annotations

import io
import posixpath
import re
import shutil
import tempfile
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from html import escape
from itertools import groupby
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bookstitch.directives.edition import day
from bs4 import BeautifulSoup, Tag

from press.contents import Page

PDF, CARD = "durable.pdf", "card.png"
STYLE = Path(__file__).with_name("paper.css")
LOAD_TIMEOUT_MS = 300_000
FOR_SCREENS = "script, .headerlink, .press-run, .press-online, .bookstitch-source, details.hide > summary, .sd-summary-state-marker"


def chromium() -> str | None:
    return shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")


def print_book(site: Path, title: str, summary: str, pages: list[Page]) -> None:
    names = {page.name for page in pages}
    cover = f"""<div class="cover"><b>{escape(title)}</b><p>{escape(summary)}</p>
        <small>Built on {day()}. In the web edition, you can run the figures and check the exercises.</small></div>"""
    articles = "".join(str(article(read(site, page), page, names)) for page in pages)

    def printed(numbers: Mapping[str, int]) -> bytes:
        # Each print needs a new tab: Chromium may break the pages differently when it prints the same tab again.
        with opened(site, pages[0], title, cover + table_of_contents(pages, numbers) + articles, "print") as tab:
            return bytes(tab.pdf(prefer_css_page_size=True, print_background=True, tagged=True, outline=True))

    (site / PDF).write_bytes(printed(page_numbers(printed({}))))


def page_numbers(pdf: bytes) -> dict[str, int]:
    """Return the page number of every anchor that is linked to."""
    from pypdf import PdfReader

    reader = PdfReader(io.BytesIO(pdf))
    places = {name.lstrip("/"): reader.get_destination_page_number(place) for name, place in reader.named_destinations.items()}
    return {name: index + 1 for name, index in places.items() if index is not None}


def draw_card(site: Path, title: str, summary: str, first: Page) -> None:
    """Draw the title above the live figure of the first page."""
    figure = read(site, first).select_one(".live-picture") or ""
    header = f"<header><b>{escape(title)}</b><p>{escape(summary)}</p></header>"
    card = f'<div class="social">{header}<div class="live">{figure}</div></div>'
    with opened(site, first, title, card, "screen") as tab:
        tab.locator(".social").screenshot(path=site / CARD)


def table_of_contents(pages: list[Page], numbers: Mapping[str, int]) -> str:
    lines = []
    for part, members in groupby(pages[1:], lambda page: page.part):
        lines.append(f"<p>{escape(part)}</p>")
        for page in members:
            to = anchor(page.name)
            lines.append(f'<a class="depth-{page.depth}" href="#{to}">{escape(page.title)}<i>{numbers.get(to, "")}</i></a>')
    return f'<div class="contents"><h1>Contents</h1>{"".join(lines)}</div>'


def anchor(name: str, section: str = "") -> str:
    """Return the id that a page, or one of its sections, has in the joined document."""
    return f"{name.replace('/', '-')}--{section}"


def article(html: BeautifulSoup, page: Page, names: Collection[str]) -> Tag:
    """Return a page's article, unfolded, with ids and addresses that suit the joined document."""
    [body] = html.select("article.bd-article")
    for widget in body.select('script[type$="widget-view+json"]'):
        widget.replace_with(html.new_tag("small", string="This output is interactive: see the web edition."))
    for each in body.select(FOR_SCREENS):
        each.extract()
    for cell in body.select("details.hide"):
        cell.unwrap()
    for folded in body.select("details"):
        folded["open"] = ""
    for image in body.select("img[src]"):
        image["src"] = from_the_top(page, str(image["src"]))
    for target in body.select("[id]"):
        if target.name != "svg" and not target.find_parent("svg"):  # a drawing refers to its own ids
            target["id"] = anchor(page.name, str(target["id"]))
    for link in body.select("a[href]"):
        address = urlsplit(str(link["href"]))
        name = from_the_top(page, address.path).removesuffix(".html") if address.path else page.name
        if address.scheme:
            continue
        if name in names:
            link["href"] = f"#{anchor(name, address.fragment.partition('?')[0])}"
        else:
            link.unwrap()  # it would lead to a file on the machine that printed the book
    if page.depth > 1:  # in the PDF's bookmarks, the page belongs below its chapter
        for heading in body.find_all(re.compile("^h[1-5]$")):
            heading["aria-level"] = str(int(heading.name[1]) + 1)
    body.attrs = {"id": anchor(page.name), "class": f"bd-article depth-{page.depth}"}
    return body


def read(site: Path, page: Page) -> BeautifulSoup:
    return BeautifulSoup((site / f"{page.name}.html").read_text("utf8"), "html.parser")


def from_the_top(page: Page, address: str) -> str:
    """Make an address on a page relative to the top of the site."""
    return address if urlsplit(address).scheme else posixpath.normpath(posixpath.join(posixpath.dirname(page.name), address))


@contextmanager
def opened(site: Path, styled_like: Page, title: str, body: str, media: Any) -> Iterator[Any]:
    """Yield a browser's tab that shows some HTML in the book's style, once its formulas and fonts are ready."""
    from playwright.sync_api import sync_playwright

    sheets = [from_the_top(styled_like, str(link["href"])) for link in read(site, styled_like).select("link[rel=stylesheet]")]
    head = "".join(f'<link rel="stylesheet" href="{sheet}">' for sheet in [*sheets, STYLE.as_uri()])
    head += f'<title>{escape(title)}</title><script src="_static/vendor/mathjax/es5/tex-chtml.js"></script>'
    with tempfile.NamedTemporaryFile("w", encoding="utf8", dir=site, suffix=".html") as file, sync_playwright() as playwright:
        file.write(f'<!doctype html><html lang="en" data-theme="light"><meta charset="utf-8">{head}<body>{body}')
        file.flush()
        with playwright.chromium.launch(executable_path=chromium()) as browser:
            tab = browser.new_page(offline=True, reduced_motion="reduce")
            tab.set_default_timeout(LOAD_TIMEOUT_MS)
            tab.emulate_media(media=media)
            tab.goto(Path(file.name).as_uri())
            tab.evaluate("async () => { await MathJax.startup.promise; await document.fonts.ready; }")
            yield tab
