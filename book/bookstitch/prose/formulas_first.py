"""A plugin for markdown-it that takes the formulas out of a text before Markdown reads it, as JupyterLab does.

Otherwise a line of a formula could begin a list or underline a heading, and the bar of `$P(A|B)$` would end a cell of a table.
A placeholder stands for each formula. In prose it becomes one of MyST's tokens, so labels and numbers work as on any page. Code,
HTML and directives get the formula back as it was written.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterator
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.rules_core import StateCore
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token
from mdit_py_plugins.amsmath import RE_OPEN as AMS_ENVIRONMENT

from bookstitch.prose.formula_search import LINE_END, SIGN_OF_TEX, Formula, begins_line, find_formulas, line_before

PLACEHOLDER = re.compile("<\0([0-9]+)\0<")  # markdown-it leaves no NUL in a text, and `<` ends an address
ESCAPED_DOLLAR = re.compile(r"\\\\\$(?!\$)")  # Markdown takes one backslash, and MathJax the other


class FormulasFirst:
    """The plugin. Its options are MyST's `dmath_double_inline` and `dmath_allow_labels`."""

    def __init__(self, *, double_inline: bool = True, allows_labels: bool = True) -> None:
        self.double_inline = double_inline
        self.allows_labels = allows_labels
        self.sources: list[str] = []  # each formula with its delimiters, by the number in its placeholder
        self.joined_lines: list[int] = []  # for each line break that the current text has lost, the line that it was in

    def __call__(self, parser: MarkdownIt) -> None:
        parser.core.ruler.before("block", "take_out_formulas", self.take_out)
        parser.core.ruler.after("block", "restore_lines", self.restore_lines)
        parser.core.ruler.after("inline", "put_back_formulas", lambda state: self.put_back(state.tokens))
        parser.block.ruler.before("fence", "formula", self.read_block)
        parser.inline.ruler.before("escape", "formula", self.read_inline)
        parser.inline.ruler.before("escape", "escaped_dollar", read_escaped_dollar)

    def take_out(self, state: StateCore) -> None:
        text = state.src
        pieces = []
        position = 0
        line = 0
        self.joined_lines = []
        for formula in endangered_formulas(text):
            if formula.opening == "$$" and not self.double_inline and not begins_line(text, formula.start):
                continue
            source = text[formula.start : formula.end]
            line += text.count("\n", position, formula.start)
            self.joined_lines += [line] * source.count("\n")
            pieces += [text[position : formula.start], f"<\0{len(self.sources)}\0<"]
            margin = margin_at(text, formula.start).replace(" ", " ?+")
            self.sources.append(re.sub(f"\n{margin}", "\n", source))
            position = formula.end
        state.src = "".join(pieces) + text[position:]

    def restore_lines(self, state: StateCore) -> None:
        for token in state.tokens:
            if token.map:
                token.map = [line + bisect_left(self.joined_lines, line) for line in token.map]

    def read_block(self, state: StateBlock, line: int, _end_line: int, silent: bool) -> bool:
        placeholder = PLACEHOLDER.match(state.src, state.bMarks[line] + state.tShift[line])
        if not placeholder:
            return False
        token = self.token_for(placeholder, starts_line=True)
        line_end = LINE_END.match(state.src, placeholder.end())
        if token.type == "math_inline" or not line_end:
            return False
        if line_end["label"]:
            if not self.allows_labels or token.markup != "$$":
                return False
            token = token.copy(type="math_block_label", info=re.sub(r"\s+", "-", line_end["label"]))
        if not silent:
            state.tokens.append(token.copy(block=True, level=state.level, map=[line, line + 1]))
        state.line = line + 1
        return True

    def read_inline(self, state: StateInline, silent: bool) -> bool:
        placeholder = PLACEHOLDER.match(state.src, state.pos, state.posMax)
        if not placeholder:
            return False
        token = self.token_for(placeholder, starts_line=begins_line(state.src, state.pos))
        state.pos = placeholder.end()
        if not silent:
            state.push(token.type, token.tag, 0)  # this ends the text before it
            state.tokens[-1] = token
        return True

    def token_for(self, placeholder: re.Match[str], *, starts_line: bool) -> Token:
        """Return MyST's token for a formula. Only an environment that starts a line gets a number."""
        source = self.sources[int(placeholder[1])]
        if starts_line and (environment := re.match(AMS_ENVIRONMENT, source)):
            return Token("amsmath", "math", 0, content=source, meta={"environment": environment[1], "numbered": environment[2]})
        opening = re.match(r"\$\$?|\\\\.", source)
        if not opening:
            return Token("math_block", "math", 0, content=source)
        token_type = "math_inline" if opening[0] in ("$", r"\\(") else "math_block"
        return Token(token_type, "math", 0, content=source[opening.end() : -opening.end()], markup=opening[0])

    def put_back(self, tokens: list[Token]) -> None:
        for token in tokens:
            token.content = self.as_written(token.content)
            token.info = self.as_written(token.info)
            token.attrs = {name: self.as_written(value) for name, value in token.attrs.items()}
            token.meta = {name: self.as_written(value) for name, value in token.meta.items()}
            self.put_back(token.children or [])

    def as_written(self, value: Any) -> Any:
        def source_of(placeholder: re.Match[str]) -> str:
            return self.sources[int(placeholder[1])].replace("\n", "\n" + margin_at(value, placeholder.start()))

        return PLACEHOLDER.sub(source_of, value) if isinstance(value, str) else value


def endangered_formulas(text: str) -> Iterator[Formula]:
    """Yield the formulas that Markdown could misread. MyST's own rule, with the book's options, reads one like `$a*b$`."""
    for formula in find_formulas(text):
        content = text[formula.start + 1 : formula.end - 1]
        neighbours = text[formula.start - 1 : formula.start] + text[formula.end : formula.end + 1]
        # Without `dmath_allow_digits`, MyST takes the dollars of `3$\times$3` for those of prices.
        is_mistaken_for_prices = re.search(r"\d", neighbours) and not may_lie_between_prices(content)
        if formula.opening != "$" or re.search(r"[|\n$]", content) or is_mistaken_for_prices:
            yield formula


def may_lie_between_prices(content: str) -> bool:
    has_amount = bool(re.search(r"\d", content)) and not SIGN_OF_TEX.search(content)
    return has_amount or content != content.strip()


def margin_at(text: str, position: int) -> str:
    """Return the indentation and the quotation marks that begin the line of a position."""
    line = line_before(text, position)
    return line.removesuffix(line.lstrip(" \t>"))


def read_escaped_dollar(state: StateInline, silent: bool) -> bool:
    match = ESCAPED_DOLLAR.match(state.src, state.pos, state.posMax)
    if not match:
        return False
    if not silent:
        state.pending += "$"
    state.pos = match.end()
    return True
