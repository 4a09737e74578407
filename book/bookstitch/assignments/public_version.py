"""Makes the public version of a notebook: without the solutions, hidden tests and mark schemes that its teacher has marked.

Everything that puts a notebook into the site gets it from `public_version`. The marks are those of nbgrader (`nbgrader_marks`) and
of Otter Assign (`otter_marks`). This module removes whatever else would give the answers away: outputs, attachments and metadata.
"""

from __future__ import annotations

import copy
from itertools import dropwhile
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from bookstitch.assignments import nbgrader_config, nbgrader_marks, otter_marks
from bookstitch.assignments.regions import Delimiters, PublicCell, source_of
from bookstitch.prose.expressions import VALUES, expressions_in

ROLE = "bookstitch_role"  # in the metadata of a public code cell: "gap" or "test"
WITHHELD = "bookstitch_withheld"  # in the metadata of a public cell: its outputs, or the values of its `{eval}`, are left out
DELIMITERS = "bookstitch_delimiters"  # in the metadata of a teacher's notebook: those of its course
TELLING_METADATA = ("widgets", "otter", DELIMITERS)  # the first two have the outputs of widgets, and all of otter's tests


class MarkError(ValueError):
    """A file has marks, but nobody can tell which of its text is secret."""


def note_delimiters(notebook: Any, path: Path) -> None:
    """Let an assignment carry the delimiters of its course, so that its copies are read in the same way."""
    delimiters = nbgrader_config.delimiters_for(path)
    if delimiters and any(nbgrader_marks.is_marked(cell, delimiters) for cell in notebook["cells"]):
        notebook["metadata"][DELIMITERS] = delimiters


def delimiters_of(notebook: Any) -> Delimiters:
    return dict(notebook.get("metadata", {}).get(DELIMITERS, {}))


def is_assignment(notebook: Any) -> bool:
    """Whether a notebook has marks of nbgrader or otter."""
    return bool(cells_from_first_mark(notebook))


def cells_from_first_mark(notebook: Any) -> list[Any]:
    """Return the cells that may depend on an answer, even if the marks are not in pairs."""
    delimiters = delimiters_of(notebook)
    cells = notebook["cells"]
    return list(dropwhile(lambda cell: not (otter_marks.is_marked(cell) or nbgrader_marks.is_marked(cell, delimiters)), cells))


def is_gap(cell: Any) -> bool:
    """Whether a cell of a public version is code that the student completes."""
    return bool(cell.get("metadata", {}).get(ROLE) == "gap")


def is_visible_test(cell: Any) -> bool:
    """Whether a cell of a public version is code that raises an exception if an answer is wrong."""
    return bool(cell.get("metadata", {}).get(ROLE) == "test")


def cells_from_first_gap(cells: list[Any]) -> list[Any]:
    """Return the cells of a public version that may depend on an answer."""
    return list(dropwhile(lambda cell: not is_gap(cell), cells))


def public_version(notebook: Any, *, solutions: bool = False) -> Any:
    """Return a copy of a notebook that students may see. Cells may be left out; the others keep their ids and their order.

    With ``solutions``, the solutions and their outputs stay, and only hidden tests and mark schemes go.
    A cell with a mark that lacks its partner stays as it is, so ask `fault_in_marks` first.
    """
    public_notebook = copy.deepcopy(notebook)
    if not is_assignment(public_notebook):
        return public_notebook
    verdicts = read_marks(public_notebook, solutions=solutions)
    for key in TELLING_METADATA:
        public_notebook.get("metadata", {}).pop(key, None)
    public_cells = []
    follows_solution = False  # any later cell may print an answer, or show the solution's code in a traceback
    seed_variables = otter_marks.students_seeds(public_notebook["cells"])
    for cell, verdict in zip(public_notebook["cells"], verdicts, strict=True):
        is_changed = verdict.source != source_of(cell)
        cell.setdefault("metadata", {})
        if cell["cell_type"] == "code" and verdict.role:
            cell["metadata"][ROLE] = verdict.role
        follows_solution |= is_gap(cell) and not solutions
        is_seeded = cell["cell_type"] == "code" and any(variable in source_of(cell) for variable in seed_variables)
        follows_solution |= is_seeded and not solutions  # the outputs have the autograder's random numbers
        if follows_solution or is_seeded or verdict.has_secret_output:
            clear_outputs(cell)
        if is_changed:
            replace_source(cell, verdict.source)
        if verdict.source.strip() or is_gap(cell) or not is_changed:
            public_cells.append(cell)
    public_notebook["cells"] = public_cells
    return public_notebook


