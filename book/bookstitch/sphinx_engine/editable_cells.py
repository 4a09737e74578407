"""Marks the cells that a reader may edit: those with the tag `editable`, and those that `{demo}` shows with `:editable:`.

The page keeps the code and the output of the build, and gains the program that `static/live/editable.js` sends to Python.
On request, the gaps and visible tests of an assignment are editable too. The build tries those with the teacher's solutions.
"""

from __future__ import annotations

import copy
import json
from typing import Any
from urllib.parse import quote

from docutils import nodes

from bookstitch.browser import editable
from bookstitch.caching.fingerprints import digest
from bookstitch.markup import tag
from bookstitch.notebooks.assignments import is_assignment, is_gap, is_visible_test, public_version
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.public import edition, has_secrets
from bookstitch.notebooks.runner import NUMBER, Result, cell_name, with_outputs
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import build_of, page_of
from bookstitch.stitching.cell_selection import EDITABLE
from bookstitch.stitching.outputs import has_tag


def mark(env: Any, made: nodes.Element, result: Result, notebook: Any, cells: list[Any]) -> None:
    """Mark the editable cells of a rendered notebook or excerpt. ``cells`` are those of the whole notebook. Raises `BookError`."""
    build = build_of(env)
    demo = result.demo
    problems = []
    boxes = [box for box in made.findall(nodes.container) if "cell_metadata" in box and shows_code(box)]
    box_by_number = {box["cell_metadata"].get(NUMBER): box for box in boxes}
    is_python = notebook.metadata.language_info["name"] == "python"
    has_exercises = is_python and notebook.cells == cells and edition(build.settings, demo) == "exercises"
    solved_cells = cells
    if is_assignment(demo.content) and not build.dry:
        solved_cells = public_version(with_outputs(build.settings, result), solutions=True).cells
    lacks_solutions = has_exercises and any(map(is_gap, cells)) and not has_secrets(build.settings, demo)
    can_pass_trial = not (result.failure or lacks_solutions)
    for cell in notebook.cells:
        box = box_by_number.get(cell.metadata.get(NUMBER))
        is_exercise = has_exercises and box is not None and (is_gap(cell) or is_visible_test(cell))
        if not is_exercise and not has_tag(cell, EDITABLE):
            continue
        where = f"{build.settings.name(demo.path)}: {cell_name(cell)}"
        if cell.cell_type != "code" or not is_python:
            problems.append(f"{where}: only a cell of Python code can be editable")
        elif box is None:
            problems.append(f"{where}: is editable, but its code is removed from the page")
        elif not build.dry:
            box["classes"].append("bookstitch-editable")
            box += program(env, demo, where, forgive_gaps(up_to(cell, cells)))
            if can_pass_trial:
                page_of(env).programs.append(editable.program(build.settings, demo, where, up_to(cell, solved_cells)))
    if problems:
        raise BookError(problems)


def shows_code(box: nodes.Element) -> bool:
    return any("cell_input" in each["classes"] for each in box.findall(nodes.container))


def up_to(last: Any, cells: list[Any]) -> list[Any]:
    """Return the cells of any version of a notebook, up to the one that corresponds to ``last``."""
    ends = [end for end, cell in enumerate(cells, 1) if 0 < cell.metadata.get(NUMBER, 0) <= last.metadata[NUMBER]]
    return cells[: max(ends, default=1)]


def forgive_gaps(cells: list[Any]) -> list[Any]:
    """Let the earlier cells fail from the first gap on, so that a reader can solve the tasks in any order."""
    first_gap = next((index for index, cell in enumerate(cells) if is_gap(cell)), len(cells))
    cells = cells[:first_gap] + copy.deepcopy(cells[first_gap:])
    for cell in cells[first_gap:-1]:
        cell.metadata.tags.append("raises-exception")
    return cells


def program(env: Any, demo: Demo, where: str, cells: list[Any]) -> nodes.Node:
    """Return a hidden element with what a cell needs, and note that on the page."""
    settings = build_of(env).settings
    page = page_of(env)
    wanted = editable.program(settings, demo, where, cells)
    notebook_name = f"chapter-{digest(demo.key)[:8]}" if demo.is_chapter else f"demo-{demo.number}"
    name = f"{notebook_name}-cell-{wanted.cells[-1]['number']}-edit" + "-again" * page.editable_cells.count(where)
    page.editable_cells.append(where)
    address = None
    if archive := editable.archive(settings, wanted):
        for path in (archive, *wanted.files):
            env.note_dependency(str(path))
        address = f"bookstitch-file:{quote(str(env.dlfiles.add_file(env.docname, settings.name(archive))))}"  # see `links`
    data = {"data_name": name, "data_cells": json.dumps(wanted.cells), "data_files": address}
    if is_visible_test(cells[-1]):
        data["data_test"] = ""
    return nodes.raw("", tag("span", class_="editable-program", hidden="", **data), format="html")
