"""Cuts out the lines between two marks, such as `### BEGIN SOLUTION` and `### END SOLUTION`, for both graders of `assignments`."""

from __future__ import annotations

import re
import textwrap
from typing import Any, Literal, NamedTuple


class PublicCell(NamedTuple):
    """The part of a cell that students get."""

    source: str  # empty if the whole cell is secret
    role: Literal["gap", "test"] | None = None
    has_secret_output: bool = False  # code was removed that stays secret even when solutions are shown


def source_of(cell: Any) -> str:
    """Return a cell's text, which Jupyter stores as one string or as a list of lines."""
    return "".join(cell["source"])


def has_mark(line: str, mark: str) -> bool:
    """Whether a line has the mark in capitals, or is a comment with nothing but the mark."""
    return mark in line or (line.lstrip().startswith("#") and line.strip("# \t\r").upper().split() == mark.split())


def replace_regions(source: str, name: str, stub: str | None = "") -> str:
    """Put ``stub`` in the place of each region from `BEGIN name` to `END name`. With None, remove only the lines of the marks.

    Raises `ValueError` if the marks are not in pairs.
    """
    lines = []
    is_inside = False
    for line in source.split("\n"):
        if has_mark(line, f"BEGIN {name}"):
            if is_inside:
                raise ValueError(f"BEGIN {name} comes twice without END {name}")
            is_inside = True
            if stub and "NO PROMPT" not in line:
                lines.append(textwrap.indent(stub, indentation(line)))
        elif has_mark(line, f"END {name}"):
            if not is_inside:
                raise ValueError(f"END {name} has no BEGIN {name} before it")
            is_inside = False
        elif stub is None or not is_inside:
            lines.append(line)
    if is_inside:
        raise ValueError(f"BEGIN {name} has no END {name} after it")
    return "\n".join(lines)


def indentation(line: str) -> str:
    return line.removesuffix(line.lstrip())


def without_listings(markdown: str) -> str:
    """Return a text without its fenced code, in which a lesson about grading may quote the marks."""
    return re.sub(r"(?ms)^ *(```|~~~).*?^ *\1", "", markdown)
