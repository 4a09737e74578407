"""Shows the blocks that MyST would drop: Quarto's `::: {.callout-note}` and its other divs, and unknown directives."""

from __future__ import annotations

import html
import re
from typing import Any

from docutils import nodes
from markdown_it.tree import SyntaxTreeNode
from myst_parser.mdit_to_docutils.base import token_line
from sphinx.locale import admonitionlabels

from bookstitch.prose.divs import attributes_of, is_hidden

MACROS = re.compile(r"\s*\$\$?\s*\\(?:(?:re)?newcommand|def|DeclareMathOperator)[^$]*\$\$?\s*")  # they show nothing
OPENING_HEADING = re.compile(r"\s*#{1,6} +(?P<text>.*)")


def render_div(renderer: Any, token: SyntaxTreeNode) -> None:
    """A callout is an admonition, and any other div shows its title and its body."""
    attributes = attributes_of(token.info)
    line = token_line(token, 0)
    if is_hidden(attributes) and not MACROS.fullmatch(token.content):
        renderer.mention(f"left out the block {token.info}, as Quarto does; the download still has it", line)
        return
    for anchor in (name[1:] for name in attributes if name.startswith("#")):
        renderer.current_node += nodes.raw("", f'<span id="{html.escape(anchor)}"></span>', format="html")
    title = attributes.get("title", "")
    body = token.content
    kinds = [name.removeprefix("callout-") for name in attributes if name.startswith("callout")]
    if not kinds or not body.strip():
        render_title(renderer, title, line)
        render_body(renderer, nodes.container(is_div=True), body, line)
        return
    if not title and (heading := OPENING_HEADING.match(body)):
        title = heading["text"]
        body = "\n" * heading[0].count("\n") + body[heading.end() :]
    kind = kinds[0] if kinds[0] in admonitionlabels else "note"
    title_node = nodes.title()
    with renderer.current_node_context(title_node):
        renderer.nested_render_text(title or str(admonitionlabels[kind]), line - 1, inline=True)
    callout = nodes.admonition("", title_node, classes=[kind])
    render_body(renderer, callout, body, line)
    if attributes.get("collapse") == "true":
        fold(callout, kind)


def fold(callout: nodes.Element, kind: str) -> None:
    title, *body = callout.children
    callout.parent.replace(
        callout,
        [
            nodes.raw("", f'<details class="admonition {kind}"><summary class="admonition-title">', format="html"),
            nodes.inline("", "", *title.children),
            nodes.raw("", "</summary>", format="html"),
            *body,
            nodes.raw("", "</details>", format="html"),
        ],
    )


def render_unknown_directive(renderer: Any, token: SyntaxTreeNode, title: str) -> None:
    """As in Jupyter, the body is code between backticks, and prose between colons."""
    if re.search("^:hidden:", token.content, re.MULTILINE):  # such as a solution whose extension is missing
        return
    line = token_line(token, 0)
    render_title(renderer, title, line)
    if token.type == "colon_fence":
        render_body(renderer, nodes.container(is_div=True), token.content, line)
    elif token.content.strip():
        renderer.current_node += renderer.create_highlighted_code_block(token.content, "none")


def render_title(renderer: Any, title: str, line: int) -> None:
    if title:
        with renderer.current_node_context(nodes.rubric(), append=True):
            renderer.nested_render_text(title, line - 1, inline=True)


def render_body(renderer: Any, block: nodes.Element, body: str, line: int) -> None:
    with renderer.current_node_context(block, append=True):
        renderer.nested_render_text("\n" + body, line - 1)  # on the first line, a rule would begin front matter
