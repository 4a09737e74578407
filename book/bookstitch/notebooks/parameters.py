"""Gives a notebook the values of `bookstitch_parameters`, in cells that are hidden as the cells that they override are."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import count
from typing import Any

from nbformat.v4 import new_code_cell

from bookstitch.assignments.public_version import public_version
from bookstitch.prose.jupyter_cells import is_folded

INJECTED = "injected-parameters"  # papermill's tag for the cell that it adds
TAGS_THAT_HIDE_CODE = ("remove-cell", "remove-input", "hide-cell", "hide-input")
NOT_ON_SLIDES = ({"slide_type": "skip"}, {"slide_type": "notes"})


def with_parameters(notebook: Any, parameters: Mapping[str, Any], kernel_name: str, language: str) -> Any:
    """Return the notebook with the parameters set after each tagged cell. A page shows them only if all those cells are visible.

    papermill itself would override only the first tagged cell, and would drop the cell of an earlier run with all its values.
    """
    from papermill.translators import translate_parameters

    overridden_cells = list(filter(sets_parameters, notebook.cells))
    students_sources = {cell.source for cell in public_version(notebook).cells}
    is_hidden_by_grader = any(cell.source not in students_sources for cell in overridden_cells)
    if is_hidden_by_grader or not overridden_cells:
        tags = {"remove-cell"}
    else:
        tags = {tag for cell in overridden_cells for tag in hiding_tags(cell)}
    is_off_slides = any(cell.metadata.get("slideshow") in NOT_ON_SLIDES for cell in overridden_cells)

    source = translate_parameters(kernel_name, language, dict(parameters), "Parameters")
    used_ids = {cell.id for cell in notebook.cells}  # the notebook may be a download, with such cells
    free_ids = (cell_id for number in count(1) if (cell_id := f"cell-parameters-{number}") not in used_ids)
    for position in reversed(positions_for_parameters(notebook.cells)):
        notebook.cells.insert(position, new_code_cell(source, id=next(free_ids), metadata={"tags": [INJECTED]}))
    for cell in filter(is_injected, notebook.cells):
        cell.metadata.tags = [*cell.metadata.tags, *sorted(tags.difference(cell.metadata.tags))]
        if is_off_slides:
            cell.metadata.slideshow = {"slide_type": "skip"}
    return notebook


def is_injected(cell: Any) -> bool:
    return INJECTED in cell.get("metadata", {}).get("tags", ())


def sets_parameters(cell: Any) -> bool:
    return "parameters" in cell.get("metadata", {}).get("tags", ()) or is_injected(cell)


def positions_for_parameters(cells: list[Any]) -> list[int]:
    """Return the index after each tagged cell, or else 0. A cell of an earlier run computes nothing, so none goes before it."""
    positions = [position for position, cell in enumerate(cells, 1) if sets_parameters(cell)]
    return [position for position in positions if position == len(cells) or not is_injected(cells[position])] or [0]


def hiding_tags(cell: Any) -> set[str]:
    """Return the tags that hide code as this cell's is hidden, whether by a tag or by another tool's metadata."""
    tags = {tag.replace("_", "-") for tag in cell.metadata.tags}.intersection(TAGS_THAT_HIDE_CODE)
    if is_folded(cell):
        tags.add("hide-input")
    if cell.metadata.get("mystnb", {}).get("remove_code_source") or cell.metadata.get("nbsphinx") == "hidden":
        tags.add("remove-input")
    return {"remove-cell"} if "remove-input" in tags else tags  # the injected cell has no output, so it would be an empty box
