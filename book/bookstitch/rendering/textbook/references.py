"""Makes links of `@fig-tides` and `[@lake2020]`, which `prose.citations` has read, and of `{numref}`.

A key of the bibliography is cited through sphinxcontrib-bibtex. Any other name is looked up among the labels once the book is read.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from typing import Any

from docutils import nodes
from markdown_it.token import Token
from markdown_it.tree import SyntaxTreeNode
from myst_parser.mdit_to_docutils.base import token_line
from sphinx import addnodes
from sphinx.errors import NoUri
from sphinx.transforms.post_transforms import SphinxPostTransform
from sphinx.util import logging
from sphinx.util.nodes import make_refnode

from bookstitch.prose.citations import Item, items_of
from bookstitch.rendering.textbook.blocks import CALLOUTS, THEOREMS
from bookstitch.rendering.textbook.targets import target_of

PREFIXES = tuple(f"{prefix}-" for prefix in ("fig", "tbl", "lst", "sec", "eq", "exr", "sol", *THEOREMS, *CALLOUTS))
IS_BARE = "bookstitch_is_bare"  # on each link that `ResolveLabels` is to resolve: it shows only its number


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
    label = item.key.lower() if renderer.is_quarto else item.key  # `@Fig-tides` begins a sentence
    link.attributes |= {"refdomain": "std", "reftype": "numref", "reftarget": label, "refexplicit": False}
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
        if target := target_of(self.env, pending["reftarget"]):
            text = nodes.inline("", (pending[IS_BARE] and target.number) or target.name)
            pending.replace_self(make_refnode(self.app.builder, pending["refdoc"], target.docname, target.node_id, text))
            return
        if pending["refwarn"]:
            message = "%s is neither a label of the book nor a key of its bibliography"
            logging.getLogger(__name__).warning(message, pending.astext(), location=pending, type="ref", subtype="ref")
        pending.replace_self(nodes.Text(pending.astext()))


class CachingEnvironment:
    """Sphinx's environment, for a caller that only reads pages. It loads each of them once."""

    def __init__(self, env: Any) -> None:
        self.env = env
        self.get_doctree = cache(env.get_doctree)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.env, name)


class ResolveNumbers(SphinxPostTransform):
    """Resolves all of a page's `{numref}`s together. Sphinx would load the target's whole page anew for each of them."""

    default_priority = 9  # just before Sphinx's own resolver, which gets the references that fail here

    def run(self, **_: Any) -> None:
        env: Any = CachingEnvironment(self.env)
        resolve = self.env.get_domain("std").resolve_xref
        for pending in list(self.document.findall(addnodes.pending_xref)):
            if (pending.get("refdomain"), pending["reftype"]) != ("std", "numref"):
                continue
            docname = pending.get("refdoc") or self.env.docname
            text: Any = pending[0].deepcopy()
            with suppress(NoUri):  # in LaTeX, the target may be in another document
                if link := resolve(env, docname, self.app.builder, "numref", pending["reftarget"], pending, text):
                    pending.replace_self(link)
