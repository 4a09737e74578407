"""Writes the contents of a declared book as the text of `_toc.yml`, and adds the pages that the declaration gains later."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from pathlib import Path

import yaml
from sphinx_external_toc.parsing import MalformedError, parse_toc_data

from bookstitch.adoption import toc_file
from bookstitch.adoption.declared import LETTERS, Entry, pages_in, without_pages
from bookstitch.adoption.toc_file import LEFT_OUT, NAME, entry_line, file_named_in, yaml_scalar
from bookstitch.adoption.toc_insertion import end_of_item, rows_of_files
from bookstitch.assignments.regions import indentation
from bookstitch.problems import BookError


def can_be_root(entry: Entry) -> bool:
    """Whether an entry can open the book. Sphinx gives the first page no number."""
    return bool(entry.page) and not entry.numbering


def new_text(contents: Sequence[Entry], left_out: dict[Path, str]) -> str:
    """The first entry must be one that `can_be_root`."""
    first_entry, *other_entries = contents
    lines = [line for part in parts([*first_entry.children, *other_entries]) for line in part_lines(part)]
    return toc_file.whole_text(next(pages_in(contents)), lines, left_out)


def parts(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the parts of `_toc.yml`. It numbers all chapters of a part alike, so a declared part may become several."""
    for are_parts, group in groupby(entries, lambda entry: entry.is_part):
        for part in group if are_parts else [Entry(children=tuple(group))]:
            for index, (numbering, chapters) in enumerate(groupby(flattened(part.children), lambda entry: entry.numbering)):
                yield Entry(title="" if index else part.title, numbering=numbering, children=tuple(chapters))


def flattened(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the pages and links of one level. The menu has captions only at its top, and only a page can have pages below it."""
    for entry in entries:
        if entry.page:
            yield entry
        else:
            yield from [replace(entry, children=())] if entry.url else []
            yield from flattened(entry.children)


def part_lines(part: Entry) -> list[str]:
    lines = [f"caption: {yaml_scalar(part.title)}"] if part.title else []
    lines += ["numbered: true"] if part.numbering else []
    lines += [f"style: {LETTERS}"] if part.numbering == LETTERS else []
    lines += ["chapters:", *(line for entry in part.children for line in entry_lines(entry))]
    return [f"  - {lines[0]}", *(f"    {line}" for line in lines[1:])]


def entry_lines(entry: Entry, indent: str = "  ") -> list[str]:
    lines = [entry_line(entry.page) if entry.page else f"- url: {yaml_scalar(entry.url)}"]
    lines += [f"  title: {yaml_scalar(entry.title)}"] if entry.title else []
    if section_lines := [line for child in flattened(entry.children) for line in entry_lines(child, "    ")]:
        lines += ["  sections:", *section_lines]
    return [indent + line for line in lines]


def with_pages(toc_text: str, contents: Sequence[Entry], new_pages: list[Path]) -> str:
    """Return the text with each new page at its declared place. The author's own edits stay. Raises `BookError`."""
    lines = [
        line for line in toc_text.splitlines() if not (line.lstrip().startswith("#") and Path(file_named_in(line)) in new_pages)
    ]
    for page in new_pages:
        absent_pages = set(pages_in(contents)) - {page, *rows_of_files(lines)}
        row, new_lines = insertion(lines, list(parts(without_pages(contents, absent_pages))), page)
        lines[row:row] = new_lines
    extended_text = ("\r\n" if "\r\n" in toc_text else "\n").join([*lines, ""])
    try:
        parse_toc_data(toc_file.read_contents(extended_text))
    except (MalformedError, yaml.YAMLError) as error:
        raise BookError([f"{NAME}: cannot be extended as it is laid out; delete it, and run init again"]) from error
    return extended_text


def insertion(lines: list[str], all_parts: list[Entry], page: Path) -> tuple[int, list[str]]:
    """Return the row at which a page belongs, and its lines. The text has all other pages of these parts."""
    row_by_page = rows_of_files(lines)
    part = next(part for part in all_parts if page in pages_in(part.children))
    parent, entry = place_of(page, part)
    siblings = [sibling.page for sibling in flattened(parent.children) if sibling.page]
    position = siblings.index(page)
    entry = replace(entry, children=())
    if len(siblings) > 1:
        row = row_by_page[siblings[position - 1 if position else 1]]
        return end_of_item(lines, row) if position else row, entry_lines(entry, indentation(lines[row]))
    if parent.page:
        row = row_by_page[parent.page]
        indent = indentation(lines[row])
        return end_of_item(lines, row), [f"{indent}  sections:", *entry_lines(entry, f"{indent}    ")]
    return part_insertion(lines, replace(part, children=(entry,)), all_parts[all_parts.index(part) + 1 :])


def part_insertion(lines: list[str], part: Entry, later_parts: list[Entry]) -> tuple[int, list[str]]:
    """Return the row and the lines of a new part. It may divide a part, as an unnumbered chapter among numbered ones does."""
    part_rows = [row for row, line in enumerate(lines) if line.startswith("  - ")]
    if not part_rows:
        return lines.index(LEFT_OUT) if LEFT_OUT in lines else len(lines), ["parts:", *part_lines(part)]
    next_page = next(pages_in(later_parts), None)
    if not next_page:
        return end_of_item(lines, part_rows[-1]), part_lines(part)
    next_row = rows_of_files(lines)[next_page]
    part_row = max((row for row in part_rows if row < next_row), default=next_row)
    if rows_of_files(lines[part_row:next_row]):
        return next_row, part_lines(part) + part_lines(replace(later_parts[0], children=()))
    return part_row, part_lines(part)


def place_of(page: Path, parent: Entry) -> tuple[Entry, Entry]:
    """Return the entry right above a page, and the page's own."""
    child = next(child for child in flattened(parent.children) if page in pages_in([child]))
    return (parent, child) if child.page == page else place_of(page, child)
