"""Gives a book with a `myst.yml` the references, embeds and folds of Jupyter Book 2. `myst_spellings` has read its pages.

There, every kind of link leads to every kind of label, whereas each of Sphinx's roles knows only some.
"""

from __future__ import annotations

import re
from itertools import count
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.domains.std import make_glossary_term
from sphinx.transforms import SphinxTransform
from sphinx.transforms.post_transforms import SphinxPostTransform
from sphinx.util import logging
from sphinx.util.docutils import SphinxDirective, SphinxRole
from sphinx.util.nodes import make_refnode

from bookstitch.markup import tag
from bookstitch.rendering.textbook import blocks, references
from bookstitch.rendering.textbook.numbering import caption_of, number_as_equation
from bookstitch.rendering.textbook.subfigures import Panel, arrange
from bookstitch.rendering.textbook.targets import Target, target_of
from bookstitch.sphinx_engine.myst_spellings import GLOSSARY, myst_plugin
from bookstitch.stitching.build_state import build_of

log = logging.getLogger(__name__)
TEX_LABEL = re.compile(r"\\label\{([^{}]+)\}")
PLACEHOLDER = re.compile(r"%s|\{number\}")
ROLES = {("std", "ref"), ("std", "numref"), ("math", "eq"), ("prf", "ref")}


def setup(app: Sphinx) -> None:
    app.add_directive("embed", Embed)
    app.add_directive("embedded-figure", EmbeddedFigure)
    app.add_directive("iframe", Frame)
    app.add_role("embed", EmbedRole())
    app.add_transform(NoteLabels)
    app.add_post_transform(FillEmbeds)
    app.add_post_transform(ResolveAnyLabel)
    app.connect("builder-inited", use_spellings, priority=900)  # after the build has begun
    app.connect("doctree-resolved", fold_dropdowns)
    app.connect("doctree-resolved", anchor_proofs)


def use_spellings(app: Sphinx) -> None:
    build_of(app.env).markdown_plugins.append(myst_plugin)


class EmbedPlace(nodes.General, nodes.Element):
    """Stands for a copy of whatever has its `label`, until all pages are read."""


def embed_place(origin: SphinxDirective | SphinxRole, address: str, hidden_classes: list[str]) -> nodes.Element:
    origin.env.note_reread()  # the other page may change
    place = EmbedPlace("", nodes.math("", ""), label=address.removeprefix("#"))  # only a page with a formula loads MathJax
    place.attributes |= {"hidden_classes": hidden_classes, "refdoc": origin.env.docname}
    origin.set_source_info(place)
    return place


class Embed(SphinxDirective):
    required_arguments = 1
    option_spec: ClassVar[dict[str, Any]] = {"remove-input": directives.unchanged, "remove-output": directives.unchanged}

    def run(self) -> list[nodes.Node]:
        options = {"remove-input": "true", "remove-output": "false", **self.options}
        return [
            embed_place(
                self, self.arguments[0], [f"cell_{name.removeprefix('remove-')}" for name in options if options[name] != "false"]
            )
        ]


class EmbedRole(SphinxRole):
    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        return [embed_place(self, self.text, ["cell_input"])], []


class EmbeddedFigure(SphinxDirective):
    """A figure of a cell's outputs, or without an argument, of the pictures above its caption."""

    optional_arguments = 1
    has_content = True
    option_spec: ClassVar[dict[str, Any]] = {"name": directives.unchanged}

    def run(self) -> list[nodes.Node]:
        figure = nodes.figure()
        self.state.nested_parse(self.content, self.content_offset, figure)
        has_caption = figure.children and isinstance(figure[-1], nodes.paragraph) and not figure[-1].next_node(nodes.image)
        caption = list(figure.pop().children) if has_caption else []
        if self.arguments:
            figure.insert(0, embed_place(self, self.arguments[0], ["cell_input"]))
        elif pictures := list(figure.findall(nodes.image)):
            panels = [Panel([picture], [nodes.Text(picture.get("alt", ""))], "") for picture in pictures]
            figure[:] = [arrange(self.state.document, panels, {"layout-ncol": 2})]
        figure += caption_of(caption)
        self.add_name(figure)
        return [figure]


