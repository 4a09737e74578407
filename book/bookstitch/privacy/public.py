"""The two ways by which a notebook reaches the site: as cells (`public_notebook`), and as a file (`public_file`).

Both go through `assignments.public_version`, so no page, download or copy has a solution that the teacher has not released.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from pathlib import Path
from typing import Any

import nbformat

from bookstitch.assignments.nbgrader_config import delimiters_for
from bookstitch.assignments.public_version import (
    MarkError,
    fault_in_marks,
    has_solutions,
    is_assignment,
    loses_listed_code,
    note_delimiters,
    public_version,
)
from bookstitch.assignments.regions import code_before_mark
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.files import is_inside, write_atomically
from bookstitch.notebooks import qmd
from bookstitch.notebooks.discovery import Notebook, empty_notebook, is_notebook, load, read_notebook
from bookstitch.notebooks.results import Result, prepare_notebook, with_outputs
from bookstitch.prose.divs import REMOVING_TAGS
from bookstitch.widgets.trees import FINDINGS

SIGNS_OF_MARKS = re.compile(rb"""(BEGIN|END) (SOLUTION|HIDDEN TEST|MARK SCHEME|TESTS)|# ?SOLUTION|nbgrader["']?\s*[:=]""")
# Colab notes a user's name and picture in each cell. papermill and editors note paths and times.
TRACES = {"colab", "executionInfo", "outputId", "papermill", "interpreter", "vscode", "ExecuteTime"}
SAME_ADDRESS = "same-address"  # the cache's folder for the copies that keep their originals' addresses in `_downloads`
SCRIPT_LANGUAGES = {".py": "python", ".r": "r", ".jl": "julia", ".m": "matlab", ".java": "java", ".c": "c", ".cpp": "c++"}
SCRIPT_LANGUAGES |= {".h": "c", ".js": "javascript", ".rs": "rust", ".scala": "scala", ".sh": "bash", ".sql": "sql"}
SCRIPT_LANGUAGES |= {".ts": "javascript", ".go": "c", ".cs": "c", ".hpp": "c++", ".f90": "fortran", ".tex": "latex"}
MARKED_TEXT_SUFFIXES = (".md", ".rst", ".qmd", ".rmd")


def assignment_mode(settings: Settings, demo: Notebook) -> str:
    """Return which of `rules.ASSIGNMENTS` applies to a notebook."""
    return demo.assignments or settings.assignments or "student"


def public_notebook(settings: Settings, result: Result, *, dry: bool = False) -> Any:
    """Return the notebook that readers see. A dry build has no result, and gets only saved outputs."""
    notebook = prepare_notebook(settings, result.demo) if dry else with_outputs(settings, result)
    return for_readers(settings, result.demo, notebook)


def for_readers(settings: Settings, demo: Notebook, notebook: Any) -> Any:
    if not is_assignment(notebook):
        return notebook
    return public_version(notebook, solutions=assignment_mode(settings, demo) == "solutions")


def has_secrets(settings: Settings, demo: Notebook) -> bool:
    """Whether a notebook's own file has text that readers must not see."""
    readers_notebook = for_readers(settings, demo, demo.content)
    if assignment_mode(settings, demo) == "solutions":
        return lines_without_marks(readers_notebook) != lines_without_marks(demo.content)
    return [cell["source"] for cell in readers_notebook["cells"]] != [cell["source"] for cell in demo.content["cells"]]


def lines_without_marks(notebook: Any) -> list[str]:
    mark = "(BEGIN|END) SOLUTION"
    lines = (code_before_mark(line, mark) or line for cell in notebook["cells"] for line in cell["source"].splitlines())
    return [line for line in lines if not re.search(mark, line)]


def shows_solutions(settings: Settings, demo: Notebook) -> bool:
    return assignment_mode(settings, demo) == "solutions" and has_solutions(demo.content)


def teacher_notice(settings: Settings, demo: Notebook) -> str:
    """Return what a teacher must be told about an assignment in the site, or an empty string."""
    fault = demo.read_error or fault_in_marks(demo.content)
    if fault:
        return f"{fault}; readers get an empty file"
    if shows_solutions(settings, demo):  # a copy of a sheet, or of the course, inherits that choice
        chooser = "the notebook's metadata" if demo.assignments else "bookstitch_assignments"
        return f"the solutions are published, as {chooser} asks"
    if loses_listed_code(demo.content):
        return "the marked lines of a listing are left out; to quote the delimiters, give its fence the language `text`"
    if demo.assignments or settings.assignments or not has_secrets(settings, demo):
        return ""
    return 'solutions, hidden tests and the outputs after them are left out; set bookstitch_assignments to "student" or "solutions"'


def read_assignment(settings: Settings, path: Path) -> Notebook | None:
    """Return any file of the author's as a notebook, if it has marks. One that cannot be read is empty, and has a `read_error`."""
    if is_inside(path, settings.cache) or not os.path.exists(path):
        return None
    name = settings.name(path)
    try:
        if is_notebook(path):
            demo = read_notebook(settings, path, name)
        elif may_be_marked_text(path):
            demo = Notebook(name, path, text_as_notebook(path))
        elif path.suffix == ".html" and settings.assignments != "solutions" and is_export_with_solution(path):
            return Notebook(name, path, empty_notebook(), read_error="is an export with a solution, which cannot be taken out")
        else:
            return None
    except ValueError as error:
        has_marks = isinstance(error, MarkError) or SIGNS_OF_MARKS.search(ascii_bytes(path))
        return Notebook(name, path, empty_notebook(), read_error=str(error)) if has_marks else None
    return demo if is_assignment(demo.content) else None


