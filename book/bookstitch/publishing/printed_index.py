"""Turns Sphinx's index into one for paper, where page numbers follow each term. `pdf.js` sorts them, and drops repeats."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bs4 import BeautifulSoup, Tag


def add_page_numbers(soup: BeautifulSoup, index: Tag) -> None:
    """Rewrite the article of the index. Its links lead into the joined document, or have no address if that lacks their page."""
    for entry in reversed(index.select(".genindextable li")):  # subentries come before their entry
        is_reference = not entry.find(["a", "ul"])  # such as "see root"
        subentries = entry.select("ul:has(li)")
        term = next(entry.stripped_strings)
        numbers = soup.new_tag("span", attrs={"class": "index-numbers"})
        for link in entry.select(":scope > a[href]"):
            anchor = str(link["href"]).removeprefix("#")
            number = soup.new_tag("b" if link.strong else "i", attrs={"class": "page-number", "data-anchor": anchor})
            link.clear()
            link.append(number)
            numbers.append(link)
        entry.clear()
        entry.extend([term, numbers, *subentries])
        if not (numbers.contents or subentries or is_reference):
            entry.extract()
    for letter, table in zip(index.select("h2"), index.select(".genindextable"), strict=False):
        if not table.li:
            letter.extract()
