"""The two ways by which a notebook reaches the site: as cells (`public_notebook`), and as a file (`public_file`).

Both go through `assignments.public_version`, so no page, download or copy has a solution that the teacher has not released.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import nbformat

from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.files import modified, replace
from bookstitch.notebooks.assignments import is_assignment, public_version
from bookstitch.notebooks.discovery import Demo, empty_notebook, is_notebook, read_notebook
from bookstitch.notebooks.runner import Result, prepared, with_outputs

SIGNS_OF_MARKS = re.compile(rb"nbgrader|solution|hidden|mark scheme", re.IGNORECASE)


def edition(settings: Settings, demo: Demo) -> str:
    """Return which of `options.ASSIGNMENTS` applies to a notebook."""
    return demo.assignments or settings.assignments


def public_notebook(settings: Settings, result: Result, *, dry: bool = False) -> Any:
    """Return the notebook that readers see. A dry build has no result, and gets only saved outputs."""
    notebook = prepared(settings, result.demo) if dry else with_outputs(settings, result)
    return for_readers(settings, result.demo, notebook)


def for_readers(settings: Settings, demo: Demo, notebook: Any) -> Any:
    if not is_assignment(notebook):
        return notebook
    return public_version(notebook, solutions=edition(settings, demo) == "solutions")


def has_secrets(settings: Settings, demo: Demo) -> bool:
    """Whether a notebook's own file has text that readers must not see."""
    public_cells = for_readers(settings, demo, demo.content)["cells"]
    return [cell["source"] for cell in public_cells] != [cell["source"] for cell in demo.content["cells"]]


def public_file(settings: Settings, path: Path) -> Path:
    """Return the file to publish for any file of the author's: itself, or the public version of an assignment, in the cache."""
    if path.is_relative_to(settings.cache) or not modified(path) or not is_notebook(path):
        return path
    name = settings.name(path)
    try:
        demo = read_notebook(settings, path, name)
    except ValueError:
        if not SIGNS_OF_MARKS.search(path.read_bytes()):
            return path
        content = empty_notebook()  # nobody can tell where its secrets end
    else:
        if not is_assignment(demo.content):
            return path
        content = for_readers(settings, demo, demo.content)
    copy = settings.cache / "public" / digest(name) / path.name
    write_if_changed(copy, file_text(content, path.suffix))
    return copy


def file_text(content: dict[str, Any], suffix: str) -> str:
    if suffix == ".ipynb":
        return json.dumps(content, indent=1, default=str) + "\n"
    import jupytext

    return str(jupytext.writes(nbformat.from_dict(content), "md:myst" if suffix == ".md" else {"extension": suffix}))


def write_if_changed(path: Path, text: str) -> None:
    """Write a file, unless it has this text. A newer file would make Sphinx read its page again."""
    if not path.exists() or path.read_text("utf8") != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        replace(path, text)
