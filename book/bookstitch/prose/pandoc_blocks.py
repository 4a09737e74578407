"""Reads the blocks that Pandoc adds to Markdown, on a page of Quarto's: labels, captions and the attributes of listings.

A picture, a table or a listing that has a caption becomes the div that Quarto also accepts for it, whose last paragraph is the
caption. The rules here change the tokens of blocks, before their text is read.
"""

from __future__ import annotations

import re

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.rules_core import StateCore
from markdown_it.token import Token
from mdit_py_plugins.deflist import deflist_plugin

from bookstitch.prose.divs import IS_QUARTO, MACRO, attributes_of, is_hidden, label_in
from bookstitch.prose.pandoc_inlines import ATTRIBUTES, ATTRIBUTES_OF_PICTURE, pandoc_inlines_plugin
from bookstitch.prose.pandoc_lists import pandoc_lists_plugin

CAPTIONED = "bookstitch-captioned"  # the class of a div whose last paragraph is a caption, even if it has no label
UNNUMBERED = "unnumbered"  # the class of a heading
CLOSING_ATTRIBUTES = re.compile(rf"(?:{ATTRIBUTES.pattern}|\{{-[^{{}}]*\}})\s*\Z")
CAPTION_MARK = re.compile(r"(?:[Tt]able)?: ")
RULE_OF_TABLE = re.compile(r"^ *(?:-{3,}(?: +-{3,})+ *$|\+[-=:]{3,}\+|\|[ :]*-+[ :]*\|)", re.MULTILINE)
MATH_ENVIRONMENTS = "align|array|cases|CD|eqnarray|equation|flalign|gather|[pbBvV]?matrix|multline|smallmatrix|split|subarray"
TEX_ENVIRONMENT = re.compile(rf"\\begin\{{(?!{MATH_ENVIRONMENTS})(?P<name>[\w*]+)\}}")  # Quarto keeps these for LaTeX
BLOCK_TOKENS = 3  # of a heading or a paragraph: its opening, its text and its closing


def pandoc_plugin(parser: MarkdownIt) -> None:
    """Read Pandoc's Markdown. The parser needs `divs_plugin`."""
    parser.options[IS_QUARTO] = True
    parser.use(pandoc_inlines_plugin).use(pandoc_lists_plugin)
    if "deflist" not in parser.block.ruler.get_all_rules():
        parser.use(deflist_plugin)
    parser.block.ruler.before("table", "end_of_table", ends_table, {"alt": ["blockquote"]})  # a table asks the rules of that name
    parser.block.ruler.before("hr", "drawn_table", note_drawn_table)
    parser.block.ruler.before("hr", "tex_environment", read_tex_environment)
    parser.core.ruler.before("inline", "pandoc_blocks", rewrite_blocks)


def ends_table(state: StateBlock, line: int, _end_line: int, silent: bool) -> bool:
    """End a table at its caption, even without a blank line between them."""
    return silent and state.parentType == "table" and bool(CAPTION_MARK.match(state.src, state.bMarks[line] + state.tShift[line]))


def note_drawn_table(state: StateBlock, line: int, end_line: int, _silent: bool) -> bool:
    """Show a table that markdown-it has not taken, such as a grid, as it was typed, and have it named."""
    last_line = next((later for later in range(line, end_line) if state.isEmpty(later)), end_line)
    if not RULE_OF_TABLE.search(state.getLines(line, min(line + 3, last_line), state.blkIndent, False)):
        return False
    for token_type in ("unsupported", "code_block"):
        token = state.push(token_type, "", 0)
        token.info = "this form of table; write it with bars, and with as many cells in its header as in the rule below that"
        token.content = state.getLines(line, last_line, state.blkIndent, True)
        token.map = [line, last_line]
    state.tokens[-1].info = ""
    state.line = last_line
    return True


def read_tex_environment(state: StateBlock, line: int, end_line: int, _silent: bool) -> bool:
    """Read an environment of several paragraphs as `FormulasFirst` reads one of a single paragraph. The renderer drops both."""
    start = state.bMarks[line] + state.tShift[line]
    opening = TEX_ENVIRONMENT.match(state.src, start)
    end = state.src.find(f"\\end{{{opening['name']}}}", start, state.bMarks[end_line]) if opening else -1
    if end < 0:
        return False
    state.line = line + state.src.count("\n", start, end) + 1
    token = state.push("math_block", "math", 0)
    token.content = state.src[start:end]
    token.map = [line, state.line]
    return True


