"""Marks the cells that a reader may edit: those with the tag `editable`, and those that `{demo}` shows with `:editable:`.

The page keeps the code and the output of the build, and gains the program that `static/live/editable.js` sends to Python.
"""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote

from docutils import nodes

from bookstitch.browser import editable
from bookstitch.markup import tag
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.runner import NUMBER, cell_name
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import build_of, page_of
from bookstitch.stitching.cell_selection import EDITABLE
from bookstitch.stitching.outputs import has_tag


def mark(env: Any, made: nodes.Element, demo: Demo, notebook: Any, cells: list[Any]) -> None:
    """Mark the editable cells of a rendered notebook or excerpt. ``cells`` are those of the whole demo. Raises `BookError`."""
    build, problems = build_of(env), []
    rendered = {box["cell_metadata"].get(NUMBER): box for box in made.findall(nodes.container) if "cell_metadata" in box}
    for cell in (cell for cell in notebook.cells if has_tag(cell, EDITABLE)):
        where, box = f"{build.settings.name(demo.path)}: {cell_name(cell)}", rendered.get(cell.metadata[NUMBER])
        if cell.cell_type != "code" or notebook.metadata.language_info["name"] != "python":
            problems.append(f"{where}: only a cell of Python code can be editable")
        elif box is None or not any("cell_input" in each["classes"] for each in box.findall(nodes.container)):
            problems.append(f"{where}: is editable, but its code is removed from the page")
        elif not build.dry:
            position = next(at for at, each in enumerate(cells, 1) if each is cell)
            box["classes"].append("bookstitch-editable")
            box += program(env, demo, where, cells[:position])
    if problems:
        raise BookError(problems)


def program(env: Any, demo: Demo, where: str, cells: list[Any]) -> nodes.Node:
    """Return a hidden element with what a cell needs, and note that on the page."""
    settings, page = build_of(env).settings, page_of(env)
    wanted = editable.program(settings, where, cells)
    name = f"demo-{demo.number}-cell-{wanted.cells[-1]['number']}-edit" + "-again" * page.programs.count(wanted)
    page.programs.append(wanted)
    address = None
    if archive := editable.archive(settings, wanted):
        for path in (archive, *wanted.files):
            env.note_dependency(str(path))
        address = f"bookstitch-file:{quote(str(env.dlfiles.add_file(env.docname, settings.name(archive))))}"  # see `links`
    data = {"data_name": name, "data_cells": json.dumps(wanted.cells), "data_files": address}
    return nodes.raw("", tag("span", class_="editable-program", hidden="", **data), format="html")
