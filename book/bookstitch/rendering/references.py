"""Makes links of `@fig-tides` and `[@lake2020]`, which `prose.citations` has read.

A key of the bibliography is cited through sphinxcontrib-bibtex. Any other name is looked up among the labels once the book is read.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from docutils import nodes
from markdown_it.token import Token
from markdown_it.tree import SyntaxTreeNode
from myst_parser.mdit_to_docutils.base import token_line
from sphinx import addnodes
from sphinx.transforms.post_transforms import SphinxPostTransform
from sphinx.util import logging

from bookstitch.messages import translate
from bookstitch.prose.citations import Item, items_of
from bookstitch.rendering import subfigures
from bookstitch.rendering.blocks import CALLOUTS, THEOREMS

PREFIXES = tuple(f"{prefix}-" for prefix in ("fig", "tbl", "lst", "sec", "eq", "exr", "sol", *THEOREMS, *CALLOUTS))
IS_BARE = "bookstitch_is_bare"  # on each link that `ResolveLabels` is to resolve: it shows only its number
ROLES = (("std", "numref"), ("math", "eq"), ("prf", "ref"), ("std", "ref"))  # the first that knows a label makes its link


def render_citation(renderer: Any, token: SyntaxTreeNode) -> None:
    env = renderer.links.env
    bibliography = env.domaindata.get("cite", {}).get("bibdata")
    keys = bibliography.data.entries if bibliography else {}
    items = items_of(token.content)
    has_brackets = token.content.startswith("[")
    if all(item.key in keys for item in items):
        role = "cite:yearpar" if all(item.is_bare for item in items) else "cite:p" if has_brackets else "cite:t"
        cite(renderer, token, role, items)
        return
    keeps_brackets = has_brackets and not all(item.key.lower().startswith(PREFIXES) for item in items)
    renderer.current_node += nodes.Text("[" if keeps_brackets else "")
    for position, item in enumerate(items):
        renderer.nested_render_text((", " if position else "") + item.before, token_line(token, 1) - 1, inline=True)
        if item.key in keys:
            cite(renderer, token, "cite:t", [Item(item.key)])
        else:
            is_meant = bool(keys) or item.key.lower().startswith(PREFIXES) or (has_brackets and not item.before)
            renderer.current_node += pending_link(renderer, token, item, is_meant=is_meant)
        renderer.nested_render_text(item.after, token_line(token, 1) - 1, inline=True)
    renderer.current_node += nodes.Text("]" if keeps_brackets else "")


def cite(renderer: Any, token: SyntaxTreeNode, role: str, items: list[Item]) -> None:
    def in_braces(words: str) -> str:
        words = " ".join(words.translate(dict.fromkeys(map(ord, "{}[]<>*"))).strip(", ").split())
        return f"{{{words}}}" if words else ""

    targets = ",".join(in_braces(item.before) + item.key + in_braces(item.after) for item in items)
    role_token = Token("myst_role", "", 0, map=[token_line(token, 0)] * 2, content=targets, meta={"name": role})
    renderer.render_myst_role(SyntaxTreeNode([role_token], create_root=False))


def pending_link(renderer: Any, token: SyntaxTreeNode, item: Item, *, is_meant: bool) -> nodes.Element:
    """Unless the name ``is_meant`` as a reference, it may be a word such as `@property`, and the build doesn't miss its label."""
    link = addnodes.pending_xref("", nodes.inline("", f"@{item.key}"), refdoc=renderer.links.env.docname, refwarn=is_meant)
    link.attributes |= {"refdomain": "std", "reftype": "numref", "reftarget": item.key, "refexplicit": False}
    link[IS_BARE] = item.is_bare or bool(item.before)  # `[Figure @fig-tides]` brings its own word
    renderer.add_line_and_source_path(link, token)
    return link


class ResolveLabels(SphinxPostTransform):
    """Links each `@label` to whatever has the label, by its number if it has one, and otherwise by its title."""

    default_priority = 7  # before the other resolvers

    def run(self, **_: Any) -> None:
        for pending in list(self.document.findall(addnodes.pending_xref)):
            if IS_BARE in pending:
                self.resolve(pending)
            elif pending["reftype"] == "myst" and not pending["refdomain"] and self.is_label_of_namesake(pending["reftarget"]):
                pending.attributes |= {"refdomain": "std", "reftype": "ref"}

    def is_label_of_namesake(self, name: str) -> bool:
        """Whether a label is on the page of the same name, as after `# Tides {#tides}`. MyST would warn of two targets."""
        docname, _id, _title = self.env.domaindata["std"]["labels"].get(name, ("", "", ""))
        return bool(docname) and docname == name

    def resolve(self, pending: addnodes.pending_xref) -> None:
        with logging.suppress_logging():  # each role warns of the labels that are not for it
            link = next((node for node in self.attempts(pending) if isinstance(node, nodes.reference)), None)
        if link is None and pending["refwarn"]:
            message = "%s is neither a label of the book nor a key of its bibliography"
            logging.getLogger(__name__).warning(message, pending.astext(), location=pending, type="ref", subtype="ref")
        pending.replace_self(nodes.Text(pending.astext()) if link is None else link)

    def attempts(self, pending: addnodes.pending_xref) -> Iterator[nodes.Element | None]:
        written_label = pending["reftarget"]
        label = pending["reftarget"] = written_label.lower()
        for domain, role in ROLES:
            if domain not in self.env.domaindata:
                continue
            resolve = self.env.get_domain(domain).resolve_xref
            for spelling in dict.fromkeys((label, written_label)):  # only the labels of `std` are always in lower case
                query = addnodes.pending_xref(**pending.attributes | {"refdomain": domain, "reftarget": spelling})
                link = resolve(self.env, pending["refdoc"], self.app.builder, role, spelling, query, nodes.inline("", spelling))
                if role == "numref" and link is None:
                    link = subfigures.resolve_number(self.app, self.env, query, query)
                if isinstance(link, nodes.reference) and (role == "numref" or domain == "prf"):
                    reword(link, label, is_bare=pending[IS_BARE])
                yield link


def reword(link: nodes.reference, label: str, *, is_bare: bool) -> None:
    """Take the word off "Fig. 3" for a bare reference. Sphinx calls a chapter a section."""
    number = link.astext().partition(" ")[2]
    if number and is_bare:
        link[:] = [nodes.Text(number)]
    elif label.startswith("sec-") and number.isdigit():
        link[:] = [nodes.Text(translate("Chapter {number}", number=number))]
