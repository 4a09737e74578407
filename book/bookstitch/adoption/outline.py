"""Puts a course's pages in order, with a part for each folder of several pages, and finds its first page.

Numbers in the names decide the order. Where most names have none, the course's own list of links does: that of its README, index or
syllabus.
"""

from __future__ import annotations

import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from statistics import mean
from typing import NamedTuple
from urllib.parse import unquote

from bookstitch.adoption.pages import prose_of
from bookstitch.names import INDEXES, is_numbered, readable_name, sort_key
from bookstitch.notebooks.discovery import is_notebook

TOP = Path()
LIST_LINE = re.compile(r"^[ \t]*(?:[-*+] |\d+[.)] |[|#]|<li|<td).*|^.+(?=\n(?:---|===))", re.MULTILINE)
NAVIGATION_LINK = re.compile(r"\[\W*(?:next|previous|prev|back)\b[^\]]*\]\([^)]*\)", re.IGNORECASE)
SMALL_FOLDER = 2  # pages
PLAIN_FOLDERS = ("source", "notebooks")  # names that add nothing to a caption


class Part(NamedTuple):
    caption: str  # empty for the pages at the top
    pages: list[Path]
    folder: Path = TOP  # holds its pages, or their small folders

    def subfolder_of(self, page: Path) -> Path:
        """Return the small folder that a page has come from, or else the page's own folder."""
        return next((folder for folder in page.parents[:-1] if folder.parent == self.folder), page.parent)


def part_of(caption: str, pages: list[Path]) -> Part:
    """Return a part of an existing table of contents. Its caption stands for the folder that its pages share."""
    shared_folder = Path(os.path.commonpath([page.parent for page in pages]))
    is_lone_page = len(pages) == 1 and not caption
    return Part(caption, pages, shared_folder.parent if is_lone_page else shared_folder)


def first_page(pages: list[Path]) -> Path | None:
    top_pages = {page.stem.lower(): page for page in pages if page.parent == TOP}
    return top_pages.get("readme") or top_pages.get("index")


class Outline:
    """The pages of a course as a tree. All paths start from the course's folder."""

    def __init__(self, root: Path, pages: list[Path]) -> None:
        self.entries_by_folder: dict[Path, set[Path]] = defaultdict(set)  # the pages and folders in each folder
        self.page_counts = Counter(folder for page in pages for folder in page.parents)  # in and below each folder
        for page in pages:
            for path in (page, *page.parents[:-1]):
                self.entries_by_folder[path.parent].add(path)
        self.text_by_index_page = {page: unquote(prose_of(root / page)) for page in pages if page.stem.lower() in INDEXES}
        ancestors_of_notebooks = [set(page.parents) for page in pages if is_notebook(root / page)] or [{TOP}]
        self.notebook_folders = set.union(*ancestors_of_notebooks)
        self.wrapper_folders = set.intersection(*ancestors_of_notebooks)  # folders such as `lessons`, which hold all notebooks

    def parts(self, folder: Path = TOP) -> Iterator[Part]:
        """Yield the parts in and below a folder."""
        for are_parts, paths in groupby(self.entries(folder), self.has_own_part):
            if are_parts:
                for subfolder in paths:
                    yield from self.parts(subfolder)
            else:
                pages = [page for path in paths for page in self.pages_at(path)]
                yield Part(self.caption(folder) if len(pages) > 1 else "", pages, folder)

    def has_own_part(self, path: Path) -> bool:
        """A folder with one page joins its parent. So do all the weeks of a course, if some have one page and few have many."""
        if self.page_counts[path] <= 1:
            return False
        series = [sibling for sibling in self.entries_by_folder[path.parent] if is_numbered(sibling.name)]
        page_counts = [self.page_counts[folder] for folder in series if folder in self.page_counts]
        return not (path in series and 1 in page_counts and mean(page_counts) <= SMALL_FOLDER)

    def pages_at(self, path: Path) -> list[Path]:
        if path not in self.entries_by_folder:
            return [path]
        return [page for entry in self.entries(path) for page in self.pages_at(entry)]

    def entries(self, folder: Path) -> list[Path]:
        """Return a folder's pages and subfolders. The pages come first, unless they are numbered along with the subfolders."""
        pages = [path for path in self.entries_by_folder[folder] if path not in self.entries_by_folder]
        subfolders = [path for path in self.entries_by_folder[folder] if path in self.entries_by_folder]
        has_numbered_page = any(page.name[0].isdigit() for page in pages)
        has_numbered_subfolder = any(subfolder.name[0].isdigit() for subfolder in subfolders)
        if has_numbered_page and has_numbered_subfolder:
            return self.in_order(folder, pages + subfolders)
        return self.in_order(folder, pages) + self.in_order(folder, subfolders)

    def caption(self, folder: Path) -> str:
        ancestors = [parent for parent in reversed(folder.parents) if parent not in self.wrapper_folders]
        names = [path.name for path in (*ancestors, folder) if path.name.lower() not in PLAIN_FOLDERS] or [folder.name]
        return " / ".join(map(readable_name, names))

    def name(self, path: Path) -> str:
        return path.name if path in self.entries_by_folder else path.stem

    def is_supplement(self, path: Path) -> bool:
        """Whether it is a folder with neither notebooks nor a number."""
        return path in self.entries_by_folder and path not in self.notebook_folders and not is_numbered(path.name)

    def in_order(self, folder: Path, paths: list[Path]) -> list[Path]:
        paths = sorted(paths, key=lambda path: (path.stem == "genindex", self.is_supplement(path), sort_key(self.name(path))))
        index_pages = [path for path in paths if path in self.text_by_index_page]
        lessons = [path for path in paths if path not in self.text_by_index_page]
        numbered_lessons = [path for path in lessons if is_numbered(self.name(path))]
        if len(numbered_lessons) > len(lessons) / 2:
            return paths
        index_texts = [text for index, text in self.text_by_index_page.items() if folder.is_relative_to(index.parent)]
        linked_lessons = max((self.linked_from(text, lessons) for text in index_texts), key=len, default=[])
        if len(linked_lessons) < max(2, len(lessons) / 3):  # a few links are not a table of contents
            return paths
        other_lessons = [path for path in lessons if path not in linked_lessons]
        sequence = []
        for lesson in linked_lessons:  # `loops_lab` follows `loops`
            sequence += [lesson, *(path for path in other_lessons if path.name.startswith(self.name(lesson)))]
        return list(dict.fromkeys([*index_pages, *sequence, *other_lessons]))

    def linked_from(self, text: str, paths: list[Path]) -> list[Path]:
        """Return the paths that a text links to, in its order. A link counts even if it leads to a copy on Colab or nbviewer."""
        text = NAVIGATION_LINK.sub("", text)
        text = "\n".join([*LIST_LINE.findall(text), text])  # a list outranks a link in the introduction
        positions = {}
        for path in paths:
            if link := re.search(rf"""(?:[(/<"'`]|: ){re.escape(path.name)}(?![\w.-])""", text):
                positions[path] = link.start()
        return sorted(positions, key=positions.__getitem__)
