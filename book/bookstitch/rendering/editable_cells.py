"""Marks the cells that a reader may edit: those with the tag `editable`, and those that `{demo}` shows with `:editable:`.

The page keeps the code and the output of the build, and gains the program that `static/live/editable.js` sends to Python.
`bookstitch_editable` adds every cell of a notebook that a reader sees and can run.
On request, the gaps and visible tests of an assignment are editable too. The build tries those with the teacher's solutions.
If a cell fails its trial and the book falls back, its page shows a plain cell.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path
from typing import Any

from docutils import nodes
from sphinx.application import Sphinx

from bookstitch import privacy
from bookstitch.assignments.public_version import cells_from_first_gap, is_assignment, is_gap, is_visible_test, public_version
from bookstitch.browser import cell_identity, editable, trial
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.markup import tag
from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.discovery import Notebook, select
from bookstitch.notebooks.results import Result, cell_name, with_outputs
from bookstitch.privacy.public import assignment_mode
from bookstitch.privacy.solution_files import data_files_for_students
from bookstitch.problems import BookError
from bookstitch.publishing.notebook_links import needs_processes
from bookstitch.rendering.links import download_name
from bookstitch.stitching.build_state import Program, build_of, page_of
from bookstitch.stitching.cell_selection import EDITABLE
from bookstitch.stitching.outputs import has_tag

CLASS = "bookstitch-editable"
WHERE = "bookstitch_where"  # an attribute of an editable cell's box: its `Program.where`


def mark(env: Any, rendered_node: nodes.Element, result: Result, notebook: Any, all_cells: list[Any]) -> None:
    """Mark the editable cells of a rendered notebook or excerpt. ``all_cells`` are the whole notebook's. Raises `BookError`."""
    build = build_of(env)
    problems = []
    code_boxes = [box for box in rendered_node.findall(nodes.container) if "cell_metadata" in box and shows_code(box)]
    box_by_number = {box["cell_metadata"].get(NUMBER): box for box in code_boxes}
    is_python = notebook.metadata.language_info["name"] == "python"
    has_exercises = is_python and notebook.cells == all_cells and assignment_mode(build.settings, result.demo) == "exercises"
    is_chosen_notebook = is_python and is_wholly_editable(build.settings, result)
    has_secret_code = privacy.has_secret_code(build.settings, result.demo.path)  # a program has the earlier cells' code
    programs = Programs(env, result, all_cells)
    for cell in notebook.cells:
        box = box_by_number.get(cell.metadata.get(NUMBER))
        is_exercise = has_exercises and box is not None and is_task(cell)
        is_chosen = is_chosen_notebook and not has_secret_code and box is not None and suits_editing(cell, box)
        if not (is_exercise or is_chosen or has_tag(cell, EDITABLE)):
            continue
        location = f"{build.settings.name(result.demo.path)}: {cell_name(cell)}"
        if cell.cell_type != "code" or not is_python:
            problems.append(f"{location}: only a cell of Python code can be editable")
        elif box is None:
            problems.append(f"{location}: is editable, but its code is removed from the page")
        elif has_secret_code:
            problems.append(f"{location}: is editable, but {privacy.HIDDEN_CODE}; list the notebook in bookstitch_public")
        elif not build.dry:
            readers_program, trial_program = programs.for_cell(cell, location, is_exercise=is_exercise)
            box["classes"].append(CLASS)
            box[WHERE] = location
            clues = programs.clues_by_cell[cell.metadata[NUMBER]]
            box += hidden_program(env, result.demo, readers_program, clues, is_test=is_visible_test(cell))
            if not result.fallback_cause:  # the build already says that the notebook cannot run
                page_of(env).programs.append(trial_program)
    if problems:
        raise BookError(problems)


def is_wholly_editable(settings: Settings, result: Result) -> bool:
    """Whether `bookstitch_editable` names a notebook, and the notebook is not already known to fail."""
    is_named = any(select(settings, [result.demo], entry) for entry in settings.editable)
    return is_named and not result.fallback_cause and not needs_processes(result.demo)


def suits_editing(cell: Any, box: nodes.Element) -> bool:
    """Whether a cell is meant to be read and run. Folded code, such as that of a quiz, is not, nor are the book's parameters."""
    is_folded = box.get("hide_mode") in ("input", "input+output", "all")
    return NUMBER in cell.metadata and not is_folded and not has_tag(cell, "skip-execution", "skip-in-browser")


def is_task(cell: Any) -> bool:
    return (is_gap(cell) or is_visible_test(cell)) and not has_tag(cell, "skip-execution", "skip-in-browser")


