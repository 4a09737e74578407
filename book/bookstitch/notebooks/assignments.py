"""Makes the public version of a notebook: without the solutions, hidden tests and mark schemes that its teacher has marked.

Everything that puts a notebook into the site gets it from `public_version`. The marks are those of nbgrader (`nbgrader_marks`) and
of Otter Assign (`otter_marks`). This module removes whatever else would give the answers away: outputs, attachments and metadata.
"""

from __future__ import annotations

import copy
from typing import Any
from urllib.parse import unquote

from bookstitch.notebooks import nbgrader_marks, otter_marks
from bookstitch.notebooks.regions import PublicCell, source_of

ROLE = "bookstitch_role"  # in the metadata of a public code cell: "gap" or "test"
TELLING_METADATA = ("widgets", "otter")  # the outputs of widgets, and all of otter's tests


def is_assignment(notebook: Any) -> bool:
    """Whether a notebook has marks of nbgrader or otter."""
    return any(otter_marks.is_marked(cell) or nbgrader_marks.is_marked(cell) for cell in notebook["cells"])


def is_gap(cell: Any) -> bool:
    """Whether a cell of a public version is code that the student completes."""
    return bool(cell.get("metadata", {}).get(ROLE) == "gap")


def is_visible_test(cell: Any) -> bool:
    """Whether a cell of a public version is code that raises an exception if an answer is wrong."""
    return bool(cell.get("metadata", {}).get(ROLE) == "test")


def public_version(notebook: Any, *, solutions: bool = False) -> Any:
    """Return a copy of a notebook that students may see. Cells may be left out; the others keep their ids and their order.

    With ``solutions``, the solutions and their outputs stay, and only hidden tests and mark schemes go.
    Raises `ValueError` for a mark without its partner, since nobody could tell where the secret ends.
    """
    public = copy.deepcopy(notebook)
    if not is_assignment(public):
        return public
    metadata = public.get("metadata", {})
    for key in TELLING_METADATA:
        metadata.pop(key, None)
    language = metadata.get("kernelspec", {}).get("language") or metadata.get("language_info", {}).get("name", "python")
    verdicts = read_marks(public["cells"], str(language).lower(), solutions=solutions)
    kept_cells = []
    follows_solution = False  # any later cell may print an answer, or show the solution's code in a traceback
    for cell, verdict in zip(public["cells"], verdicts, strict=True):
        is_changed = verdict.source != source_of(cell)
        if cell["cell_type"] == "code" and verdict.role:
            cell.setdefault("metadata", {})
            cell["metadata"][ROLE] = verdict.role
        follows_solution |= is_gap(cell) and not solutions
        if follows_solution or verdict.has_secret_output:
            clear_outputs(cell)
        if is_changed:
            replace_source(cell, verdict.source)
        if verdict.source.strip() or is_gap(cell) or not is_changed:
            kept_cells.append(cell)
    public["cells"] = kept_cells
    return public


def read_marks(cells: list[Any], language: str, *, solutions: bool) -> list[PublicCell]:
    """Return what students get of each cell."""
    otter = otter_marks.Reader(language, solutions) if any(map(otter_marks.is_marked, cells)) else None
    verdicts = []
    for number, cell in enumerate(cells, 1):
        try:
            verdict = otter.read(cell) if otter else PublicCell(source_of(cell))
            verdicts.append(nbgrader_marks.read(cell, verdict, language, solutions=solutions))
            if otter and number == len(cells):
                otter.finish()
        except ValueError as error:
            raise ValueError(f"cell {number}: {error}") from None
    return verdicts


def clear_outputs(cell: Any) -> None:
    cell.get("metadata", {}).pop("user_expressions", None)  # JupyterLab MyST saves the values of `{eval}` there
    if cell["cell_type"] == "code":
        cell["outputs"] = []
        cell["execution_count"] = None


def replace_source(cell: Any, source: str) -> None:
    """Give a cell its public text, and remove the pictures that only the secret text showed."""
    cell["source"] = source
    for name in list(cell.get("attachments") or ()):
        if f"attachment:{unquote(name)}" not in unquote(source):
            del cell["attachments"][name]
