"""Finds the title of a course, and tells apart the lessons that have the same heading."""

from __future__ import annotations

import html
import re
from collections import defaultdict
from pathlib import Path

from markdown_it import MarkdownIt

from bookstitch.adoption.names import OPENINGS, readable_name
from bookstitch.adoption.outline import first_page
from bookstitch.adoption.pages import prose_of

HEADING = re.compile(r"<h([1-6])\b[^>]*>(.*?)</h\1>", re.DOTALL | re.IGNORECASE)


def course_title(root: Path, pages: list[Path]) -> str:
    """Return the title of the first page, or the folder's name if that title says nothing, as "Introduction" does."""
    page = first_page(pages)
    headings = headings_of(root / page) if page else []
    if headings and headings[0].lower() not in ("about", *OPENINGS):
        return headings[0]
    return readable_name(root.resolve().name)


def menu_titles(root: Path, pages: list[Path]) -> dict[Path, str]:
    """Return longer titles for the pages of a folder that share theirs, as when each lesson opens with the name of its week."""
    namesakes: dict[tuple[Path, str], dict[Path, str]] = defaultdict(dict)  # the pages and their subtitles, by folder and title
    for page in pages:
        if headings := headings_of(root / page):
            namesakes[page.parent, headings[0]][page] = headings[1] if len(headings) > 1 else ""
    titles = {}
    for (_, title), subtitles in namesakes.items():
        if len(subtitles) > 1:
            are_distinct = len(set(subtitles.values()) - {""}) == len(subtitles)
            for page, subtitle in subtitles.items():
                titles[page] = f"{title}: {subtitle}" if are_distinct else readable_name(page.stem)
    return titles


def headings_of(page: Path) -> list[str]:
    """Return a page's title and the headings after it. The title opens the page, or else is its first large heading."""
    prose = re.sub(r"(?s)\A---\n\w+:.*?\n---\n|<!--.*?-->", "", prose_of(page))
    prose = re.sub(r"\A\s*=+\n", "", prose)  # reStructuredText may have a line above the title too
    markup = MarkdownIt().render(re.sub(r"\A\s*(#+)(?=\w)", r"\1 ", prose))
    headings = [heading for heading in HEADING.finditer(markup) if words_of(heading[2])]
    for position, heading in enumerate(headings):
        level = int(heading[1])
        opens_page = position == 0 and not words_of(markup[: heading.start()])
        if level == 1 or (opens_page and level <= 3):
            return [words_of(each[2]) for each in headings[position:]]
    return []


def words_of(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", re.sub(r"<br\b", " <br", markup))).split())
