"""Gives tables, equations and sections their numbers, where Sphinx would give too few or too many.

As in Quarto, the label `tbl-…` or `eq-…` makes an output a table or an equation. Its content does not decide, since a styled table
may be meant as a figure.
"""

from __future__ import annotations

import re
from typing import Any

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.config import Config
from sphinx.util.logging import getLogger

from bookstitch.notebooks.cell_options import BLANK_CAPTION
from bookstitch.prose.pandoc_blocks import UNNUMBERED
from bookstitch.rendering.links import ancestors
from bookstitch.stitching.build_state import page_of

OUTER_ENVIRONMENT = re.compile(r"\s*\\begin\{((?:equation|align|alignat|eqnarray|gather|multline)\*?)\}.*\\end\{\1\}\s*", re.DOTALL)
OWN_TAG = re.compile(r"\\tag\b")
INNER_ENVIRONMENTS = {"align": "aligned", "alignat": "alignedat", "eqnarray": "aligned"}  # the others become `gathered`


class TableFigure(nodes.figure):
    """A figure that Sphinx counts among the tables. A `table` node cannot hold an output."""


def visit_in_latex(writer: Any, figure: TableFigure) -> None:
    writer.visit_figure(figure)
    writer.body[-3:] = [text.replace(r"\begin{figure}", r"\begin{table}") for text in writer.body[-3:]]
    writer.context[-1] = writer.context[-1].replace(r"\end{figure}", r"\end{table}")


def depart_in_latex(writer: Any, figure: TableFigure) -> None:
    writer.depart_figure(figure)


def add_label(document: nodes.document, node: Any, label: str) -> None:
    if label:
        node["names"].append(nodes.fully_normalize_name(label))
        document.note_explicit_target(node, node)


def caption_of(text: list[nodes.Node]) -> nodes.caption:
    return nodes.caption("", "", *text or [nodes.Text(BLANK_CAPTION)])


def numbered_listing(code: list[nodes.Node], caption: list[nodes.Node]) -> nodes.Element:
    return nodes.container("", caption_of(caption), *code, literal_block=True, classes=["literal-block-wrapper"])


def number_as_table(figure: nodes.Element) -> None:
    figure.__class__ = TableFigure  # a new node would have to replace this one in the document's lists of targets
    figure["classes"].append("bookstitch-table")


def number_as_equation(document: nodes.document, output_box: nodes.Element, label: str) -> None:
    """Give the label and a number to the formula among a cell's outputs, if there is exactly one."""
    formulas = list(filter(is_shown, output_box.findall(nodes.math_block)))
    if len(formulas) != 1:  # no warning, since the label may only name the cell; Sphinx warns of a reference to it
        message = "bookstitch: %s gets no number, since its cell shows %d displayed formulas instead of one"
        getLogger(__name__).info(message, label, len(formulas), location=output_box)
        return
    [formula] = formulas
    if OWN_TAG.search(formula.astext()) or (formula.get("label") and "amsmath" not in formula["classes"]):
        getLogger(__name__).info("bookstitch: %s gets no number, since its formula has one", label, location=output_box)
        return
    env = document.settings.env
    equations = env.get_domain("math")
    equations.note_equation(env.docname, label, location=output_box)
    formula.attributes |= {"label": label, "number": equations.get_equation_number_for(label), "docname": env.docname}
    formula.attributes |= {"nowrap": False, "no-wrap": False, "classes": []}  # Sphinx numbers only a formula that it wraps
    formula[:] = [nodes.Text(as_inner_environment(formula.astext()))]
    formula["ids"].insert(0, nodes.make_id(f"equation-{label}"))
    document.set_id(formula)


def is_shown(node: nodes.Element) -> bool:
    """Whether a node is in the first form of its output, which is the one that a page shows."""
    return all(form is form.parent[0] for form in ancestors(node) if "mime_type" in form)


def as_inner_environment(tex: str) -> str:
    """Return a formula with `aligned` for `align`, and so on. MathJax refuses an outer environment inside another."""
    match = OUTER_ENVIRONMENT.fullmatch(tex)
    return tex.replace(f"{{{match[1]}}}", f"{{{INNER_ENVIRONMENTS.get(match[1].rstrip('*'), 'gathered')}}}") if match else tex


def note_unnumbered(app: Sphinx, doctree: nodes.document) -> None:
    sections = [section for section in doctree.findall(nodes.section) if UNNUMBERED in section["classes"]]
    page_of(app.env).unnumbered_anchors = {f"#{section['ids'][0]}" for section in sections}


def skip_unnumbered(_app: Sphinx, env: Any) -> list[str]:
    """Take the numbers off the sections with Quarto's `{.unnumbered}`, and close the gaps. The event asks for pages to write."""
    for docname, numbers in env.toc_secnumbers.items():
        skipped = [tuple(numbers[anchor]) for anchor in env.bookstitch[docname].unnumbered_anchors if numbers.get(anchor)]
        for entry in env.tocs[docname].findall(nodes.reference) if skipped else ():
            entry["secnumber"] = numbers[entry["anchorname"]] = renumbered(tuple(entry.get("secnumber") or ()), skipped)
    return []


def renumbered(number: tuple[Any, ...], skipped: list[tuple[Any, ...]]) -> tuple[Any, ...]:
    """Return a section's number without the skipped sections. Its first part is the chapter's, which may be a letter.

    >>> renumbered(("A", 3, 1), [("A", 2)]), renumbered(("A", 2, 1), [("A", 2)])
    (('A', 2, 1), ())
    """
    if any(number[: len(other)] == other for other in skipped):
        return ()
    parts = list(number)
    for *parent, position in skipped:
        level = len(parent)
        if list(number[:level]) == parent and number[level:] > (position,):
            parts[level] -= 1
    return tuple(parts)


def on_resolved(app: Sphinx, doctree: nodes.document, _docname: str) -> None:
    r"""Give a LaTeX environment one number, where both MyST and MathJax would number it.

    MathJax's number stays, because `\eqref` shows that one. Nothing can refer to MyST's, whose label is drawn at random.
    """
    if getattr(app.builder, "math_renderer_name", None) != "mathjax":
        return
    for formula in doctree.findall(nodes.math_block):
        if "amsmath" in formula["classes"] and (is_numbered_by_mathjax(app.config) or OWN_TAG.search(formula.astext())):
            formula["number"] = None


def is_numbered_by_mathjax(config: Config) -> bool:
    """Whether the book has told MathJax to number equations."""
    options = getattr(config, "mathjax4_config", None) or config.mathjax3_config or {}
    return options.get("tex", {}).get("tags") in ("ams", "all")