def rewrite_blocks(state: StateCore) -> None:
    """Rewrite each block once its last token is at the end of the new list."""
    tokens: list[Token] = []
    for token in state.tokens:
        tokens.append(token)
        if token.type == "heading_close":
            label_heading(tokens)
        elif token.type == "paragraph_close":
            rewrite_paragraph(state, tokens)
        elif token.type == "fence" and re.match(r"\s*(\w+ +)?\{[.#{]", token.info):
            tokens[-1:] = listing(token)
    state.tokens = tokens


def take_attributes(text: Token) -> dict[str, str]:
    """Remove the attributes that end a heading or a caption, and return them."""
    match = CLOSING_ATTRIBUTES.search(text.content)
    if not match or text.content[: match.start()].endswith(("]", "\\")):  # those of a span, or no attributes
        return {}
    text.content = text.content[: match.start()].rstrip()
    return attributes_of(match[0])


def label_heading(tokens: list[Token]) -> None:
    opening, text, _ = tokens[-BLOCK_TOKENS:]
    attributes = take_attributes(text)
    if UNNUMBERED in attributes or "-" in attributes:
        opening.attrs["class"] = UNNUMBERED
    if label := label_in(attributes):
        tokens.insert(-BLOCK_TOKENS, opening.copy(type="myst_target", nesting=0, content=label))


def rewrite_paragraph(state: StateCore, tokens: list[Token]) -> None:
    paragraph = tokens[-BLOCK_TOKENS:]
    opening, text, _ = paragraph
    previous = tokens[-BLOCK_TOKENS - 1] if len(tokens) > BLOCK_TOKENS else opening
    if previous.type == "table_close" and (mark := CAPTION_MARK.match(text.content)):
        text.content = text.content[mark.end() :]
        start = max(index for index, token in enumerate(tokens) if token.type == "table_open")
        tokens[start:] = captioned(tokens[start:-BLOCK_TOKENS], label_in(take_attributes(text)), text.content)
    elif previous.type == "math_block" and text.content.startswith("{#eq-") and (match := ATTRIBUTES.match(text.content)):
        previous.attrs = {"id": label_in(attributes_of(match[0]))}
        text.content = text.content[match.end() :]
    elif MACRO.match(text.content):
        tokens[-BLOCK_TOKENS:] = [text.copy(type="math_block", tag="math", level=opening.level, children=None)]
    elif text.content.startswith("!["):
        picture, *others = state.md.inline.parse(text.content, state.md, state.env, [])
        label = label_in(picture.meta.get(ATTRIBUTES_OF_PICTURE, {}))
        if picture.type == "image" and not others and (picture.content or label):
            tokens[-BLOCK_TOKENS:] = captioned(paragraph, label, picture.content)


def listing(fence: Token) -> list[Token]:
    """Return the tokens for a listing with attributes, or for ```{{python}}, which shows a cell without running it."""
    attributes = attributes_of(fence.info)
    language = re.search(r"(?:^ *|[{\s][.{])(\w+)", fence.info)
    if is_hidden(attributes):
        return [fence.copy(type="hidden_div")]
    fence.info = language[1] if language else ""
    caption = attributes.get("lst-cap") or attributes.get("filename", "")
    return captioned([fence], label_in(attributes), caption) if caption or label_in(attributes) else [fence]


def captioned(content: list[Token], label: str, caption: str) -> list[Token]:
    first = Token("", "", 0, map=content[0].map, level=content[0].level, block=True)
    return [
        first.copy(type="div_opening", info=f"#{label} .{CAPTIONED}" if label else CAPTIONED),
        *content,
        first.copy(type="paragraph_open", tag="p", nesting=1),
        first.copy(type="inline", content=caption, children=[], level=first.level + 1),
        first.copy(type="paragraph_close", tag="p", nesting=-1),
        first.copy(type="div_closing"),
    ]
