"""Reads what Pandoc adds to Markdown within a line, on a page of Quarto's: attributes, spans, notes, `H~2~O`, dashes and raw TeX.

Attributes and shortcodes that no rule takes stay text, after a token `unsupported`, which the build reports.
"""

from __future__ import annotations

import html
import re

from markdown_it import MarkdownIt
from markdown_it.rules_core import StateCore
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token

from bookstitch.prose.divs import attributes_of, is_hidden, label_in

# mdit-py-plugins reads Djot's attributes, in which the `%` of `width=50%` begins a comment.
ATTRIBUTES = re.compile(r"""\{\s*(?:[.#][^\W\d]|[\w-]+=|=\w)(?:"[^"]*"|[^{}"])*\}""")
SHORTCODE = re.compile(r"\{\{<.*?>\}\}", re.DOTALL)
SCRIPT = re.compile(r"(?P<mark>[~^])(?P<text>(?:\\ |[^\s~^\[\]])+)(?P=mark)")
RAW_TEX = re.compile(r"\\[a-zA-Z]+(?:\{(?:[^{}]|\{[^{}]*\})*\})+|^\\(?:newpage|pagebreak|clearpage|noindent)\b", re.MULTILINE)
ATTRIBUTES_OF_PICTURE = "bookstitch_attributes"  # in the meta of its token
DASHES = {"---": "\N{EM DASH}", "--": "\N{EN DASH}"}
TAG_BY_CLASS = {"underline": "u", "mark": "mark"}
NOTE_COUNT = "bookstitch_notes"  # in a parser's environment


def pandoc_inlines_plugin(parser: MarkdownIt) -> None:
    parser.inline.ruler.before("link", "pandoc_span", read_span)
    parser.inline.ruler.before("escape", "raw_tex", read_raw_tex)
    for rule in (read_note, read_script, read_dash, read_braces):
        parser.inline.ruler.push(rule.__name__, rule)
    parser.core.ruler.push("move_notes", move_notes)  # after the hidden divs have gone, with their notes


def read_between(state: StateInline, start: int, end: int) -> None:
    """Add the tokens for a part of the text."""
    outer_end = state.posMax
    state.pos = start
    state.posMax = end
    state.md.inline.tokenize(state)
    state.posMax = outer_end


def read_as_element(state: StateInline, start: int, end: int, tag: str, attributes: dict[str, str]) -> None:
    values = "".join(f' {name}="{html.escape(value)}"' for name, value in attributes.items() if value)
    state.push("html_inline", "", 0).content = f"<{tag}{values}>"
    read_between(state, start, end)
    state.push("html_inline", "", 0).content = f"</{tag}>"


def read_span(state: StateInline, silent: bool) -> bool:
    """`[text]{.underline}`"""
    if silent or state.src[state.pos] != "[":  # see `citations.read_citation`
        return False
    end = state.md.helpers.parseLinkLabel(state, state.pos)
    match = ATTRIBUTES.match(state.src, end + 1, state.posMax)
    if end < 0 or not match:
        return False
    attributes = attributes_of(match[0])
    if not is_hidden(attributes):
        classes = [name for name, value in attributes.items() if not value and not name.startswith("#")]
        tag = next((TAG_BY_CLASS[name] for name in classes if name in TAG_BY_CLASS), "span")
        html_attributes = {"id": label_in(attributes), "class": " ".join(classes), "style": attributes.get("style", "")}
        read_as_element(state, state.pos + 1, end, tag, html_attributes)
    state.pos = match.end()
    return True


def read_script(state: StateInline, silent: bool) -> bool:
    """`H~2~O` and `2^10^`"""
    match = SCRIPT.match(state.src, state.pos, state.posMax)
    if not match or silent:
        return False
    read_as_element(state, *match.span("text"), "sub" if match["mark"] == "~" else "sup", {})
    state.pos = match.end()
    return True


def read_dash(state: StateInline, silent: bool) -> bool:
    dashes = next((dashes for dashes in DASHES if state.src.startswith(dashes, state.pos, state.posMax)), "")
    if dashes and not silent:
        state.pending += DASHES[dashes]
    state.pos += len(dashes)
    return bool(dashes)


def read_raw_tex(state: StateInline, silent: bool) -> bool:
    r"""`\index{tides}` is for LaTeX alone, as in Quarto."""
    match = RAW_TEX.match(state.src, state.pos, state.posMax)
    if not match:
        return False
    if not silent:
        state.push("raw_inline", "latex", 0).content = match[0]
    state.pos = match.end()
    return True


def read_braces(state: StateInline, silent: bool) -> bool:
    """Give attributes to the formula, the picture, the link or the code before them."""
    match = ATTRIBUTES.match(state.src, state.pos, state.posMax) or SHORTCODE.match(state.src, state.pos, state.posMax)
    if not match or silent:
        return False
    attributes = attributes_of(match[0]) if match.re is ATTRIBUTES else {}
    written_tokens = (token for token in reversed(state.tokens) if token.type != "softbreak")
    owner = next(written_tokens, None) if attributes and not state.pending.strip() else None
    if owner and owner.type in ("math_block", "math_inline_double") and label_in(attributes):
        owner.type = "math_block"
        owner.attrs = {"id": label_in(attributes)}
    elif owner and owner.type == "image":
        owner.meta[ATTRIBUTES_OF_PICTURE] = attributes
        owner.attrs |= {name: attributes[name] for name in ("width", "height") if name in attributes}
        if "fig-alt" in attributes:
            owner.children = [Token("text", "", 0, content=attributes["fig-alt"])]
    elif owner and owner.type == "code_inline" and match[0].startswith("{="):
        owner.type = "raw_inline"
        owner.tag = match[0][2:-1]
    elif not (owner and owner.type in ("link_close", "code_inline")):  # theirs change only the looks
        state.push("unsupported", "", 0).info = " ".join(match[0].split())
        state.pending += match[0]
    state.pos = match.end()
    return True


def read_note(state: StateInline, silent: bool) -> bool:
    """`^[A footnote in its place.]`"""
    if silent or not state.src.startswith("^[", state.pos):
        return False
    end = state.md.helpers.parseLinkLabel(state, state.pos + 1)
    if end < 0:
        return False
    state.push("note_open", "", 1)
    read_between(state, state.pos + 2, end)
    state.push("note_close", "", -1)
    state.pos = end + 1
    return True


def move_notes(state: StateCore) -> None:
    """Make each note a reference to a footnote of MyST, which is defined at the end."""
    for block in [token for token in state.tokens if token.children]:
        texts: list[list[Token]] = [[]]  # the block's own, and that of each note that is open
        for token in block.children or ():
            if token.type == "note_open":
                texts.append([])
            elif token.type == "note_close":
                state.env[NOTE_COUNT] = state.env.get(NOTE_COUNT, 0) + 1
                label = f"inline-note-{state.env[NOTE_COUNT]}"
                state.tokens += footnote(label, block.copy(children=texts.pop(), level=2))
                texts[-1].append(Token("footnote_ref", "", 0, meta={"label": label}))
            else:
                texts[-1].append(token)
        block.children = texts[0]


def footnote(label: str, text: Token) -> list[Token]:
    return [
        Token("footnote_reference_open", "", 1, map=text.map, meta={"label": label}),
        Token("paragraph_open", "p", 1, map=text.map, level=1),
        text,
        Token("paragraph_close", "p", -1, level=1),
        Token("footnote_reference_close", "", -1),
    ]
