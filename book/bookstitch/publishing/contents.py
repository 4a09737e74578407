"""The pages of the book, in reading order, and those of them that a handout has."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from sphinx import addnodes
from sphinx.environment import BuildEnvironment
from sphinx.locale import _

INDEX = "genindex"  # the page into which Sphinx writes the index, whether or not the book has a file of that name


@dataclass(frozen=True)
class Page:
    name: str  # its path in the site, without a suffix
    title: str
    part: str  # the caption above it in the table of contents; empty for the first page
    depth: int  # 0 for the first page, 1 for a chapter, 2 for a chapter's further pages
    number: str = ""  # such as "2.1"; empty if it has none
    parents: tuple[str, ...] = ()  # the names of the pages above it, beginning with the first page

    @property
    def heading(self) -> str:
        """The title, after its number."""
        return f"{self.number}. {self.title}" if self.number else self.title


def contents(env: BuildEnvironment) -> list[Page]:
    def walk(page_name: str, part: str, parent_names: tuple[str, ...]) -> Iterator[Page]:
        section_numbers = env.toc_secnumbers.get(page_name, {}).get("") or ()
        dotted_number = ".".join(map(str, section_numbers))
        yield Page(page_name, env.titles[page_name].astext(), part, len(parent_names), dotted_number, parent_names)
        for toctree in env.tocs[page_name].findall(addnodes.toctree):
            for child_name in toctree["includefiles"]:
                child_part = toctree.get("caption") or part
                parents = (*parent_names, page_name)
                if child_name == INDEX and env.config.html_use_index:
                    yield Page(INDEX, str(_("Index")), child_part, len(parents), parents=parents)
                elif child_name in env.tocs and child_name not in parents:  # Sphinx only warns of a missing page or a cycle
                    yield from walk(child_name, child_part, parents)

    return list(walk(env.config.root_doc, "", ()))


def choose_pages(pages: list[Page], parts: Collection[str]) -> list[Page]:
    """Return the pages that these captions or page names stand for, with all pages below them. Raises `LookupError`."""
    known_parts = {name for page in pages for name in (page.name, page.part)}
    for part in parts:
        if part not in known_parts:
            hint = "".join(f"; did you mean {close_match!r}?" for close_match in difflib.get_close_matches(part, known_parts, 1))
            raise LookupError(f"the table of contents has no caption or page {part!r}{hint}")
    chosen_names = {page.name for page in pages if page.name in parts or page.part in parts}
    return [page for page in pages if not chosen_names.isdisjoint((page.name, *page.parents))]