def is_export_with_solution(path: Path) -> bool:
    content = path.read_bytes() if os.path.isfile(path) and os.access(path, os.R_OK) else b""
    return all(mark in content for mark in (b"# BEGIN SOLUTION", b"# END SOLUTION", b"<pre"))


def is_script(path: Path) -> bool:
    return path.suffix.lower() in SCRIPT_LANGUAGES and path.is_file()


def ascii_bytes(path: Path) -> bytes:
    """Return a file's content without the NULs that UTF-16 puts between the letters of a mark."""
    return path.read_bytes().replace(b"\0", b"")


def may_be_marked_text(path: Path) -> bool:
    """Whether a script or a page's text is worth reading for marks. A library has hundreds that are not."""
    if (
        not (is_script(path) or path.suffix.lower() in MARKED_TEXT_SUFFIXES)
        or not os.path.isfile(path)
        or not os.access(path, os.R_OK)
    ):
        return False
    content = ascii_bytes(path)
    return b"SOLUTION" in content.upper() or b"BEGIN " in content or bool(delimiters_for(path))


def text_as_notebook(path: Path) -> dict[str, Any]:
    """Return a script or a Markdown text as one cell. Raises `ValueError`."""
    cell: dict[str, Any] = {
        "cell_type": "code" if is_script(path) else "markdown",
        "metadata": {},
        "source": path.read_text("utf-8-sig"),
    }
    notebook = {"cells": [cell], "metadata": {"language_info": {"name": SCRIPT_LANGUAGES.get(path.suffix.lower())}}}
    note_delimiters(notebook, path)
    if fault := fault_in_marks(notebook):
        raise MarkError(fault.removeprefix("cell 1: "))
    return notebook


def public_file(settings: Settings, path: Path) -> Path:
    """Return the file to publish for any file of the author's: itself, or the public version of a notebook, in the cache."""
    if demo := read_assignment(settings, path):
        return public_copy(settings, demo)
    if is_inside(path, settings.cache) or not os.access(path, os.R_OK) or not is_notebook(path):
        return path
    try:
        content = load(path)
    except (OSError, ValueError):
        return path
    if without_traces(content) != content:
        return public_copy(settings, Notebook(settings.name(path), path, content))
    if for_download(content) == content:
        return path
    address = hashlib.md5(settings.name(path).encode(), usedforsecurity=False).hexdigest()  # Sphinx's folder for the original
    copy = settings.cache / SAME_ADDRESS / address / path.name
    write_if_changed(copy, file_text(for_download(content), path.suffix))
    return copy


def for_download(notebook: Any) -> dict[str, Any]:
    """Return a notebook without its traces and the prose that its page removes. Removed code stays, as other cells may need it."""
    cells = [cell for cell in notebook["cells"] if cell["cell_type"] == "code" or not is_removed(cell)]
    return without_traces({**notebook, "cells": cells})


def without_traces(notebook: Any) -> dict[str, Any]:
    """Return a notebook without the metadata that says who ran it, when and where, and without the records of its widgets."""

    def cleaned(part: dict[str, Any]) -> dict[str, Any]:
        metadata = {key: value for key, value in part.get("metadata", {}).items() if key not in TRACES}
        if isinstance(part.get("outputs"), list):
            part = {**part, "outputs": list(map(without_findings, part["outputs"]))}
        return {**part, "metadata": metadata}

    return cleaned({**notebook, "cells": list(map(cleaned, notebook["cells"]))})


def is_removed(cell: Any) -> bool:
    return not REMOVING_TAGS.isdisjoint(cell.get("metadata", {}).get("tags", ()))


def without_findings(output: Any) -> Any:
    has_findings = isinstance(output, dict) and isinstance(output.get("metadata"), dict) and FINDINGS in output["metadata"]
    return (
        {**output, "metadata": {key: value for key, value in output["metadata"].items() if key != FINDINGS}}
        if has_findings
        else output
    )


def public_copy(settings: Settings, demo: Notebook) -> Path:
    """Return the file to publish for what `read_assignment` gave."""
    copy = settings.cache / "public" / digest(demo.key) / demo.path.name
    write_if_changed(copy, text_of(demo, for_download(for_readers(settings, demo, demo.content))))
    return copy


def text_of(demo: Notebook, content: dict[str, Any]) -> str:
    """Return some version of what `read_assignment` gave, in the format of its file."""
    if demo.path.suffix == ".ipynb" or (is_notebook(demo.path) and not demo.read_error):
        return file_text(content, demo.path.suffix)
    return "".join(cell["source"] for cell in content["cells"])


def file_text(content: dict[str, Any], suffix: str) -> str:
    if suffix == ".ipynb":
        return json.dumps(content, indent=1, default=str) + "\n"
    if suffix == ".qmd":
        return qmd.write(content)
    import jupytext

    return str(jupytext.writes(nbformat.from_dict(content), "md:myst" if suffix == ".md" else {"extension": suffix}))


def write_if_changed(path: Path, text: str) -> None:
    """Write a file, unless it has this text. A newer file would make Sphinx read its page again."""
    if not path.exists() or path.read_text("utf8") != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, text)
