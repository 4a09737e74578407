"""Makes a numbered figure, table, equation or listing of a cell that has a caption or a label.

Such a cell has its numbers even while it has no outputs, so that no number changes when the book is run or a solution is released.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import Any

from docutils import nodes
from markdown_it.tree import SyntaxTreeNode
from myst_nb.core.render import create_figure_context
from myst_parser.mdit_to_docutils.base import token_line

from bookstitch.assignments.public_version import WITHHELD
from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import BLANK_CAPTION, LAYOUT_OPTIONS, OPTIONS, UNSUPPORTED
from bookstitch.rendering.textbook.numbering import add_label, number_as_equation, number_as_table, numbered_listing
from bookstitch.rendering.textbook.subfigures import Panel, arrange, row_lengths
from bookstitch.stitching.outputs import TEXT


def number_outputs(renderer: Any, cell: SyntaxTreeNode, boxes: list[nodes.container]) -> None:
    """Number the code and the outputs of a cell that MyST-NB has just rendered as ``boxes``."""
    metadata = cell.meta["metadata"]
    name_unsupported_options(renderer, cell)
    if OPTIONS not in metadata or not boxes:
        return
    numbered_cell = NumberedCell(renderer, metadata, token_line(cell, 0))
    box_by_part = {box.get("nb_element"): box for box in boxes}
    if input_box := box_by_part.get("cell_code_source"):
        numbered_cell.number_code(input_box)
    if output_box := box_by_part.get("cell_code_output"):
        numbered_cell.number_outputs(output_box)
    elif numbered_cell.needs_placeholder():
        output_box = nodes.container(nb_element="cell_code_output", classes=["cell_output"])
        renderer.add_line_and_source_path(output_box, cell)
        box_by_part["cell_code"] += output_box
        numbered_cell.number_outputs(output_box)


def name_unsupported_options(renderer: Any, cell: SyntaxTreeNode) -> None:
    """Name each option where a notebook first uses it."""
    named_options = renderer.md_env.setdefault(UNSUPPORTED, set())
    for option in cell.meta["metadata"].get(UNSUPPORTED, ()):
        if option not in named_options:
            named_options.add(option)
            renderer.mention(f"the cell option `{option}` is not supported, and has no effect", token_line(cell, 0))


class NumberedCell:
    """A cell with options. See `cell_options.set_option` for their names."""

    def __init__(self, renderer: Any, metadata: dict[str, Any], line: int) -> None:
        self.renderer = renderer
        self.metadata = metadata
        self.line = line
        self.options = metadata[OPTIONS]
        self.label: str = self.options.get("label", "")
        self.is_withheld = bool(metadata.get(WITHHELD))  # its captions are then hidden too, since they may give the answer away

    def needs_placeholder(self) -> bool:
        """Whether the cell's outputs would be shown and numbered, if it had any."""
        has_removing_tag = not {"remove-output", "remove_output"}.isdisjoint(self.metadata.get("tags", ()))
        if has_removing_tag or self.renderer.get_cell_level_config("remove_code_outputs", self.metadata, line=self.line):
            return False
        return bool(self.options.get("caption") or self.options.get("captions") or self.label.startswith("eq-"))

    def number_code(self, input_box: nodes.Element) -> None:
        if "lst-cap" not in self.options and "lst-label" not in self.options:
            return
        caption = self.inline_nodes(self.options.get("lst-cap", ""))
        input_box[:] = [numbered_listing(input_box.children, caption)]
        add_label(self.renderer.document, input_box[0], self.options.get("lst-label", ""))

    def number_outputs(self, box: nodes.Element) -> None:
        caption = self.options.get("caption")
        if captions := self.options.get("captions"):
            numbered_plots = enumerate(zip_longest(self.take_plots(box, len(captions)), captions), 1)
            figures = [self.figure(plot, text or "", self.part_label(number)) for number, (plot, text) in numbered_plots]
            box += self.grid([Panel([figure], [], "") for figure in figures])
        elif "subcaptions" in self.options or LAYOUT_OPTIONS & self.options.keys():
            grid = self.grid(self.take_panels(box))
            box += self.figure([grid], caption, self.label) if caption else grid
        elif caption:
            box[:] = [self.figure(box.children or [self.placeholder()], caption, self.label)]
        elif self.label.startswith("eq-"):
            if not box.children:
                box += [self.placeholder(), nodes.math_block("", r"\cdots")]
            number_as_equation(self.renderer.document, box, self.label)

    def take_plots(self, box: nodes.Element, least_count: int) -> list[Any]:
        """Take out the box's plots and tables, or else its texts, each as a list of nodes. Placeholders make up the count."""
        plots = list(filter(is_rich, box.children)) or box.children[:]
        for plot in plots:
            box.remove(plot)
        return [[plot] for plot in plots] + [[self.placeholder()] for _ in range(least_count - len(plots))]

    def take_panels(self, box: nodes.Element) -> list[Panel]:
        if "subcaptions" not in self.options:
            return [Panel(plot, [], "") for plot in self.take_plots(box, 1)]
        subcaptions = self.options["subcaptions"]
        # `fig-subcap: true` does not say how many panels a run will make.
        guessed_count = 1 if box.children else max(2, sum(row_lengths(self.options, 2)))
        panels = []
        for number, (plot, text) in enumerate(zip_longest(self.take_plots(box, len(subcaptions) or guessed_count), subcaptions), 1):
            caption = self.inline_nodes("" if self.is_withheld else text or "")
            panels.append(Panel(plot, caption or [nodes.Text(BLANK_CAPTION)], self.part_label(number)))
        return panels

    def part_label(self, number: int) -> str:
        return f"{self.label}-{number}" if self.label else ""

    def grid(self, panels: list[Panel]) -> nodes.Element:
        return arrange(self.renderer.document, panels, self.options)

    def figure(self, content: list[nodes.Node], caption: str, label: str) -> nodes.Element:
        shown_caption = "" if self.is_withheld else caption.strip()
        figure_options = {"caption": shown_caption, "name": label, "classes": "bookstitch-excerpt"}
        with self.renderer.current_node_context(nodes.Element()), create_figure_context(self.renderer, figure_options, self.line):
            figure: nodes.Element = self.renderer.current_node
            figure += content
        if not shown_caption:
            figure += nodes.caption("", BLANK_CAPTION)
        if "tbl-cap" in self.options or "tbl-subcap" in self.options or self.label.startswith("tbl-"):
            number_as_table(figure)
        return figure

    def inline_nodes(self, text: str) -> list[nodes.Node]:
        holder = nodes.paragraph()
        with self.renderer.current_node_context(holder):
            self.renderer.nested_render_text(text.strip(), self.line, inline=True)
        return holder.children

    def placeholder(self) -> nodes.Element:
        if self.is_withheld:
            text = translate("This output is left out, since it could give an answer away.")
        else:
            text = translate("This cell has no output yet.")
        return nodes.paragraph("", text, classes=["bookstitch-placeholder"])


def is_rich(output: Any) -> bool:
    """Whether an output shows more than text, such as `<Axes: >` or what the cell has printed."""
    return bool(output.get("nb_element") == "mime_bundle" and output[0]["mime_type"] != TEXT)
