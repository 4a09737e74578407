"""Reads the references of Quarto and Jupyter Book 2: `@fig-tides`, `@lake2020` and `[see @lake2020, p. 3]`.

Only the whole book can tell a label from a key of the bibliography, or from a word such as `@property`.
So `rendering.textbook.references` decides that.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from markdown_it import MarkdownIt
from markdown_it.rules_inline import StateInline

KEY = r"(?<![\w\\])@(?P<key>\w(?:[-:./+&]?\w)*)"
NO_LINK = r"(?![(\[{])"  # after a bracket that ends neither a link's text nor a span
IN_SENTENCE = re.compile(rf"{KEY}(?: \[(?P<after>[^\[\]@^`]+)\]{NO_LINK})?")
IN_BRACKETS = re.compile(rf"\[(?P<items>[^\[\]`]*)\]{NO_LINK}")
ITEM = re.compile(rf"\s*(?P<before>.*?)(?P<minus>-?){KEY}(?P<after>.*)", re.DOTALL)
BETWEEN_ITEMS = re.compile(r";|,(?=\s*-?@)")


class Item(NamedTuple):
    key: str
    before: str = ""  # such as "see "
    after: str = ""  # such as ", p. 3"
    is_bare: bool = False  # `-@key`: only the year or the number is shown


def citations_plugin(parser: MarkdownIt) -> None:
    parser.inline.ruler.after("link", "citation", read_citation)


def read_citation(state: StateInline, silent: bool) -> bool:
    """The token keeps the text as it was written, for `items_of`."""
    match = IN_SENTENCE.match(state.src, state.pos, state.posMax) or IN_BRACKETS.match(state.src, state.pos, state.posMax)
    # markdown-it reads silently only to find the end of a link's text, and would take these brackets for a link within it.
    if not match or silent or state.linkLevel or not items_of(match[0]):
        return False
    state.push("citation", "", 0).content = match[0]
    state.pos = match.end()
    return True


def items_of(citation: str) -> list[Item]:
    """Return what a citation names, or nothing if its brackets hold any other text.

    >>> items_of("[see @lake, p. 3; -@sea]")
    [Item(key='lake', before='see ', after=', p. 3', is_bare=False), Item(key='sea', before='', after='', is_bare=True)]
    """
    if match := IN_SENTENCE.fullmatch(citation):
        return [Item(match["key"], after=f" [{match['after']}]" if match["after"] else "")]
    matches = [ITEM.fullmatch(text) for text in BETWEEN_ITEMS.split(citation[1:-1])]
    items = [Item(match["key"], match["before"], match["after"], bool(match["minus"])) for match in matches if match]
    return items if len(items) == len(matches) else []
