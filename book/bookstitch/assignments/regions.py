"""Cuts out the lines between two marks, such as `### BEGIN SOLUTION` and `### END SOLUTION`, for both graders."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

FENCE = re.compile(r" *(?:(?:[-*+]|\d+[.)]) +)?(?P<fence>`{3,}|~{3,})(?P<info>[^`]*)")
DIRECTIVE_WITH_PROSE = re.compile(r"\{(?!code|sourcecode|eval-rst|raw|parsed-literal)")
SHORT_COMMENT = re.compile(r"\s*(?:#+|//+|%+|--|\.\.)([\w\s]{1,40})[#\s]*")

Delimiters = Mapping[str, list[str]]
"""A course's own spellings of marks, by the usual ones."""


class PublicCell(NamedTuple):
    """The part of a cell that students get."""

    source: str  # empty if the whole cell is secret
    role: Literal["gap", "test"] | None = None
    has_secret_output: bool = False  # code was removed that stays secret even when solutions are shown
    fault: str = ""  # why the cell's marks could not be applied


def source_of(cell: Any) -> str:
    """Return a cell's text, which Jupyter stores as one string or as a list of lines."""
    return "".join(cell["source"])


def has_mark(line: str, mark: str, delimiters: Delimiters) -> bool:
    """Whether a line has the mark in capitals or in the course's spelling, or is a comment with nothing but the mark."""
    spellings = filter(None, [mark, *delimiters.get(mark, ())])
    if any(spelling in line for spelling in spellings):
        return True
    return mark_in_comment(line) == mark


def mark_in_comment(line: str) -> str:
    """Return the usual spelling of a short comment such as `# begin_solution`, or an empty string for any other line."""
    comment = SHORT_COMMENT.fullmatch(line)
    words = re.split(r"[\s_]+", comment[1].upper().replace("SOLUTIONS", "SOLUTION").strip()) if comment else []
    return " ".join(sorted(words, key=lambda word: word not in ("BEGIN", "END")))


def replace_regions(source: str, name: str, stub: str | None = "", delimiters: Delimiters | None = None) -> str:
    """Put ``stub`` in the place of each region from `BEGIN name` to `END name`. With None, remove only the lines of the marks.

    Raises `ValueError` if the marks are not in pairs.
    """
    lines = []
    is_in_region = False
    for line in source.split("\n"):
        if has_mark(line, f"BEGIN {name}", delimiters or {}):
            if is_in_region:
                raise ValueError(f"BEGIN {name} comes twice without END {name}")
            is_in_region = True
            if stub and "NO PROMPT" not in line:
                lines.append(textwrap.indent(stub, indentation(line)))
        elif has_mark(line, f"END {name}", delimiters or {}):
            if not is_in_region:
                raise ValueError(f"END {name} has no BEGIN {name} before it")
            is_in_region = False
        elif stub is None or not is_in_region:
            lines.append(line)
    if is_in_region:
        raise ValueError(f"BEGIN {name} has no END {name} after it")
    return "\n".join(lines)


def indentation(line: str) -> str:
    return line.removesuffix(line.lstrip())


def without_listings(markdown: str) -> str:
    """Return a text without its fenced code, in which a lesson about grading may quote the marks."""
    lines: list[str] = []
    fences: list[str] = []  # of the directives around the line, and of its listing
    listing_start: int | None = None  # among the lines; a listing that never ends hides no mark
    for line in markdown.split("\n"):
        fence = FENCE.fullmatch(line)
        if fence and fences and not fence["info"].strip() and fence["fence"].startswith(fences[-1]):
            fences.pop()
            lines = lines[:listing_start]
            listing_start = None
        elif fence and listing_start is None:
            fences.append(fence["fence"])
            listing_start = None if DIRECTIVE_WITH_PROSE.match(fence["info"]) else len(lines)
        else:
            lines.append(line)
    return "\n".join(lines)
