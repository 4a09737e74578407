"""Describes an editable cell, so that a browser recognises it after the author has changed the notebook. See `editable.js`.

A position does not survive a new cell. Nor is an id enough: most notebooks have none, and a pasted cell gets a new one.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

from bookstitch.assignments.nbgrader_marks import grading_of
from bookstitch.caching.fingerprints import digest
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.discovery import Notebook

POSITIONAL_ID = re.compile(r"(cell-)?\d{1,4}")  # nbstripout numbers the cells, and so does a run if they have no ids


def clues_by_cell(demo: Notebook, public_cells: list[Any]) -> dict[int, dict[str, str]]:
    """Return hashes that identify each code cell, by its number."""
    id_counts = Counter(lasting_id(demo, cell) for cell in public_cells)
    code_counts: Counter[str] = Counter()
    task_counts: Counter[str] = Counter()
    clues_by_number = {}
    for cell, task in code_cells_with_tasks(public_cells):
        code = cell.source.strip()
        code_counts[code] += 1
        task_counts[task] += 1
        clues = {
            "codeAndTask": digest(demo.key, code, task),
            "withoutNumbers": digest(demo.key, re.sub(r"\d", "", code + task)),  # for "Exercise 2" that has become "Exercise 3"
            "code": digest(demo.key, code, code_counts[code]),
            "task": digest(demo.key, task, task_counts[task]),
        }
        cell_id = lasting_id(demo, cell)
        if cell_id and id_counts[cell_id] == 1:
            clues["id"] = digest(demo.key, cell_id)
        clues_by_number[cell.metadata.get(NUMBER, 0)] = clues
    return clues_by_number


def code_cells_with_tasks(cells: list[Any]) -> Iterator[tuple[Any, str]]:
    """Yield each code cell with its task: the last prose above it, other than a repeated prompt such as "Your turn"."""
    source_counts = Counter(cell.source for cell in cells)
    task = ""
    for cell in cells:
        if cell.cell_type == "code":
            yield cell, task
        elif cell.source.strip() and source_counts[cell.source] == 1:
            task = cell.source


def lasting_id(demo: Notebook, cell: Any) -> str:
    """Return the id that nbgrader, Jupyter or Colab has given a cell, or an empty string."""
    is_random = demo.path.suffix != ".ipynb"  # Jupytext draws new ids whenever it reads a file
    jupyter_id = "" if is_random or POSITIONAL_ID.fullmatch(str(cell.id)) else cell.id
    return str(grading_of(cell).get("grade_id") or jupyter_id or cell.metadata.get("id") or "")
