"""Cuts out the lines between two marks, such as `### BEGIN SOLUTION` and `### END SOLUTION`, for both graders."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

FENCE = re.compile(r" *(?:(?:[-*+]|\d+[.)]) +)?(?P<fence>`{3,}|~{3,})(?P<info>[^`]*)")
DIRECTIVE_WITH_PROSE = re.compile(r"\{(?!code|sourcecode|eval-rst|raw|parsed-literal)")
MARGIN = " \t>"  # the characters that indent a line, also in a block quote
SHORT_COMMENT = re.compile(r"(?:.*\s)?(?:#+|//+|%+|--|\.\.)([\w\s]{1,40})[#\s]*")  # a line that ends with one
CODE_AND_COMMENT_START = r"^(?P<code>[ \t>]*[^\s>#%/*=<!;-].*?)[ \t]*(?=#|%|//|/\*|--|<!--)[ \t#%/*=<!-]*"

Delimiters = Mapping[str, list[str]]
"""A course's own spellings of marks, by the usual ones."""


class PublicCell(NamedTuple):
    """The part of a cell that students get."""

    source: str  # empty if the whole cell is secret
    role: Literal["gap", "test"] | None = None
    has_secret_output: bool = False  # code was removed that stays secret even when solutions are shown
    fault: str = ""  # why the cell's marks could not be applied


class Passage(NamedTuple):
    """Some whole lines of Markdown."""

    text: str
    language: str | None  # of a listing, whose fences are not part of it; None for prose


def source_of(cell: Any) -> str:
    """Return a cell's text, which Jupyter stores as one string or as a list of lines."""
    return "".join(cell["source"])


def has_mark(line: str, mark: str, delimiters: Delimiters) -> bool:
    """Whether a line has the mark in capitals or in the course's spelling, or ends in a comment with nothing but the mark."""
    spellings = filter(None, [mark, *delimiters.get(mark, ())])
    if any(spelling in line for spelling in spellings):
        return True
    return mark_in_comment(line) == mark


def mark_in_comment(line: str) -> str:
    """Return the usual spelling of a short comment such as `# begin_solution`, or an empty string for any other line."""
    comment = SHORT_COMMENT.fullmatch(line)
    words = re.split(r"[\s_]+", comment[1].upper().replace("SOLUTIONS", "SOLUTION").strip()) if comment else []
    return " ".join(sorted(words, key=lambda word: word not in ("BEGIN", "END")))


def code_before_mark(text: str, pattern: str) -> str:
    """Return the code of the first line that has a mark in a comment after code. A mark before a quotation mark is in a string."""
    match = re.search(pattern, text) and re.search(rf"""{CODE_AND_COMMENT_START}(?:{pattern})[^"'`\n]*$""", text, re.MULTILINE)
    return match["code"] if match else ""


def replace_regions(source: str, name: str, stub: str | None = "", delimiters: Delimiters | None = None) -> str:
    """Put ``stub`` in the place of each region from `BEGIN name` to `END name`. With None, remove only the marks.

    Raises `ValueError` if the marks are not in pairs.
    """
    lines = []
    is_in_region = False
    marks = [f"BEGIN {name}", f"END {name}"]
    marks += [spelling for mark in marks for spelling in (delimiters or {}).get(mark, ()) if spelling]
    any_mark = f"(?i:{'|'.join(map(re.escape, marks))})"
    for line in source.split("\n"):
        if has_mark(line, f"BEGIN {name}", delimiters or {}):
            if is_in_region:
                raise ValueError(f"BEGIN {name} comes twice without END {name}")
            is_in_region = True
            if stub and "NO PROMPT" not in line:
                lines.append(textwrap.indent(stub, line.removesuffix(line.lstrip(MARGIN))))
        elif has_mark(line, f"END {name}", delimiters or {}):
            if not is_in_region:
                raise ValueError(f"END {name} has no BEGIN {name} before it")
            is_in_region = False
        else:
            if stub is None or not is_in_region:
                lines.append(line)
            continue
        if stub is None and (code := code_before_mark(line, any_mark)):
            lines.append(code)
    if is_in_region:
        raise ValueError(f"BEGIN {name} has no END {name} after it")
    return "\n".join(lines)


def indentation(line: str) -> str:
    return line.removesuffix(line.lstrip())


def passages_of(markdown: str) -> list[Passage]:
    """Cut a text into its listings and the prose between them. Joined with line ends, they give the text again."""
    passages: list[Passage] = []
    lines: list[str] = []  # since the last passage
    fences: list[str] = []  # of the directives around the line, and of its listing
    language: str | None = None  # of that listing
    for line in markdown.split("\n"):
        fence = FENCE.fullmatch(line)
        if fence and fences and not fence["info"].strip() and fence["fence"].startswith(fences[-1]):
            fences.pop()
            if lines:
                passages.append(Passage("\n".join(lines), language))
            lines = [line]
            language = None
        elif fence and language is None:
            fences.append(fence["fence"])
            passages.append(Passage("\n".join([*lines, line]), None))
            lines = []
            language = None if DIRECTIVE_WITH_PROSE.match(fence["info"]) else language_in(fence["info"])
        else:
            lines.append(line)
    return [*passages, Passage("\n".join(lines), None)] if lines else passages  # a listing that never ends counts as prose


def language_in(info: str) -> str:
    """Return the language that follows a fence, as in `python title="a.py"` or `{code-block} python`."""
    return re.sub(r"^\{[\w-]*\}", "", info).strip().partition(" ")[0].lower()