class Programs:
    """Makes the programs for the editable cells of one notebook. ``cells`` are those of its public version."""

    def __init__(self, env: Any, result: Result, cells: list[Any]) -> None:
        self.build = build_of(env)
        self.result = result
        self.cells = cells

    @cached_property
    def solved_cells(self) -> list[Any]:
        if not is_assignment(self.result.demo.content):
            return self.cells
        return list(public_version(with_outputs(self.build.settings, self.result), solutions=True).cells)

    @cached_property
    def data_files_for_students(self) -> set[Path]:
        return data_files_for_students(self.result.demo)

    @cached_property
    def clues_by_cell(self) -> dict[int, dict[str, str]]:
        return cell_identity.clues_by_cell(self.result.demo, self.cells)

    def for_cell(self, cell: Any, location: str, *, is_exercise: bool) -> tuple[Program, Program]:
        """Return the reader's program, and the one with the teacher's solutions that the build tries."""
        settings = self.build.settings
        readers_program = editable.program_for(
            settings, self.result, location, allow_errors_from_first_gap(cells_up_to(cell, self.cells))
        )
        teachers_program = editable.program_for(settings, self.result, location, cells_up_to(cell, self.solved_cells))
        needed_data_files = self.data_files_for_students.intersection(teachers_program.files)
        public_files = {*readers_program.files, *needed_data_files}
        if is_exercise:  # a reader must be able to solve it with the files of the page
            teachers_program = editable.with_files(settings, teachers_program, public_files)
        return editable.with_files(settings, readers_program, public_files), teachers_program


def shows_code(box: nodes.Element) -> bool:
    return any("cell_input" in container["classes"] for container in box.findall(nodes.container))


def cells_up_to(last_cell: Any, cells: list[Any]) -> list[Any]:
    """Return the cells of any version of a notebook, up to the one that corresponds to ``last_cell``."""
    end_positions = [
        position for position, cell in enumerate(cells, 1) if 0 < cell.metadata.get(NUMBER, 0) <= last_cell.metadata[NUMBER]
    ]
    return cells[: max(end_positions, default=1)]


def allow_errors_from_first_gap(cells: list[Any]) -> list[Any]:
    """Let the earlier cells fail from the first gap on, so that a reader can solve the tasks in any order."""
    first_gap_index = len(cells) - len(cells_from_first_gap(cells))
    cells = cells[:first_gap_index] + copy.deepcopy(cells[first_gap_index:])
    for cell in cells[first_gap_index:-1]:
        cell.metadata.tags.append("raises-exception")
    return cells


def hidden_program(env: Any, demo: Notebook, program: Program, clues: dict[str, str], *, is_test: bool) -> nodes.Node:
    """Return a hidden element with what a cell needs, and note that on the page."""
    settings = build_of(env).settings
    page = page_of(env)
    notebook_name = f"chapter-{digest(demo.key)[:8]}" if demo.is_chapter else f"demo-{demo.number}"
    cell_number = program.cells[-1]["number"]
    earlier_uses = page.editable_cells.count(program.where)
    program_name = f"{notebook_name}-cell-{cell_number}-edit" + "-again" * earlier_uses
    page.editable_cells.append(program.where)
    new_files = {*program.needed_files, *program.files} - page.cell_files.keys()
    private_files = privacy.why_private(settings, new_files)
    page.cell_files |= {path: path in private_files for path in new_files}
    archive_address = None
    if archive := editable.write_archive(settings, program):
        for path in program.files:
            env.note_dependency(str(path))
        page.originals[archive] = program.files
        archive_address = f"bookstitch-file:{download_name(env, archive)}"  # see `links`
    data_attributes = {"data_name": program_name, "data_cells": json.dumps(program.cells), "data_files": archive_address}
    data_attributes["data_clues"] = json.dumps(clues)
    if is_test:
        data_attributes["data_test"] = ""
    return nodes.raw("", tag("span", class_="editable-program", hidden="", **data_attributes), format="html")


def note_failures(env: Any, verdicts: Iterable[trial.Verdict]) -> None:
    """Note on each page which of its cells have failed their trial."""
    failure_by_digest = {verdict.program.digest: verdict.failure for verdict in verdicts if verdict.program and verdict.failure}
    for page in env.bookstitch.values():
        page.failed_trials = {
            program.where: failure_by_digest[program.digest] for program in page.programs if program.digest in failure_by_digest
        }


def on_resolved(app: Sphinx, doctree: nodes.document, docname: str) -> None:
    """Make the cells that have failed their trial plain again, and put a note before the first."""
    page = app.env.bookstitch.get(docname)  # type: ignore[attr-defined]
    if not (page and page.failed_trials):
        return
    failed_boxes = [box for box in doctree.findall(nodes.container) if box.get(WHERE) in page.failed_trials]
    for box in failed_boxes:
        box["classes"].remove(CLASS)
    if failed_boxes:
        first_box = failed_boxes[0]
        text = translate("Some cells from here on cannot run in a browser. To work on them, download the notebook.")
        note = nodes.note("", nodes.paragraph("", text), classes=["bookstitch-not-run"])
        first_box.parent.insert(first_box.parent.index(first_box), note)


def table_of_failures(env: Any) -> str:
    """Return the table of the cells that have failed their trial, or an empty string."""
    failed_trials = []
    for _, page in sorted(env.bookstitch.items()):
        for program in page.programs:
            if program.where in page.failed_trials:
                failed_trials.append((program, page.failed_trials[program.where]))
    return trial.failure_table(failed_trials) if failed_trials else ""