class Frame(SphinxDirective):
    """Shows another site's page, such as a video, as wide as the text."""

    required_arguments = 1
    has_content = True
    option_spec: ClassVar[dict[str, Any]] = dict.fromkeys(("width", "align", "title"), directives.unchanged)

    def run(self) -> list[nodes.Node]:
        title = self.options.get("title", self.arguments[0])
        frame = tag("iframe", src=self.arguments[0], title=title, style="width: 100%; aspect-ratio: 16 / 9; border: 0")
        box = nodes.container("", nodes.raw("", str(frame), format="html"), is_div=True)
        self.state.nested_parse(self.content, self.content_offset, box)
        return [box]


class NoteLabels(SphinxTransform):
    r"""Tells Sphinx of a formula's `\label` and a glossary's terms, and leaves `[](#label)` to be resolved with the whole book."""

    default_priority = 200  # before docutils moves each label to the node after it

    def apply(self, **_: Any) -> None:
        for formula in list(self.document.findall(nodes.math_block)):
            self.label_formula(formula)
        for term in list(self.document.findall(nodes.term)):
            if GLOSSARY in term.parent.parent.parent["classes"]:
                place = (self.document["source"], term.line or 0)
                term.replace_self(make_glossary_term(self.env, term.children, "", *place, None, self.document))
        for link in [link for link in self.document.findall(nodes.reference) if link.get("id_link")]:
            link.replace_self(self.pending_link(link))

    def label_formula(self, formula: nodes.math_block) -> None:
        previous_node = formula.previous_sibling()
        labels = TEX_LABEL.findall(formula.astext()) or (previous_node["names"] if isinstance(previous_node, nodes.target) else [])
        if len(labels) > 1:
            log.warning("not supported: several labels in one formula", location=formula, type="bookstitch", subtype="unsupported")
        if labels:
            formula[:] = [nodes.Text(TEX_LABEL.sub("", formula.astext()))]
            number_as_equation(self.document, formula, labels[0])

    def pending_link(self, link: nodes.reference) -> nodes.Element:
        label = link["refuri"].removeprefix("#")
        section = self.document.ids.get(label)
        if isinstance(section, nodes.section) and not self.document.nametypes.get(label):  # a heading without a label
            return nodes.reference("", "", *link.children or [nodes.Text(section[0].astext())], refid=label)
        pending = addnodes.pending_xref("", nodes.inline("", "", *link.children), refdoc=self.env.docname, reftarget=label)
        pending.attributes |= {"refdomain": None, "reftype": "myst", "refexplicit": bool(link.children)}
        pending.source = link.source
        pending.line = link.line
        return pending


