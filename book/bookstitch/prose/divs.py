"""Reads the divs of Pandoc and Quarto, such as `::: {.callout-note}`. `rendering.blocks` shows them."""

from __future__ import annotations

import re
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock

DIV_OPENING = re.compile(r":::+\s*(?P<attributes>\{\s*(?:[.#}]|[\w-]+=).*|callout\b.*)")
ATTRIBUTE = re.compile(r"""(?P<name>[.#]?[\w-]+)(?:=(?:"(?P<double>[^"]*)"|'(?P<single>[^']*)'|(?P<bare>[^\s}]*)))?""")
CODE_OR_COLONS = re.compile(r"^(```+|~~~+)(?s:.*?)^\1|^(?P<colons>:::.*)", re.MULTILINE)


def divs_plugin(parser: MarkdownIt) -> None:
    """Read Pandoc's divs. Unlike MyST's blocks, they nest without longer fences."""
    parser.block.ruler.after("code", "div", read_div, {"alt": ["paragraph", "reference", "blockquote", "list"]})


def read_div(state: StateBlock, first_line: int, end_line: int, silent: bool) -> bool:
    opening = DIV_OPENING.match(text_of_line(state, first_line))
    if not opening or state.is_code_block(first_line):
        return False
    if not silent:
        body_end, state.line = end_of_div(state, first_line, end_line)
        token = state.push("div", "div", 0)
        token.info = opening["attributes"]
        token.content = state.getLines(first_line + 1, body_end, state.sCount[first_line], False)
        token.map = [first_line, state.line]
    return True


def end_of_div(state: StateBlock, first_line: int, end_line: int) -> tuple[int, int]:
    """Return the line after a div's body, and the line after the div. They are equal if nothing closes it."""
    depth = 1
    code_fence = ""
    for line in range(first_line + 1, end_line):
        text = text_of_line(state, line)
        if text and state.sCount[line] < state.blkIndent:  # the list item around it has ended
            return line, line
        if code_fence:
            code_fence = "" if text.startswith(code_fence) else code_fence
        elif fence := re.match(r"```++(?!.*`)|~~~+", text):
            code_fence = fence[0]
        elif text.startswith(":::"):
            depth += 1 if text.strip(":") else -1
            if not depth:
                return line, line + 1
    return end_line, end_line


def text_of_line(state: StateBlock, line: int) -> str:
    return state.src[state.bMarks[line] : state.eMarks[line]].strip()


def attributes_of(opening: str) -> dict[str, str]:
    """Return a div's attributes. A class has an empty value, and so has an id, which keeps its `#`."""
    return {
        match["name"].removeprefix("."): match["double"] or match["single"] or match["bare"] or ""
        for match in ATTRIBUTE.finditer(opening)
    }


def is_hidden(attributes: dict[str, str]) -> bool:
    """Whether Quarto keeps a div out of a site that is built without a profile. Such a div may hold an answer."""

    def holds(condition: str) -> bool:
        is_match = condition.endswith("-format") and attributes[condition].startswith("html")
        return is_match == condition.startswith("when-")

    applies = all(holds(name) for name in attributes if name.startswith(("when-", "unless-")))
    return "hidden" in attributes or ("content-hidden" if applies else "content-visible") in attributes


def continue_across_cells(cells: list[Any]) -> None:
    """Hide or fold the cells that lie in a hidden or folded div of an earlier cell. Each cell's Markdown is read on its own."""
    open_divs: list[tuple[int, str]] = []  # the index of each one's cell, and its opening line
    for index, cell in enumerate(cells):
        if cell["cell_type"] != "markdown":
            continue
        for line in [match["colons"].strip() for match in CODE_OR_COLONS.finditer(cell["source"]) if match["colons"]]:
            if line.strip(":"):
                open_divs.append((index, line))
            elif open_divs:
                opening_index, opening = open_divs.pop()
                enclose(cells[opening_index + 1 : index + 1], opening)


def enclose(cells: list[Any], opening: str) -> None:
    if not DIV_OPENING.match(opening):
        return
    attributes = attributes_of(opening)
    for cell in cells:
        if cell["cell_type"] == "markdown":
            cell["source"] = f"{opening}\n{cell['source']}"
        elif is_hidden(attributes) or attributes.get("collapse") == "true":
            metadata = cell.setdefault("metadata", {})
            metadata["tags"] = [*metadata.get("tags", []), "remove-cell" if is_hidden(attributes) else "hide-cell"]
