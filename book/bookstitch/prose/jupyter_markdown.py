"""Reads the Markdown and HTML that Jupyter forgives and MyST does not."""

from __future__ import annotations

import html
import re
from itertools import chain

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.token import Token

from bookstitch.raw_html import balance_tags

ENCLOSED_BY = "bookstitch_enclosed_by"  # in a token's meta: the token that opened the HTML element around it
SEPARATOR = "\0"  # markdown-it leaves none in a text
ENDS_INNER_DIVS = re.compile("h[1-6]|li|td|th|blockquote")  # the elements at whose end a browser closes an open `div`
END_OF_BLOCK = re.compile(r"</(div|details|center|table|blockquote|section|ul|ol)>")
TIGHT_HEADING = re.compile(r"^(```|~~~)(?s:.*?)^\1|^(?P<marks>#{1,6})(?:(?P<space>[^\S \t\r\n])|(?=[^#\s!]))", re.MULTILINE)
LONE_PICTURE = re.compile(r"<img\b[^>]*> *\n(?=[^<\s])")
FORMULA_IN_HTML = re.compile(
    r"<(script|style|pre|code)\b.*?</\1>|<!--.*?-->|<[a-z/][^>]*>|(?P<dollar>\\\\?\$)"
    r"|(?P<environment>\\begin\{(?P<name>[a-z]+\*?)\}(?:(?!</).)*?\\end\{(?P=name)\})"
    r"|\$\$(?P<display>(?:(?!</)[^$])+)\$\$|\$(?P<inline>(?:(?!</|<\w[^<>$]*>)[^$])+)\$(?!\d)",
    re.DOTALL | re.IGNORECASE,
)
STYLE = re.compile(r"(<style\b[^>]*>)(.*?)(</style>|\Z)", re.DOTALL | re.IGNORECASE)
INVISIBLE = re.compile(r"<script\b.*?</script>|<(link|meta)\b[^>]*>|<!--.*?-->", re.DOTALL | re.IGNORECASE)


def space_headings(source: str, nbformat_minor: int | None) -> str:
    """Put a plain space after the `#` of a heading. Jupyter also accepts a no-break space, and in format 4.0 it accepted none."""

    def add_space(match: re.Match[str]) -> str:
        is_heading = match["marks"] and (match["space"] or nbformat_minor == 0)
        return f"{match['marks']} " if is_heading else match[0]

    return TIGHT_HEADING.sub(add_space, source)


def lone_pictures_plugin(parser: MarkdownIt) -> None:
    """End a block of HTML after a line that is only an `<img>`. The classic Notebook read the next line as Markdown."""

    def read_picture(state: StateBlock, line: int, _end_line: int, _silent: bool) -> bool:
        match = LONE_PICTURE.match(state.src, state.bMarks[line])
        if not match or state.level:
            return False
        state.line = line + match[0].count("\n")
        token = state.push("html_block", "", 0)
        token.content = match[0]
        token.map = [line, state.line]
        return True

    parser.block.ruler.before("html_block", "lone_picture", read_picture)


def mark_formulas(text: str) -> str:
    """Return HTML in which MathJax finds the formulas."""

    def mark_formula(match: re.Match[str]) -> str:
        if match["inline"]:
            formula = rf"\({match['inline']}\)"
        elif displayed_tex := match["display"] or match["environment"]:
            formula = rf"\[{displayed_tex}\]"
        else:
            return "$" if match["dollar"] else match[0]
        return f'<span class="math">{html.escape(html.unescape(formula))}</span>'

    return FORMULA_IN_HTML.sub(mark_formula, text)


def confine_theme(output_html: str) -> str:
    """Limit an HTML output that is only a style sheet to outputs and demos. It was written for Jupyter's own page."""
    visible_html = INVISIBLE.sub("", STYLE.sub("", output_html))
    has_content = re.search(r"<[a-zA-Z]", visible_html)
    return output_html if has_content else STYLE.sub(r"\1@scope (.cell_output, .bookstitch) {\2}\3", output_html)


