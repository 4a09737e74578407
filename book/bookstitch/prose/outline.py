"""Chooses the title of a notebook or a text, and ranks a page's other headings below it. Jupyter and GitHub allow any headings.

Pages, the boxes of demos and the menu all ask `choose_title`. These functions change the tokens of markdown-it in place.
"""

from __future__ import annotations

import html
import re
from itertools import takewhile

from markdown_it.token import Token

from bookstitch import names
from bookstitch.prose.jupyter_markdown import ENCLOSED_BY

IS_ASIDE = "bookstitch_aside"  # in the meta of a heading that begins no section
HTML_HEADING = re.compile(r"<h(?P<level>[1-3])\b(?P<attributes>[^>]*)>(?P<content>.*?)</h\1\s*>", re.IGNORECASE | re.DOTALL)
LINE_BREAK = re.compile(r"</?br\b[^>]*>", re.IGNORECASE)
COUNTER_CHARS = 40  # more than any `Exercise 2.1` has
WORD = re.compile(r"[^\W\d_]+")
FRONT_PAGES = ("readme", "index")  # names that say nothing about their pages
METADATA_TOKENS = ("nb_initialise", "front_matter", "field_list_open", "field_list_close")  # Sphinx reads them only at the top
UNSEEN_TOKENS = ("myst_target", "myst_line_comment", "myst_block_break", "nb_cell_markdown_open", "nb_cell_markdown_close")
HEADING_TOKENS = 3  # its opening, its text and its closing
SMALL_PRINT = 5  # from this level on, authors use a heading for a licence or a date
LEVEL_MAX = 6


def arrange(tokens: list[Token], file_stem: str, default_title: str) -> None:
    """Begin a page with its title, and rank the other headings below that without a gap."""
    title_index = choose_title(tokens, file_stem)
    if title_index is None:
        title_tokens = heading_tokens(default_title)
    else:
        for token in tokens[:title_index]:
            token.meta[IS_ASIDE] = True
        heading = take_heading(tokens, title_index)
        title_tokens = take_labels_before(tokens, title_index) + heading
    rank_sections(tokens)
    top = next((index for index, token in enumerate(tokens) if not must_precede_title(token)), len(tokens))
    tokens[top:top] = title_tokens


def must_precede_title(token: Token) -> bool:
    """Whether a token at the top of a page is metadata, or defines a role that the title may use."""
    return bool(token.level) or token.type in (*METADATA_TOKENS, "nb_cell_markdown_open") or token.info.startswith("{role}")


def take_title(tokens: list[Token], file_stem: str) -> list[Token]:
    """Remove the title from the tokens, and return its content. The list is empty if there is no title."""
    title_index = choose_title(tokens, file_stem)
    return [] if title_index is None else take_heading(tokens, title_index)[1:-1]


def rank_sections(tokens: list[Token]) -> None:
    open_levels: list[int] = []  # of the enclosing sections, as the author wrote them
    for index, token in enumerate(tokens):
        if token.type != "heading_open" or token.level or IS_ASIDE in token.meta:
            continue
        if ENCLOSED_BY in token.meta or not text_at(tokens, index):
            token.meta[IS_ASIDE] = True
        else:
            level = level_of(token)
            open_levels = [open_level for open_level in open_levels if open_level < level]
            open_levels.append(level)
            token.tag = f"h{min(len(open_levels) + 1, LEVEL_MAX)}"


def choose_title(tokens: list[Token], file_stem: str) -> int | None:
    """Return the position of the heading that is the title, or None if all headings are those of sections.

    The candidate is the first `#`, or the first heading if the lesson has begun before any `#`. It is the title if it repeats the
    file's name. Otherwise it must not begin a series, and unless it is a `#`, it must outrank the later headings.
    """
    indexes = heading_indexes(tokens)
    if not indexes:
        return None
    first_h1 = next((index for index in indexes if level_of(tokens[index]) == 1), indexes[0])
    candidate = indexes[0] if has_code(tokens[indexes[0] : first_h1]) else first_h1
    level = level_of(tokens[candidate])
    text = text_at(tokens, candidate)
    if set(WORD.findall(file_stem.casefold())) <= set(WORD.findall(text.casefold())):  # any heading says more than `04`
        return candidate
    rivals = [text_at(tokens, index) for index in indexes if index > candidate and level_of(tokens[index]) <= level]
    if begins_series(text, rivals):
        return None
    opens_text = not has_prose(tokens[:candidate])
    is_front_page = file_stem.lower() in FRONT_PAGES
    if level == 1:
        is_title = is_front_page or not rivals or not opens_in_bold(tokens[:candidate])
    elif rivals:
        is_title = opens_text and is_front_page
    else:
        is_title = opens_text or (len(indexes) > 1 and not has_code(tokens[:candidate]))
    return candidate if is_title or repeats_number(text, file_stem) else None