class FillEmbeds(SphinxPostTransform):
    """Copies labelled blocks and cells from published pages, so an embed shows nothing that the book holds back."""

    default_priority = 3  # before the copy's outputs are chosen and its links are resolved

    def run(self, **_: Any) -> None:
        self.serial_numbers = count(1)
        for place in list(self.document.findall(EmbedPlace)):
            self.fill(place, ())

    def fill(self, place: EmbedPlace, outer_labels: tuple[str, ...]) -> None:
        label = place["label"]
        docname, node_id, *_ = target_of(self.env, label) or ("", "")
        if not docname or label in outer_labels:
            message = "cannot embed #%s: no page shows a block with that label, or the block embeds itself"
            log.warning(message, label, location=place, type="bookstitch", subtype="unsupported")
            place.parent.remove(place)
            return
        copy = next(node for node in self.env.get_doctree(docname).findall(nodes.Element) if node_id in node["ids"]).deepcopy()
        id_prefix = f"embed-{next(self.serial_numbers)}-"
        for node in list(copy.findall(nodes.Element)):
            if set(node["classes"]).intersection(place["hidden_classes"]):
                node.parent.remove(node)
            self.adapt(node, docname, place["refdoc"], id_prefix)
        is_in_sentence = isinstance(place.parent, nodes.paragraph)
        anchor = place.parent if is_in_sentence else place
        anchor.parent.insert(anchor.parent.index(anchor) + 1, copy)
        place.parent.remove(place)
        for inner_place in list(copy.findall(EmbedPlace)):
            self.fill(inner_place, (*outer_labels, label))

    def adapt(self, node: nodes.Element, home_page: str, page: str, id_prefix: str) -> None:
        """Give a copied node ids of its own, with the numbers of the original, and let its links start from the new page."""
        for kind, numbers in list(self.env.toc_fignumbers.get(home_page, {}).items()):
            for node_id in numbers.keys() & node["ids"]:
                self.env.toc_fignumbers.setdefault(page, {}).setdefault(kind, {})[id_prefix + node_id] = numbers[node_id]
        node["ids"] = [id_prefix + node_id for node_id in node["ids"]]
        if "refdoc" in node:
            node["refdoc"] = page
        elif isinstance(node, nodes.reference) and "refid" in node:
            node["refuri"] = f"{self.app.builder.get_relative_uri(page, home_page)}#{node.attributes.pop('refid')}"


class ResolveAnyLabel(SphinxPostTransform):
    """Resolves `[](#label)`, and a role that does not know its label, as `@label` is resolved. Sphinx warns of unknown labels."""

    default_priority = 6

    def run(self, **_: Any) -> None:
        for pending in list(self.document.findall(addnodes.pending_xref)):
            is_for_label = pending["reftype"] == "myst" or (pending["refdomain"], pending["reftype"]) in ROLES
            if not is_for_label or references.IS_BARE in pending:
                continue
            target = target_of(self.env, pending.get("reftargetid") or pending["reftarget"])
            names_page = pending["refdomain"] == "doc"
            if target and (not names_page or (pending.get("reftargetid") and target.docname == pending["reftarget"])):
                text = link_text(pending, target)
                pending.replace_self(make_refnode(self.app.builder, pending["refdoc"], target.docname, target.node_id, text))


def link_text(pending: addnodes.pending_xref, target: Target) -> nodes.Element:
    if not pending["refexplicit"]:
        wants_title = (pending["refdomain"], pending["reftype"]) == ("std", "ref")
        return nodes.inline("", (wants_title and target.title) or target.name)
    content = nodes.inline("", "", *pending[0].children)
    for text in list(content.findall(nodes.Text)):
        filled_text = PLACEHOLDER.sub(lambda _: target.number or target.name, text).replace("{name}", target.title)
        text.parent.replace(text, nodes.Text(filled_text))
    return content


def fold_dropdowns(_app: Sphinx, doctree: nodes.document, _docname: str) -> None:
    """Fold the boxes that have the class `dropdown`. A theorem or an exercise keeps its frame, which shows its number."""
    for box in list(doctree.findall(lambda node: isinstance(node, nodes.Admonition))):
        if not isinstance(box, nodes.Element) or "dropdown" not in box["classes"]:
            continue
        if type(box) is nodes.admonition and not box["ids"]:
            blocks.fold(box, box["classes"][0])
        else:
            box.insert(int(isinstance(box[0], nodes.title)), nodes.raw("", "<details>", format="html"))
            box.append(nodes.raw("", "</details>", format="html"))


def anchor_proofs(_app: Sphinx, doctree: nodes.document, _docname: str) -> None:
    """Move a proof's label to its content, since sphinx-proof writes no element for the proof itself."""
    for proof in doctree.findall(nodes.Element):
        if proof.tagname == "proof_node":
            next(proof.findall(nodes.admonition))["ids"] += proof["ids"]
