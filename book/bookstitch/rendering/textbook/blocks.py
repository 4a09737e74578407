"""Shows the blocks that MyST would drop: Quarto's `::: {.callout-note}` and its other divs, and unknown directives."""

from __future__ import annotations

import html
import re
from typing import Any

from docutils import nodes
from markdown_it.tree import SyntaxTreeNode
from myst_parser.mdit_to_docutils.base import token_line
from sphinx.locale import admonitionlabels
from sphinx_design.shared import create_component

from bookstitch.messages import translate
from bookstitch.prose.divs import CONDITION, attributes_of, label_in
from bookstitch.rendering.textbook import floats

# Quarto's prefixes of labels
THEOREMS = {"thm": "theorem", "lem": "lemma", "cor": "corollary", "prp": "proposition", "cnj": "conjecture"}
THEOREMS |= {"def": "definition", "exm": "example", "alg": "algorithm", "rem": "remark"}
CALLOUTS = ("nte", "tip", "wrn", "imp", "cau")
DIRECTIVE_BY_PREFIX = {"exr": "exercise", **{prefix: f"prf:{kind}" for prefix, kind in THEOREMS.items()}}
MARGIN_CLASSES = {"column-margin", "aside"}
KNOWN_CLASSES = {*MARGIN_CLASSES, "columns", "column"}


def render_div(renderer: Any, div: SyntaxTreeNode) -> None:
    """Only a page of Quarto's has numbered divs, tabs and columns. Elsewhere a label is an anchor of its page alone."""
    attributes = attributes_of(div.info)
    kind, title = callout_of(attributes)
    if kind and div.children:
        render_callout(renderer, div, kind, title)
    elif renderer.is_quarto:
        render_quartos_div(renderer, div)
    else:
        render_plain(renderer, div, floats.nodes_of(renderer, div.children))


def render_quartos_div(renderer: Any, div: SyntaxTreeNode) -> None:
    attributes = attributes_of(div.info)
    label = label_in(attributes).lower()
    directive = DIRECTIVE_BY_PREFIX.get(label.partition("-")[0], "")
    extension = "sphinx_exercise" if directive == "exercise" else "sphinx_proof" if directive else ""
    extension = "sphinx_design" if "panel-tabset" in attributes else extension
    if floats.is_float(div):
        floats.render_float(renderer, div)
    elif extension and extension not in renderer.links.env.config.extensions:
        renderer.name_unsupported(f"{div.info} without {extension} in `extensions`", div)
        render_plain(renderer, div, floats.nodes_of(renderer, div.children))
    elif directive:
        render_theorem(renderer, div, directive, label)
    elif "panel-tabset" in attributes:
        render_tabs(renderer, div)
    elif label == "refs" and renderer.is_directive("bibliography"):
        renderer.current_node += renderer.run_directive("bibliography", "", "", token_line(div, 0))
    elif "solution" in attributes or label.startswith("sol-"):
        render_callout(renderer, div, "hint", translate("Solution"))
    elif "proof" in attributes:
        render_callout(renderer, div, "proof", translate("Proof"))
    elif "remark" in attributes:
        render_callout(renderer, div, "note", translate("Remark"))
    else:
        classes = {name for name, value in attributes.items() if not value and not name.startswith("#")}
        if unknown_classes := sorted(name for name in classes - KNOWN_CLASSES if not CONDITION.match(name)):
            renderer.mention(f"shows the block .{unknown_classes[0]} without a style of its own", token_line(div, 0))
        render_plain(renderer, div, floats.body_of(renderer, div))
        renderer.current_node[-1]["classes"] += ["margin"] if classes & MARGIN_CLASSES else []


def callout_of(attributes: dict[str, str]) -> tuple[str, str]:
    """Return the kind of admonition that shows a div, and the title that it has by default. Both are empty for other divs."""
    for name in attributes:
        if name.startswith("callout"):
            kind = name.removeprefix("callout-") if name.removeprefix("callout-") in admonitionlabels else "note"
            return kind, str(admonitionlabels[kind])
    return "", ""


def take_title(div: SyntaxTreeNode) -> str:
    """Return the Markdown of a div's title, which is an attribute, or else the heading that opens it."""
    attributes = attributes_of(div.info)
    title = attributes.get("title") or attributes.get("name", "")
    blocks = [child for child in div.children if child.type not in ("myst_target", "nb_cell_markdown")]
    if title or not blocks or blocks[0].type != "heading":
        return title
    div.children.remove(blocks[0])
    return blocks[0].children[0].content


def render_callout(renderer: Any, div: SyntaxTreeNode, kind: str, default_title: str) -> None:
    attributes = attributes_of(div.info)
    title = nodes.title()
    with renderer.current_node_context(title):
        renderer.nested_render_text(take_title(div) or default_title, token_line(div, 1) - 1, inline=True)
    add_anchor(renderer, label_in(attributes), title.astext())
    callout = nodes.admonition("", title, classes=[kind])
    with renderer.current_node_context(callout, append=True):
        renderer.render_children(div)
    if attributes.get("collapse") == "true":
        fold(callout, kind)


def render_theorem(renderer: Any, div: SyntaxTreeNode, directive: str, label: str) -> None:
    """The directive gets no text, since the body may hold cells. It ends in the node for its content."""
    theorems = renderer.run_directive(directive, take_title(div), f":label: {label}", token_line(div, 0))
    renderer.current_node += theorems
    body = nodes.container(is_div=True)  # directly in the directive's section, a heading would begin a section of the page
    (theorems[0][-1] if theorems else renderer.current_node).append(body)  # sphinx-exercise refuses a label that is taken
    with renderer.current_node_context(body):
        renderer.render_children(div)


def render_tabs(renderer: Any, div: SyntaxTreeNode) -> None:
    """Each heading of the first one's level begins a tab."""
    tabs = create_component("tab-set", classes=["sd-tab-set"])
    tab_level = next((child.tag for child in div.children if child.type == "heading"), None)
    content = renderer.current_node
    for child in div.children:
        if child.type == "heading" and child.tag == tab_level:
            name = nodes.rubric(classes=["sd-tab-label"])
            with renderer.current_node_context(name):
                renderer.render_children(child)
            content = create_component("tab-content", classes=["sd-tab-content"])
            tabs += create_component("tab-item", classes=["sd-tab-item"], children=[name, content], selected=False)
        else:
            content += floats.nodes_of(renderer, [child])
    if tabs.children:
        renderer.current_node += tabs


def render_plain(renderer: Any, div: SyntaxTreeNode, body: list[nodes.Node]) -> None:
    attributes = attributes_of(div.info)
    add_anchor(renderer, label_in(attributes), "")
    render_title(renderer, attributes.get("title", ""), token_line(div, 0))
    renderer.current_node += nodes.container("", *body, is_div=True)


def add_anchor(renderer: Any, label: str, title: str) -> None:
    """Let `@tip-rest` show the title of its callout. Sphinx itself knows the titles only of sections and figures."""
    if not label:
        return
    anchor = nodes.raw("", f'<span id="{html.escape(label)}"></span>', format="html")
    renderer.current_node += anchor
    if renderer.is_quarto and label.partition("-")[0] in (*CALLOUTS, "sol"):
        renderer.document.ids[label] = anchor  # or else `{numref}` would fail on it
        env = renderer.links.env
        env.get_domain("std").note_hyperlink_target(label.lower(), env.docname, label, title)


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