def loses_whole_cells(notebook: Any) -> bool:
    """Whether students get a gap in place of a whole cell, since nbgrader marks it as an answer and it has no region."""
    versions = zip(notebook["cells"], read_marks(notebook, solutions=True), read_marks(notebook, solutions=False), strict=True)
    for cell, solved_cell, students_cell in versions:
        has_region = solved_cell.source != source_of(cell)
        if nbgrader_marks.grading_of(cell).get("solution") and not has_region and students_cell.source != source_of(cell):
            return True
    return False


def loses_listed_code(notebook: Any) -> bool:
    """Whether a listing in a notebook's Markdown counts as a solution. Its author may have meant to quote the marks."""
    return any(nbgrader_marks.has_marked_listing(cell, delimiters_of(notebook)) for cell in notebook["cells"])


def has_solutions(notebook: Any) -> bool:
    """Whether releasing a notebook's solutions changes its text."""
    solved_sources = [cell.source for cell in read_marks(notebook, solutions=True)]
    return solved_sources != [cell.source for cell in read_marks(notebook, solutions=False)]


def fault_in_marks(notebook: Any) -> str:
    """Return why nobody can tell where a secret of a notebook ends, or an empty string."""
    if not is_assignment(notebook):
        return ""
    for mark, spellings in delimiters_of(notebook).items():
        if not all(spellings):
            return f"the delimiter for {mark} in nbgrader_config.py is not a plain string"
    verdicts = read_marks(notebook, solutions=False)
    for cell_number, verdict in enumerate(verdicts, 1):
        if verdict.fault:
            return f"cell {cell_number}: {verdict.fault}"
    return ""


def read_marks(notebook: Any, *, solutions: bool) -> list[PublicCell]:
    """Return what students get of each cell."""
    cells = notebook["cells"]
    language = language_of(notebook)
    delimiters = delimiters_of(notebook)
    otter_reader = None
    if any(map(otter_marks.is_marked, cells)):
        otter_reader = otter_marks.Reader(language, solutions, otter_marks.students_seeds(cells))
    verdicts = []
    for cell_number, cell in enumerate(cells, 1):
        verdict = PublicCell(source_of(cell))
        try:
            if otter_reader:
                verdict = otter_reader.read(cell)
            verdict = nbgrader_marks.read(cell, verdict, language, delimiters, solutions=solutions)
            if otter_reader and cell_number == len(cells):
                otter_reader.finish()
        except ValueError as error:
            verdict = verdict._replace(fault=str(error))
        verdicts.append(verdict)
    return verdicts


def language_of(notebook: Any) -> str:
    metadata = notebook.get("metadata", {})
    language_names = (
        metadata.get("kernelspec", {}).get("language"),
        metadata.get("language_info", {}).get("name"),
        metadata.get("jupytext", {}).get("main_language"),
    )
    return str(next(filter(None, language_names), "python")).lower()


def clear_outputs(cell: Any) -> None:
    if cell["metadata"].pop(VALUES, None) or cell["cell_type"] == "code":
        cell["metadata"][WITHHELD] = True
    if cell["cell_type"] == "code":
        cell["outputs"] = []
        cell["execution_count"] = None


def replace_source(cell: Any, source: str) -> None:
    """Give a cell its public text, and remove the pictures and values that only the secret text showed."""
    cell["source"] = source
    if values := cell["metadata"].get(VALUES):
        cell["metadata"][VALUES] = [value for value in values if value.get("expression") in expressions_in(source)]
    cell["metadata"].pop("load", None)  # MyST-NB would read the secret text from that file again
    for attachment_name in list(cell.get("attachments") or ()):
        if f"attachment:{unquote(attachment_name)}" not in unquote(source):
            del cell["attachments"][attachment_name]
