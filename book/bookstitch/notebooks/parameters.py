"""Gives a notebook the values of `bookstitch_parameters`, in a cell that is hidden as the cell that it overrides is."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bookstitch.assignments.public_version import public_version
from bookstitch.prose.jupyter_cells import is_folded

INJECTED = "injected-parameters"  # papermill's tag for its cell, which replaces a cell that an earlier run has left
TAGS_THAT_HIDE_CODE = ("remove-cell", "remove-input", "hide-cell", "hide-input")
NOT_ON_SLIDES = ({"slide_type": "skip"}, {"slide_type": "notes"})


def with_parameters(notebook: Any, parameters: Mapping[str, Any], kernel_name: str, language: str) -> Any:
    """Return the notebook with a cell that sets the parameters. A page shows that cell only if it overrides a visible one."""
    from papermill.parameterize import parameterize_notebook

    overridden_cells = [cell for cell in notebook.cells if {"parameters", INJECTED}.intersection(cell.metadata.tags)]
    students_sources = {cell.source for cell in public_version(notebook).cells}
    is_hidden_by_grader = any(cell.source not in students_sources for cell in overridden_cells)
    if is_hidden_by_grader or not overridden_cells:
        tags = {"remove-cell"}
    else:
        tags = {tag for cell in overridden_cells for tag in hiding_tags(cell)}

    notebook = parameterize_notebook(notebook, dict(parameters), kernel_name=kernel_name, language=language)
    injected_cell = next(cell for cell in notebook.cells if INJECTED in cell.metadata.tags)
    injected_cell.metadata.tags += sorted(tags)
    if any(cell.metadata.get("slideshow") in NOT_ON_SLIDES for cell in overridden_cells):
        injected_cell.metadata.slideshow = {"slide_type": "skip"}
    return notebook


def hiding_tags(cell: Any) -> set[str]:
    """Return the tags that hide code as this cell's is hidden, whether by a tag or by another tool's metadata."""
    tags = {tag.replace("_", "-") for tag in cell.metadata.tags}.intersection(TAGS_THAT_HIDE_CODE)
    if is_folded(cell):
        tags.add("hide-input")
    if cell.metadata.get("mystnb", {}).get("remove_code_source") or cell.metadata.get("nbsphinx") == "hidden":
        tags.add("remove-input")
    return {"remove-cell"} if "remove-input" in tags else tags  # the injected cell has no output, so it would be an empty box
