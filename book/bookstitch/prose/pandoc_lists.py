"""Reads Pandoc's lists with letters and Roman numerals, such as `a)`, `(ii)` and `#.`, which CommonMark takes for a paragraph."""

from __future__ import annotations

import re
from string import ascii_lowercase

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock, list_block

# As in Pandoc, `B. Russell` and `p. 7` begin no list.
MARKER = re.compile(r"(?![A-Z]\. \S|p\. \d)(?:\((?:[a-zA-Z#@]|\d+|[ivx]+|[IVX]+)\)|(?:[a-zA-Z#]|[ivx]+|[IVX]+)[.)])(?= )")


def pandoc_lists_plugin(parser: MarkdownIt) -> None:
    parser.block.ruler.after("list", "lettered_list", read_list, {"alt": ["paragraph"]})


def read_list(state: StateBlock, first_line: int, end_line: int, silent: bool) -> bool:
    """Give each marker digits of the same width, and let markdown-it read the list."""
    first_marker = marker_at(state, first_line)
    if not first_marker or silent:
        return bool(first_marker) and state.listIndent >= 0  # outside another list, it needs a blank line before it
    for line in range(first_line, end_line):
        if state.isEmpty(line) or state.sCount[line] > state.sCount[first_line]:
            continue
        marker = marker_at(state, line)
        if state.sCount[line] < state.sCount[first_line] or (not marker and state.isEmpty(line - 1)):
            break
        if marker:
            state.src = state.src[: marker.start()] + "1.".zfill(len(marker[0])) + state.src[marker.end() :]
    position = len(state.tokens)
    if not list_block(state, first_line, end_line, False):
        return False
    state.tokens[position].attrs = numbering_of(first_marker[0].strip("()."))
    return True


def marker_at(state: StateBlock, line: int) -> re.Match[str] | None:
    return MARKER.match(state.src, state.bMarks[line] + state.tShift[line])


def numbering_of(numeral: str) -> dict[str, str | int | float]:
    """Return MyST's attributes for a list that begins with this numeral."""
    case = "upper" if numeral.isupper() else "lower"
    if not numeral.isalpha():
        return {"start": int(numeral)} if numeral.isdigit() else {}
    if numeral.lower() == "i" or len(numeral) > 1:
        return {"style": f"{case}-roman"}
    return {"style": f"{case}-alpha", "start": ascii_lowercase.index(numeral.lower()) + 1}
