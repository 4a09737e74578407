"""Finds the failing line in a traceback, and keeps the author's folders out of tracebacks and warnings."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bookstitch.widgets import trees
from bookstitch.widgets.trees import widget_models

LINE_CHARS_MAX = 100
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
MARKED_LINE = re.compile(r"^-*> *\d+ (.*)|^(.*)\n *\^+$", re.MULTILINE)  # by IPython's arrow, or by the caret of a SyntaxError


def failing_line(cell: Any) -> str:
    """Return the line of a cell that raised its exception, or an empty string."""
    traceback = "\n".join(line for output in cell.get("outputs", ()) for line in output.get("traceback", ()))
    match = MARKED_LINE.search(COLOUR.sub("", traceback))
    line = (match[1] or match[2] or "").strip() if match else ""
    return line[:LINE_CHARS_MAX] if line in cell.source else ""  # IPython shows a magic as the call that it becomes


def remove_folder(notebook: Any, folder: Path) -> None:
    """Make the paths in a notebook's tracebacks and warnings relative to a folder."""
    spellings = {f"{folder}{os.sep}", f"{folder.resolve()}{os.sep}"}
    if folder.is_relative_to(Path.home()):  # IPython abbreviates it
        spellings.add(f"{'~' / folder.relative_to(Path.home())}{os.sep}")
    spellings |= {repr(spelling)[1:-1] for spelling in spellings}  # as in the message of an OSError
    # A path begins after a colour's code, or after a character that cannot be part of a longer path.
    prefix = re.compile(rf"({COLOUR.pattern}|(?<![\w./\\-]))(?:{'|'.join(map(re.escape, spellings))})")
    for output in all_outputs(notebook):
        if output.get("output_type") == "error":
            output["evalue"] = prefix.sub(r"\1", output["evalue"])
            output["traceback"] = [prefix.sub(r"\1", line) for line in output["traceback"]]
        elif output.get("name") == "stderr":
            output["text"] = prefix.sub(r"\1", output["text"])


def all_outputs(notebook: Any) -> Iterator[Any]:
    """Yield the outputs of the cells, of the widgets, and of their recorded states."""
    for output in (output for cell in notebook.cells for output in cell.get("outputs", ())):
        yield output
        if tree := output.get("metadata", {}).get(trees.FINDINGS, {}).get("tree"):
            yield from (part["state"] for part in trees.find(tree, "Shown"))
    for model in widget_models(notebook).values():
        if model["model_name"] == "OutputModel":
            yield from model["state"].get("outputs", ())
