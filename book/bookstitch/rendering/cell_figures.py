"""Makes a numbered figure, table or equation of the outputs of a cell that has a caption or a label."""

from __future__ import annotations

from typing import Any

from docutils import nodes
from markdown_it.tree import SyntaxTreeNode
from myst_nb.core.render import create_figure_context

from bookstitch.notebooks.cell_options import OPTIONS
from bookstitch.rendering.numbering import number_as_equation, number_as_table


def number_outputs(renderer: Any, cell: SyntaxTreeNode, boxes: list[nodes.container]) -> None:
    """Number the outputs of a cell that MyST-NB has just rendered as ``boxes``."""
    cell_options = cell.meta["metadata"].get(OPTIONS, {})
    for box in boxes:
        if "cell_output" in box["classes"] and cell_options.get("caption"):
            make_figure(renderer, box, cell_options)
        elif "cell_output" in box["classes"] and cell_options.get("label", "").startswith("eq-"):
            number_as_equation(renderer.document, box, cell_options["label"])


def make_figure(renderer: Any, output_box: nodes.Element, cell_options: dict[str, str]) -> None:
    """Make one figure of all the outputs of a cell."""
    output_nodes = output_box.children[:]
    output_box[:] = []
    figure_options = {"caption": cell_options["caption"], "name": cell_options.get("label"), "classes": "bookstitch-excerpt"}
    with renderer.current_node_context(output_box), create_figure_context(renderer, figure_options, output_box.line or 0):
        renderer.current_node.extend(output_nodes)
        if "tbl-cap" in cell_options or cell_options.get("label", "").startswith("tbl-"):
            number_as_table(renderer.current_node)
