r"""Finds the formulas in a cell of Markdown, by JupyterLab's rules.

A formula stands between `$`, `$$`, `\\(`, `\\[` or `\begin{name}` and the matching end, outside code and within one paragraph. An
end inside braces does not count.

Three rules keep what MyST reads rightly and Jupyter garbles. A formula that has its lines to itself may contain blank lines. The
dollars of prices do not pair across the cells of a table or the items of a list. And a dollar before a quoted value is a price's.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

LINE_START = r"[ \t>]*+(?:(?:[-+*]|\d+[.)])[ \t]++)*+"  # the marks of quotations and lists
LINE_END = re.compile(r"(?:[ \t]*\((?P<label>[^)$\n\0]+)\))?[ \t]*$", re.MULTILINE)  # MyST's label may follow a formula
BLANK_LINE = r"\n[ \t>]*+(?=\n)"
FENCE_LINE = rf"\n{LINE_START}(?:```|~~~[\w{{}} -]*+\n|:::)"
CODE_SPAN = rf"(?P<ticks>`++)(?:(?:(?!{BLANK_LINE}|{FENCE_LINE}).)+?(?<!`)(?P=ticks)(?!`))?"
OPENING_OR_VERBATIM = re.compile(
    rf"""
      ^{LINE_START} (?P<fence>```++(?![^\n]*`)|~~~++) .*? (?:^[ \t>]*(?P=fence)[`~]*[ \t]*$|\Z)
    | {CODE_SPAN}
    | <!-- .*? (?:-->|\Z)
    | <(?P<element>script|style|pre|code)\b .*? (?:</(?P=element)>|\Z)
    | (?:https?://|\]\() [^\s)>|]*
    | \$ (?=\{{(?:eval|demo)\}}`)
    | (?P<opening> \$\$? | \\\\[(\[] | \\begin\{{[a-zA-Z]+\*?\}} )
    | \\[$`] | \\\\(?!\$)
    """,
    re.DOTALL | re.MULTILINE | re.VERBOSE,
)
DELIMITER_ROW = re.compile(r"^[ \t>]*+((?=.*\|)(?=.*-)[ \t:|-]+)$", re.MULTILINE)  # below the head of a table
SIGN_OF_TEX = re.compile(r"\\[a-zA-Z]|[=^]|_\{")
NORM = re.compile(r"\\\|(.*?)\\\|")  # a lone `\|` is MyST's way to write `P(A|B)` in a table
AMOUNT_OR_NAME = re.compile(r"[-.(]?[a-zA-Z0-9\\{$]")  # follows a dollar that opens something, instead of closing a formula
CLOSING_BY_OPENING = {"$": "$", "$$": "$$", r"\\(": r"\\)", r"\\[": r"\\]"}


class Formula(NamedTuple):
    start: int  # the position of its opening in the text
    end: int  # the position after its closing
    opening: str


def find_formulas(text: str) -> Iterator[Formula]:
    """Yield the formulas in their order.

    >>> list(find_formulas("`$a` and $b$"))
    [Formula(start=9, end=12, opening='$')]
    """
    position = 0
    while match := OPENING_OR_VERBATIM.search(text, position):
        position = match.end()
        if match["opening"] and (end := find_end(text, match)):
            formula = Formula(match.start(), end, match["opening"])
            if not are_stray_dollars(text, formula):
                yield formula
                position = end


def find_end(text: str, opening: re.Match[str]) -> int | None:
    """Return the position after a formula, or None if nothing closes it. If its braces do not balance, the first end counts."""
    closing = CLOSING_BY_OPENING.get(opening[0]) or opening[0].replace("begin", "end", 1)
    if text.find(closing, opening.end()) < 0:
        return None
    marks = re.compile(rf"{re.escape(closing)}|{re.escape(opening[0])}|\\.|[{{}}]|`[^`\n]+`|{BLANK_LINE}|(?P<fence>{FENCE_LINE})")
    is_environment = closing.startswith(r"\end")
    may_have_blank_lines = (closing == "$$" or is_environment) and begins_line(text, opening.start())
    has_blank_line = False
    first_end = None
    depth = 0  # of braces, and of inner environments with the same name
    for mark in marks.finditer(text, opening.end()):
        if mark[0] == closing:
            is_allowed = not has_blank_line or LINE_END.match(text, mark.end())
            end = mark.end() if is_allowed else None
            if not depth:
                return end
            first_end = first_end or end
        if mark[0] == "{" or (is_environment and mark[0] == opening[0]):
            depth += 1
        elif mark[0] == "}" or (is_environment and mark[0] == closing):
            depth = max(depth - 1, 0)
        elif mark[0].startswith("\n"):
            if mark["fence"] or text.startswith("\n#", mark.end()) or first_end or not may_have_blank_lines:
                break
            has_blank_line = True
    return first_end


def are_stray_dollars(text: str, formula: Formula) -> bool:
    """Whether the delimiters are those of prices or names on different lines, or in different cells of a table."""
    if not formula.opening.startswith("$"):
        return False
    content = text[formula.start : formula.end].strip("$")
    opens_another = content[-1:].isspace() and AMOUNT_OR_NAME.match(text, formula.end)
    if "\n" not in content:
        spans_cells = "|" in NORM.sub(r"\1", content) and is_complete_row(text, formula)
        return "|" in content and bool(opens_another or spans_cells)
    if formula.opening == "$$" and (SIGN_OF_TEX.search(content) or not line_before(text, formula.start).strip(" \t>")):
        return False
    has_only_symbols = re.search("[a-zA-Z]", content) and not re.search(r"[^\W\d_]{3}|\|", content)
    follows_name = re.match("[a-zA-Z0-9]", text[formula.start - 1 : formula.start])
    return bool(opens_another or follows_name or not (has_only_symbols or SIGN_OF_TEX.search(content)))


def is_complete_row(text: str, formula: Formula) -> bool:
    """Whether a formula's line is a row of a table that has no bar to spare."""
    paragraph_start = text.rfind("\n\n", 0, formula.start) + 1
    rest_of_paragraph, _, _ = text[formula.start :].partition("\n\n")
    delimiter_row = DELIMITER_ROW.search(text[paragraph_start : formula.start] + rest_of_paragraph)
    row = line_before(text, formula.start) + rest_of_paragraph.partition("\n")[0]
    return delimiter_row is not None and column_count(row) <= column_count(delimiter_row[1])


def column_count(row: str) -> int:
    return len(re.split(r"(?<!\\)\|", row.strip(" \t>").removeprefix("|").removesuffix("|")))


def line_before(text: str, position: int) -> str:
    return text[text.rfind("\n", 0, position) + 1 : position]


def begins_line(text: str, position: int) -> bool:
    return bool(re.fullmatch(LINE_START, line_before(text, position)))
