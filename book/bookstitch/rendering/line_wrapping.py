"""Wraps long lines of source and transcripts with a hanging indent.

A page is narrower than a source file, and nobody reads text that is scrolled out of sight. So in the languages that
`bookstitch_wrap` lists, each line of a block becomes a separate element that wraps. The rest of a long line is indented by
four more columns. Copied text is unchanged, because every line keeps its newline. A line of three or more columns is marked,
so that a book's style can keep the rows of a printed table whole.

Pygments closes its elements at the end of each line, or just after the newline for an emphasised line. Splitting after the
closing tags therefore leaves every element whole. The style is in `static/bookstitch.css`.

Limit: the output of a notebook's cell is not wrapped; it scrolls.
"""

from __future__ import annotations

import re
from typing import Any

from sphinx.application import Sphinx

from bookstitch.stitching.build_state import build_of

BLOCK = r'(?s)(<div class="(?:[^"]*\s)?highlight-(?:{})(?:\s[^"]*)?"[^>]*><div class="highlight"><pre>)(.*?)(</pre>)'
LINE = re.compile(r"[^\n]*\n(?:</\w+>)*|[^\n]+")
COLUMN_GAP = re.compile(r"(?<=\S) {2,}(?=\S)")
MARKUP = re.compile(r"<[^>]*>")


def on_page(app: Sphinx, _page: str, _template: str, context: dict[str, Any], _doctree: Any) -> None:
    """Wrap the blocks of a page that is about to be written."""
    languages = build_of(app.env).settings.wrap if "body" in context else ()
    if languages:
        block_pattern = re.compile(BLOCK.format("|".join(map(re.escape, languages))))
        context["body"] = block_pattern.sub(wrap_block, context["body"])


def wrap_block(match: re.Match[str]) -> str:
    start_tags, code_html, end_tag = match.groups()
    return start_tags + wrap_lines(code_html) + end_tag


def wrap_lines(html: str) -> str:
    """The lines of a highlighted block as elements.

    >>> wrap_lines("a\\n  <b>b</b>\\n")
    '<span class="bookstitch-line" style="--in:0ch">a\\n</span><span class="bookstitch-line" style="--in:2ch">  <b>b</b>\\n</span>'
    """
    return "".join(map(wrap_line, LINE.findall(html)))


def wrap_line(line: str) -> str:
    has_columns = len(COLUMN_GAP.findall(MARKUP.sub("", line))) >= 2
    mark = " data-columns" if has_columns else ""
    return f'<span class="bookstitch-line" style="--in:{indent_width(line)}ch"{mark}>{line}</span>'


def indent_width(line: str) -> int:
    """The columns before the first visible character."""
    text = MARKUP.sub("", line)
    return len(text) - len(text.lstrip(" ")) if text.strip() else 0