def heading_indexes(tokens: list[Token]) -> list[int]:
    return [index for index, token in enumerate(tokens) if 0 < level_of(token) < SMALL_PRINT and text_at(tokens, index)]


def begins_series(heading: str, later_headings: list[str]) -> bool:
    """Whether a later heading goes on counting, as `2.2 Columns` does after `2.1 Rows`, and `Part two` after `Part one`."""
    counter = counter_of(heading)
    later_counters = [later for later in map(counter_of, later_headings) if later and later[:-1] == counter[:-1]]
    return bool(counter and later_counters) and later_counters[0][-1].number == counter[-1].number + 1


def counter_of(heading: str) -> list[names.Token]:
    """Return the numbers that begin a heading, with the one word that may come before them."""
    tokens = names.tokens(heading[:COUNTER_CHARS])
    counter = [*tokens[:1], *takewhile(lambda token: token.kind != names.WORD, tokens[1:])]
    return counter if counter and counter[-1].kind != names.WORD else []


def repeats_number(heading: str, file_stem: str) -> bool:
    """Whether a heading has the number of a file's name, as `Lecture 8` has for `lec08`."""
    counter = counter_of(heading)
    return bool(counter) and counter[-1].number in map(int, re.findall(r"\d+", file_stem))


def opens_in_bold(tokens: list[Token]) -> bool:
    """Whether the first paragraph is one bold line. An author who writes the title so uses `#` for sections."""
    first_text = next((token.content for token in tokens if token.type == "inline"), "")
    return bool(re.fullmatch(r"\*\*[^*\n]+[^*:.!]\*\*", first_text))


def has_prose(tokens: list[Token]) -> bool:
    """Whether there is a paragraph of text. A badge does not count, nor does a line of HTML."""
    paragraphs = [index for index, token in enumerate(tokens) if token.type == "paragraph_open"]
    return any(text_at(tokens, index) and not tokens[index + 1].content.startswith(("<", "[![")) for index in paragraphs)


def has_code(tokens: list[Token]) -> bool:
    return any(token.type == "nb_cell_code" for token in tokens)


def level_of(token: Token) -> int:
    """Return the level of a heading in Markdown or HTML, or 0 for any other token and for a heading in a list or a quotation."""
    if token.level:
        return 0
    if token.type == "heading_open":
        return int(token.tag[1])
    match = html_heading(token)
    return int(match["level"]) if match else 0


def html_heading(token: Token) -> re.Match[str] | None:
    if token.type != "html_block" or token.content.lstrip().startswith("<!--"):
        return None
    return min(HTML_HEADING.finditer(token.content), key=lambda match: match["level"], default=None)


def text_at(tokens: list[Token], index: int) -> str:
    """Return the text of the heading or paragraph that begins at a position, without its pictures and tags."""
    match = html_heading(tokens[index])
    if match:
        text_without_tags = re.sub(r"<[^>]*>", " ", match["content"])
        return " ".join(html.unescape(text_without_tags).split())
    inline_tokens = on_one_line(tokens[index + 1].children or [])
    text = "".join(token.content for token in inline_tokens if token.type not in ("image", "html_inline"))
    return " ".join(text.split())


def on_one_line(inline_tokens: list[Token]) -> list[Token]:
    def is_break(token: Token) -> bool:
        return token.type.endswith("break") or (token.type == "html_inline" and bool(LINE_BREAK.match(token.content)))

    return [Token("text", "", 0, content=" ") if is_break(token) else token for token in inline_tokens]


def take_heading(tokens: list[Token], index: int) -> list[Token]:
    """Remove a heading in Markdown or HTML, and return the tokens of a title that also suits a menu."""
    token = tokens[index]
    if match := html_heading(token):
        title_tokens = heading_tokens(text_at(tokens, index))
        pictures_and_anchors = "".join(re.findall(r"<[^>]*>", match["content"]))
        token.content = token.content.replace(match[0], f"<div{match['attributes']}>{pictures_and_anchors}</div>", 1)
        return title_tokens
    opening, content, closing = tokens[index : index + HEADING_TOKENS]
    del tokens[index : index + HEADING_TOKENS]
    opening.tag = "h1"
    content.children = [child for child in on_one_line(content.children or []) if child.tag != "strong"]
    return [opening, content, closing]


def take_labels_before(tokens: list[Token], index: int) -> list[Token]:
    """Remove and return the labels, such as `(waves)=`, that name whatever is at a position."""
    labels: list[Token] = []
    for position in reversed(range(index)):
        if tokens[position].type not in UNSEEN_TOKENS:
            break
        if tokens[position].type == "myst_target":
            labels.insert(0, tokens.pop(position))
    return labels


def heading_tokens(text: str) -> list[Token]:
    content = Token("inline", "", 0, map=[0, 1], content=text, children=[Token("text", "", 0, content=text)])
    return [Token("heading_open", "h1", 1, map=[0, 1]), content, Token("heading_close", "h1", -1)]