def contain_html(tokens: list[Token]) -> list[Token]:
    """Return tokens in which each cell closes the HTML elements that it opens, and no others.

    An element may still enclose whole cells, if a later cell begins with its end tag, as in a `<details>` around a solution.
    """
    cells: list[list[Token]] = [[]]
    for token in with_inner_divs_closed(tokens):
        cells[-1].append(token)
        if token.type == "nb_cell_markdown_close":
            cells.append([])
    groups: list[list[Token]] = []  # of one cell, or of the cells that an element encloses
    for cell in cells:
        first_block = next((token for token in cell if not token.type.startswith("nb_")), None)
        end_tag = first_block and END_OF_BLOCK.match(first_block.content)
        openers = [index for index, group in enumerate(groups) if end_tag and end_tag[0] in balanced_contents(html_in(group))[-1]]
        first_index = openers[-1] if openers else len(groups)
        groups[first_index:] = [list(chain(*groups[first_index:], cell))]
    return [token for group in groups for token in contain_cell(group)]


def with_inner_divs_closed(tokens: list[Token]) -> list[Token]:
    """Close a `div` where a browser would, as at the end of a heading. A later end tag would close a `div` of the theme."""
    new_tokens: list[Token] = []
    start_indexes: list[int] = []  # of the elements that are open
    for token in tokens:
        if token.nesting == 1 and ENDS_INNER_DIVS.fullmatch(token.tag):
            start_indexes.append(len(new_tokens))
        elif token.nesting == -1 and ENDS_INNER_DIVS.fullmatch(token.tag):
            end_tags = balanced_contents(html_in(new_tokens[start_indexes.pop() :]))[-1]
            inline_tokens = new_tokens[-1].children
            if "</div>" in end_tags and inline_tokens:
                inline_tokens.append(Token("html_inline", "", 0, content=end_tags))
            elif "</div>" in end_tags:
                new_tokens.append(Token("html_block", "", 0, content=end_tags, map=[0, 1], level=token.level + 1))
        new_tokens.append(token)
    return new_tokens


def html_in(tokens: list[Token]) -> list[Token]:
    all_tokens = (candidate for token in tokens for candidate in (token, *(token.children or ())))
    return [token for token in all_tokens if token.type in ("html_block", "html_inline")]


def contain_cell(tokens: list[Token]) -> list[Token]:
    html_tokens: list[Token] = []
    enclosing_token = None
    for token in tokens:
        if enclosing_token:
            token.meta[ENCLOSED_BY] = enclosing_token
        new_html_tokens = html_in([token])
        html_tokens += new_html_tokens
        closes_all_blocks = new_html_tokens and not END_OF_BLOCK.search(balanced_contents(html_tokens)[-1])
        if closes_all_blocks:
            enclosing_token = None
        elif token.type == "html_block" and not token.level:
            enclosing_token = enclosing_token or token
    *contents, missing_end_tags = balanced_contents(html_tokens)
    for html_token, content in zip(html_tokens, contents, strict=True):
        html_token.content = content
    if not missing_end_tags:
        return tokens
    return [*tokens, Token("html_block", "", 0, content=missing_end_tags, map=[0, 1])]


def balanced_contents(html_tokens: list[Token]) -> list[str]:
    """Return each piece of HTML without its stray end tags, and then the end tags that are missing."""
    texts = [FORMULA_IN_HTML.sub(escape_formula, html_token.content) for html_token in html_tokens]
    balanced_texts = balance_tags("".join(text + SEPARATOR for text in texts)).split(SEPARATOR)
    if len(balanced_texts) > len(texts):
        return balanced_texts
    return [*map(balance_tags, texts), ""]  # a tag that never ends has swallowed a separator


def escape_formula(match: re.Match[str]) -> str:
    """Keep the `<b` of `$a<b$` from opening a tag."""
    return match[0].replace("<", "&lt;") if match["display"] or match["inline"] or match["environment"] else match[0]
