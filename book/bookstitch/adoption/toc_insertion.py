"""Adds pages to the text of `_toc.yml`, without changing a line that is there."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import yaml
from sphinx_external_toc.parsing import MalformedError, parse_toc_data

from bookstitch.adoption.outline import TOP, Outline, Part
from bookstitch.adoption.toc_file import (
    LEFT_OUT,
    NAME,
    entry_line,
    file_named_in,
    part_lines,
    read_contents,
    without_empty_lists,
    yaml_scalar,
)
from bookstitch.assignments.regions import indentation
from bookstitch.problems import BookError

COMMENT_MARK = re.compile(r"^( *)# ?(?= *(?:- file|- caption|(?:- )?chapters|sections|title):)")


def with_pages(toc_text: str, outline: Outline, new_pages: list[Path]) -> str:
    """Return the text with each new page beside its neighbour. A new folder gets its own part, unless its siblings share one."""
    newline = "\r\n" if "\r\n" in toc_text else "\n"
    placed_pages = [(page, part) for part in outline.parts() for page in part.pages if page in new_pages]
    for heeds_comments in (True, False):  # a comment may be a leftover that no longer fits the lines around it
        lines = toc_text.splitlines()
        for page, part in placed_pages:
            row, new_lines = page_insertion(lines, uncommented(lines) if heeds_comments else lines, page, part, outline)
            lines[row:row] = new_lines
        extended_text = newline.join([*lines, ""])
        if adds_only(new_pages, toc_text, extended_text):
            return extended_text
    try:
        parse_toc_data(read_contents(toc_text))
    except (MalformedError, yaml.YAMLError) as error:
        raise BookError([f"{NAME}: is not a table of contents: {error}"]) from error
    raise BookError(f"{NAME}: cannot be extended as it is laid out; add `{entry_line(page)}` yourself" for page in new_pages)


def with_last_page(toc_text: str, page: Path) -> str | None:
    """Return the text with a page after its last chapter, unless its layout allows no such line."""
    lines = toc_text.splitlines()
    last_row = max(rows_of_files(lines).values(), key=lambda row: (-len(indentation(lines[row])), row), default=None)
    if last_row is None:
        return None
    lines.insert(end_of_item(lines, last_row), indentation(lines[last_row]) + entry_line(page))
    extended_text = ("\r\n" if "\r\n" in toc_text else "\n").join([*lines, ""])
    return extended_text if adds_only([page], toc_text, extended_text) else None


def adds_only(new_pages: list[Path], old_text: str, new_text: str) -> bool:
    """Whether a new table of contents has these pages, and is otherwise the old one."""
    new_entries = [{"file": page.as_posix()} for page in new_pages]

    def without_new_entries(item: Any) -> Any:
        if isinstance(item, list):
            return [without_new_entries(entry) for entry in item if entry not in new_entries]
        return {key: without_new_entries(value) for key, value in item.items()} if isinstance(item, dict) else item

    try:
        contents = read_contents(new_text)
        site_map = parse_toc_data(contents)
        is_rest_unchanged = without_empty_lists(without_new_entries(contents)) == read_contents(old_text)
    except (yaml.YAMLError, MalformedError):
        return False
    return is_rest_unchanged and all(page.as_posix() in site_map for page in new_pages)


def uncommented(lines: list[str]) -> list[str]:
    """Return the lines as they will be once the author has released the pages that are commented out."""
    end_row = lines.index(LEFT_OUT) if LEFT_OUT in lines else len(lines)
    new_lines = []
    for line in lines[:end_row]:
        new_line = COMMENT_MARK.sub(r"\1", line)
        has_lost_a_space = new_line != line and len(indentation(new_line)) % 2  # the author typed `#`, and not `# `
        new_lines.append(f" {new_line}" if has_lost_a_space else new_line)
    return new_lines + lines[end_row:]


def page_insertion(real_lines: list[str], lines: list[str], page: Path, part: Part, outline: Outline) -> tuple[int, list[str]]:
    """Return the row at which a page belongs, and the lines that list it. ``lines`` are ``real_lines``, perhaps `uncommented`."""
    all_pages = outline.pages_at(TOP)
    page_by_stem = {other.with_suffix(""): other for other in all_pages}  # a line may leave out the suffix
    row_by_name = rows_of_files(lines) | rows_of_files(real_lines)
    row_by_page = {page_by_stem.get(name, name): row for name, row in row_by_name.items()}
    commented_part_rows = set(rows_of_parts(lines)) - set(rows_of_parts(real_lines))
    closed_rows = {row for part_row in commented_part_rows for row in range(part_row, end_of_item(lines, part_row))}
    closed_rows -= set(rows_of_files(real_lines).values())  # the author has joined those to the part above
    related_pages = part.pages if rows_of_parts(lines) else all_pages
    listed_pages = [other for other in related_pages if other in row_by_page and row_by_page[other] not in closed_rows]
    neighbours = [other for other in listed_pages if part.subfolder_of(other) == part.subfolder_of(page)]
    if not neighbours:
        neighbours = [other for other in listed_pages if is_in_shared_part(lines, row_by_page, other, part)]
    later_pages = all_pages[all_pages.index(page) :]
    earlier_rows = [row_by_page[other] for other in neighbours if other not in later_pages]
    if neighbours:
        row = earlier_rows[-1] if earlier_rows else row_by_page[neighbours[0]]
        insertion_row = end_of_item(lines, row) if earlier_rows else row
        return insertion_row, [indentation(lines[row]) + entry_line(page)]
    next_rows = (row_by_page[other] for other in later_pages if other in row_by_page)
    caption = part.caption if len(part.pages) > 1 and not listed_pages else outline.caption(part.subfolder_of(page))
    return part_insertion(lines, Part(caption, [page]), next(next_rows, None))


def rows_of_files(lines: list[str]) -> dict[Path, int]:
    return {Path(file_named_in(line)): row for row, line in enumerate(lines) if line.lstrip().startswith("- file")}


def rows_of_parts(lines: list[str]) -> list[int]:
    return [row for row, line in enumerate(lines) if line.lstrip().startswith(("- caption", "- chapters"))]


def is_in_shared_part(lines: list[str], row_by_page: dict[Path, int], page: Path, new_part: Part) -> bool:
    """Whether the part that lists a page suits another folder's pages too. A part called "Week 2" does not."""
    part_row = max((row for row in rows_of_parts(lines) if row < row_by_page[page]), default=None)
    if part_row is None or lines[part_row].strip() in ("- chapters:", f"- caption: {yaml_scalar(new_part.caption)}"):
        return True
    rows = range(part_row, end_of_item(lines, part_row))
    return any(new_part.subfolder_of(other) != new_part.subfolder_of(page) for other, row in row_by_page.items() if row in rows)


def part_insertion(lines: list[str], part: Part, next_row: int | None) -> tuple[int, list[str]]:
    """Return the row and the lines of a new part, which goes before the one that has ``next_row``, or last."""
    part_rows = rows_of_parts(lines)
    if not part_rows:
        return len(lines), ["parts:", *part_lines(part)]
    rows_above = [row for row in part_rows if next_row is not None and row < next_row]
    insertion_row = rows_above[-1] if rows_above else end_of_item(lines, part_rows[-1])
    return insertion_row, part_lines(part, indentation(lines[part_rows[-1]]))


def end_of_item(lines: list[str], start_row: int) -> int:
    """Return the row after a list's item, with its title and its sections."""
    end_row = start_row + 1
    for row in range(start_row + 1, len(lines)):
        if lines[row].strip() and not lines[row].lstrip().startswith("#"):
            if len(indentation(lines[row])) <= len(indentation(lines[start_row])):
                break
            end_row = row + 1
    return end_row
