"""Reads the divs of Pandoc and Quarto, such as `::: {.callout-note}`. `rendering.textbook.blocks` shows them.

A div may open in one cell and close in a later one, around code. So each line of colons is first read as a token of its own, and
`nest` pairs those tokens once all cells have been read.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock, html_block
from markdown_it.rules_core import StateCore
from markdown_it.token import Token
from mdit_py_plugins.colon_fence import colon_fence_plugin

OPENING = re.compile(r":::+\s*(?P<attributes>\{\s*(?:[.#}]|[\w-]+=).*|callout\b.*)")
OPENING_WITH_NAME = re.compile(rf"{OPENING.pattern[:-1]}|[\w-]+[\s:]*$)")
CLOSING = re.compile(":::+")
ATTRIBUTE = re.compile(r"""(?P<name>[.#]?[\w-]+)(?:=(?:"(?P<double>[^"]*)"|'(?P<single>[^']*)'|(?P<bare>[^\s}]*)))?""")
CONDITION = re.compile("when-|unless-|content-(hidden|visible)$")
MAY_HIDE = re.compile("hidden|content-visible|remove.cell")
MACRO = re.compile(r"\\(?:(?:re)?newcommand|providecommand|def|DeclareMathOperator)\b")
IS_QUARTO = "bookstitch_is_quarto"  # in a parser's options: it reads a page of Quarto's
OPEN_DIVS = "bookstitch_open_divs"  # in the environment that a notebook's cells share: whether each open div is hidden
REMOVING_TAGS = {"remove-cell", "remove_cell"}
CELL_END = "nb_cell_markdown_close"
PAGE_END = "nb_finalise"
INTERRUPTS = ["paragraph", "reference", "blockquote", "list"]


def divs_plugin(parser: MarkdownIt) -> None:
    """Read Pandoc's divs. Unlike MyST's blocks, they nest without longer fences."""

    def nest_all(state: StateCore) -> None:
        state.tokens = nest(state.tokens)
        state.env.pop(OPEN_DIVS, None)

    parser.block.ruler.after("code", "div", read_colons, {"alt": INTERRUPTS})
    parser.block.ruler.at("html_block", read_html, {"alt": INTERRUPTS[:3]})
    parser.core.ruler.push("nest_divs", nest_all)  # MyST-NB runs the rules after `inline` once, for all cells


def read_colons(state: StateBlock, line: int, _end_line: int, silent: bool) -> bool:
    if not state.src.startswith(":::", state.bMarks[line] + state.tShift[line]) or state.is_code_block(line):
        return False
    text = state.src[state.bMarks[line] : state.eMarks[line]].strip()
    hidings: list[bool] = state.env.setdefault(OPEN_DIVS, [])
    is_closing = bool(hidings and CLOSING.fullmatch(text))
    # `::: name` is MyST's, unless it stands among Pandoc's divs. In a hidden div, no block of MyST may take a closing line.
    opening = (OPENING_WITH_NAME if hidings or state.md.options.get(IS_QUARTO) else OPENING).match(text)
    if not (is_closing or opening or any(hidings)):
        return False
    if not silent:
        token = state.push("div_closing" if is_closing else "div_opening", "div", 0)
        token.info = opening["attributes"] if opening else ""
        token.map = [line, line + 1]
        hidings[:] = hidings[:-1] if is_closing else [*hidings, is_hidden(attributes_of(token.info))]
        state.line = line + 1
    return True


def read_html(state: StateBlock, first_line: int, end_line: int, silent: bool) -> bool:
    """End a block of HTML where a div opens or closes, unless it is a comment. CommonMark would go on to a blank line."""
    if not html_block(state, first_line, end_line, silent):
        return False
    if silent or state.tokens[-1].content.lstrip().startswith("<!--"):
        return True
    div_lines = (line for line in range(first_line + 1, state.line) if read_colons(state, line, end_line, True))
    state.tokens.pop()
    return html_block(state, first_line, next(div_lines, end_line), False)


def attributes_of(text: str) -> dict[str, str]:
    """Return Pandoc's attributes. A class has an empty value, and so has an id, which keeps its `#`."""
    return {
        match["name"].removeprefix("."): match["double"] or match["single"] or match["bare"] or ""
        for match in ATTRIBUTE.finditer(text)
    }


def label_in(attributes: Mapping[str, str]) -> str:
    return next((name[1:] for name in attributes if name.startswith("#")), "")


def is_hidden(attributes: Mapping[str, str]) -> bool:
    """Whether Quarto keeps a div or a span out of a site that is built without a profile. It may hold an answer."""

    def holds(condition: str) -> bool:
        is_match = condition.endswith("-format") and attributes[condition].startswith("html")
        return is_match == condition.startswith("when-")

    applies = all(holds(name) for name in attributes if name.startswith(("when-", "unless-")))
    return "hidden" in attributes or ("content-hidden" if applies else "content-visible") in attributes


def nest(tokens: list[Token]) -> list[Token]:
    """Return the tokens with each div around its content. Of a hidden div, only its macros are left."""
    ends = ends_of_divs(tokens)

    def nested(index: int, end: int) -> Iterator[Token]:
        while index < end:
            token = tokens[index]
            next_index = min(ends.get(index, index + 1), end)
            if token.type == "div_opening":
                yield from enclosed(token, list(nested(index + 1, next_index)))
            elif token.type != "div_closing":
                yield token
            index = next_index

    return list(nested(0, len(tokens)))


def ends_of_divs(tokens: list[Token]) -> dict[int, int]:
    """Return the position after each div, by the position of its opening."""
    ends = {}
    openings: list[int] = []
    for index, token in enumerate(tokens):
        while openings and token.level < tokens[openings[-1]].level:  # the list item around the div has ended
            ends[openings.pop()] = index
        if token.type == "div_opening":
            openings.append(index)
        elif token.type == "div_closing" and openings:
            opening = openings.pop()  # if the colons are indented, they lie in a list, which the div takes whole
            ends[opening] = 1 + next(last for last in range(index, len(tokens)) if tokens[last].level <= tokens[opening].level)
    for opening in openings:  # nothing closes these; Quarto would hide all the rest
        limits = (PAGE_END,) if is_hidden(attributes_of(tokens[opening].info)) else (CELL_END, PAGE_END)
        ends[opening] = next((end for end in range(opening, len(tokens)) if tokens[end].type in limits), len(tokens))
    return ends


def enclosed(opening: Token, content: list[Token]) -> list[Token]:
    attributes = attributes_of(opening.info)
    if is_hidden(attributes):
        formulas = [leaf for token in content for leaf in token.children or [token] if leaf.tag == "math"]
        macros = [opening.copy(type="math_block", content=formula.content) for formula in formulas if MACRO.search(formula.content)]
        return macros or [opening.copy(type="hidden_div")]
    if attributes and all(map(CONDITION.match, attributes)):  # its headings are those of sections
        return content
    for token in content:
        token.level += 1
    return [opening.copy(type="div_open", nesting=1), *content, opening.copy(type="div_close", nesting=-1)]


def tokens_of(cells: list[Any], parser: MarkdownIt) -> list[Token]:
    """Return a notebook's tokens without MyST-NB. A cell that is not Markdown is one token, which has the `cell` in its meta."""
    tokens: list[Token] = []
    environment: dict[str, Any] = {}
    with parser.reset_rules():
        parser.disable("nest_divs")
        for cell in cells:
            if cell["cell_type"] == "markdown":
                tokens += [*parser.parse(cell["source"], environment), Token(CELL_END, "", 0)]
            else:
                tokens.append(Token(f"nb_cell_{cell['cell_type']}", "", 0, meta={"cell": cell}))
    return nest(tokens)


def remove_hidden_cells(cells: list[Any]) -> None:
    """Tag the code cells in a hidden div, so that neither their outputs nor their widgets reach the page."""
    cells_with_divs = [cell for cell in cells if ":::" in cell["source"]]
    if not any(MAY_HIDE.search(f"{cell['source']} {cell.get('metadata')}") for cell in cells_with_divs):  # parsing is slow
        return
    shown_cells = {id(token.meta.get("cell")) for token in tokens_of(cells, plain_parser())}
    for cell in cells:
        metadata = cell.setdefault("metadata", {})
        tags = metadata.get("tags", [])
        if cell["cell_type"] == "code" and id(cell) not in shown_cells:
            metadata["tags"] = [*tags, "remove-cell"]
        elif cell["cell_type"] == "markdown" and REMOVING_TAGS.intersection(tags):  # it may open or close a div of other cells
            cell["source"] = "\n".join(bare_colons(cell["source"]))
            metadata["tags"] = [tag for tag in tags if tag not in REMOVING_TAGS]


def bare_colons(text: str) -> Iterator[str]:
    """Yield lines that open and close the same divs as a text, and show nothing."""
    for line in re.findall(r"(?m)^:::.*", text):
        if line.strip(": "):
            yield "::: {.content-hidden}" if is_hidden(attributes_of(line)) else "::: {.content-visible}"
        else:
            yield line


@cache
def plain_parser() -> MarkdownIt:
    return MarkdownIt("commonmark").use(colon_fence_plugin).use(divs_plugin).disable("inline")
