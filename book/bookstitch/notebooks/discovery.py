"""Finds the notebooks, and reads their numbers and options.

A demo is a file `NN-slug.ipynb` in the folder of notebooks, or its equivalent in a Jupytext format. The leading number is
what a marker asks for. Files are read once, here, and everything wrong with them is reported together.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from shlex import quote
from typing import Any

from bookstitch.config.options import is_number
from bookstitch.config.settings import Settings
from bookstitch.files import files
from bookstitch.notebooks.cell_options import take_options
from bookstitch.problems import BookError

FILE_NAME = re.compile(r"([0-9]+)(?:[-_ .].*)?\.\w+", re.DOTALL)
BINARY = re.compile(r"image/(png|jpeg|gif|webp|bmp)|application/pdf")  # the mime types that are stored in Base64
SWITCHES = ("alone", "unused", "saved")

# A Jupytext header or a cell mark tells a notebook from a chapter or a script with the same suffix.
HEADER = r"^(?:# )?---\n(?:(?!(?:# )?---).*\n)*?(?:# )?(?:jupyter|jupytext|kernelspec):"
SIGNS = {
    **dict.fromkeys((".md", ".myst"), re.compile(HEADER)),
    **dict.fromkeys((".Rmd", ".qmd"), re.compile(r"^```\{", re.MULTILINE)),
    **dict.fromkeys((".py", ".R", ".r", ".jl", ".sh"), re.compile(rf"{HEADER}|^# ?%%", re.MULTILINE)),
}


@dataclass(frozen=True)
class Demo:
    """One notebook as it stands in the source."""

    number: int
    path: Path
    content: dict[str, Any]  # as in an .ipynb
    alone: bool = False  # runs on its own, because it starts processes or measures time
    unused: bool = False  # no page needs to show it
    saved: bool = False  # is never executed: the book shows the outputs in its file
    timeout: float | None = None  # in seconds; overrides the book's timeout

    @property
    def code(self) -> list[dict[str, Any]]:
        """Its code cells."""
        return [cell for cell in self.content["cells"] if cell["cell_type"] == "code"]


def discover(settings: Settings) -> dict[int, Demo]:
    """Return all demos by number, in order. Raises `BookError` for names, numbers and files that cannot be used."""
    demos: dict[int, Demo] = {}
    problems: list[str] = []
    for path in sorted(set(settings.notebooks.glob("[!.]*")) - settings.pages, key=lambda path: (path.suffix != ".ipynb", path)):
        try:
            if is_numbered_notebook(path):
                demo = read_demo(settings, path)
                check_pair(demos.setdefault(demo.number, demo), demo)
            elif path.suffix == ".ipynb" and not settings.pages:
                raise ValueError("a demo's file name starts with its number: NN-slug.ipynb")
        except ValueError as error:
            problems.append(f"{settings.name(path)}: {error}")
    if problems := problems or [f"bookstitch_saved: {unknown_demo(settings, n, demos)}" for n in settings.saved if n not in demos]:
        raise BookError(problems)
    return dict(sorted(demos.items()))


def number_of(path: Path) -> int | None:
    match = FILE_NAME.fullmatch(path.name)
    return int(match[1]) if match else None


def is_numbered_notebook(path: Path) -> bool:
    if number_of(path) is None or path.is_dir():
        return False
    if path.suffix in SIGNS:
        return path.is_file() and bool(SIGNS[path.suffix].search(path.read_text("utf-8-sig", "replace")))
    return path.suffix == ".ipynb"


def read_demo(settings: Settings, path: Path) -> Demo:
    """Read a notebook and its options. Raises `ValueError`."""
    number = number_of(path)
    assert number is not None
    try:
        content = load(path)
    except (OSError, ValueError) as error:
        raise ValueError(f"not a notebook: {error}") from error
    options = dict(content.setdefault("metadata", {}).get("bookstitch", {}))
    for key, value in options.items():
        if key not in (*SWITCHES, "timeout"):
            raise ValueError(f"metadata: bookstitch has no option {key!r}; there are {', '.join(SWITCHES)} and timeout")
        if key == "timeout" and not (is_number(value) and value > 0):
            raise ValueError(f"metadata: timeout: {value!r} is not a number of seconds above 0")
        if key == "saved" and not isinstance(value, bool):
            raise ValueError(f"metadata: saved: {value!r} is not true or false")
    if number in settings.saved:
        options["saved"] = True
    return Demo(number, path, content, **options)


def check_pair(first: Demo, second: Demo) -> None:
    """Two files may share a number only if they are one notebook in two formats. Raises `ValueError` otherwise."""
    if first.path.stem != second.path.stem:
        raise ValueError(f"demo number {first.number} is already taken by {first.path.name}")
    if lines(first) != lines(second):
        raise ValueError(f"differs from its pair {first.path.name}; run `jupytext --sync` on it, or remove one of them")


def lines(demo: Demo) -> list[str]:
    return [line.rstrip() for cell in demo.content["cells"] for line in cell["source"].splitlines() if line.strip()]


def from_text(text: str, suffix: str) -> Any:
    """Convert a notebook in a Jupytext format to the data of an .ipynb. Raises `ValueError`."""
    import jupytext

    if re.search(r"^:::+\{code-cell\}", text, re.MULTILINE):
        raise ValueError("Jupytext reads a {code-cell} only between backticks, not between colons")
    is_myst = suffix == ".md" and re.search(r"^(kernelspec:|```\{code-cell\})", text, re.MULTILINE)
    try:
        notebook = jupytext.reads(text, "md:myst" if is_myst else {"extension": suffix})
    except Exception as error:  # each format's parser has errors of its own
        raise ValueError(" ".join(str(error).split())) from error
    return json.loads(json.dumps(notebook, default=str))


def load(path: Path) -> dict[str, Any]:
    """Return a version 4 notebook as plain data, with each source as one string. Raises `ValueError` for anything else."""
    text = path.read_text("utf-8-sig")
    content = json.loads(text) if path.suffix == ".ipynb" else from_text(text, path.suffix)
    if isinstance(content, dict) and (old := content.get("nbformat")) in (1, 2, 3):
        command = f"jupyter nbconvert --to notebook --inplace {quote(path.name)}"
        raise ValueError(f"it has the old format {old}; convert it to format 4 with `{command}`")
    if not isinstance(content, dict) or content.get("nbformat") != 4 or not isinstance(content.get("cells"), list):
        raise ValueError("expected a JSON object of nbformat 4 with a list of cells")
    parts = ("bookstitch", "kernelspec", "language_info", "jupytext")
    if not is_metadata(content) or not all(isinstance(content.get("metadata", {}).get(part, {}), dict) for part in parts):
        raise ValueError(f"its metadata, and {', '.join(parts)} in it, must be JSON objects")
    for number, cell in enumerate(content["cells"], 1):
        if not is_cell(cell):
            raise ValueError(f"cell {number} needs a cell_type, a source of text, and an object as metadata")
        cell["source"] = joined(cell["source"])
        if "outputs" in cell and not isinstance(cell["outputs"], list):
            cell["outputs"] = [cell["outputs"]] if cell["outputs"] else []
        if path.suffix != ".ipynb" and "load" in cell["metadata"]:  # a MyST-NB option of {code-cell}
            cell["source"] = (path.parent / str(cell["metadata"]["load"])).read_text("utf8")
        try:
            if cell["cell_type"] == "code":
                take_options(cell)
        except ValueError as error:
            raise ValueError(f"cell {number}: {error}") from error
    return content


def is_cell(cell: Any) -> bool:
    """Whether a cell has everything that the other modules rely on."""
    if not isinstance(cell, dict) or cell.get("cell_type") not in ("code", "markdown", "raw") or not is_metadata(cell):
        return False
    tags = cell.get("metadata", {}).get("tags", [])
    return is_text(cell.get("source")) and isinstance(tags, list) and is_text(tags)


def is_output(output: Any) -> bool:
    """Whether a saved output has everything that a page needs."""
    if not isinstance(output, dict) or not is_metadata(output):
        return False
    match output.get("output_type"), output.get("data"):
        case "stream", None:
            return isinstance(output.get("name"), str) and is_text(output.get("text"))
        case "error", None:
            return isinstance(output.get("traceback"), list) and is_text(output["traceback"]) and is_text(output.get("evalue", ""))
        case "display_data" | "execute_result", dict(data):
            return all(is_form(form, value) for form, value in data.items())
    return False


def is_form(form: str, value: Any) -> bool:
    """Whether a value fits its mime type."""
    if BINARY.fullmatch(form):
        try:
            return is_text(value) and bool(base64.b64decode(joined(value)))
        except ValueError:
            return False
    if form.endswith(("widget-view+json", "plotly.v1+json")):
        return isinstance(value, dict)
    return is_text(value) or not form.startswith(("text/", "image/", "application/javascript"))


def is_text(value: Any) -> bool:
    """Jupyter stores a text as one string or as a list of lines."""
    return all(isinstance(line, str) for line in (value if isinstance(value, list) else [value]))


def is_metadata(owner: dict[str, Any]) -> bool:
    return isinstance(owner.get("metadata", {}), dict)


def unknown_demo(settings: Settings, number: int, known: Iterable[int]) -> str:
    """Return the message for a marker whose notebook does not exist."""
    if not settings.notebooks.is_dir():
        return f"unknown demo number {number}; there is no folder {settings.name(settings.notebooks)} (bookstitch_notebooks)"
    for path in files(settings.notebooks):
        if number_of(path) != number:
            continue
        if is_numbered_notebook(path):
            why = "is in the table of contents" if path.parent == settings.notebooks else "is in a subfolder"
            return f"unknown demo number {number}; {settings.name(path)} {why}, so it is not a demo"
        if path.suffix in SIGNS and path not in settings.pages:
            return f"unknown demo number {number}; {settings.name(path)} has no Jupytext header, so it is not a notebook"
    return f"unknown demo number {number}; available demos: {', '.join(map(str, known)) or 'none'}"


def joined(text: str | list[str]) -> str:
    return text if isinstance(text, str) else "".join(text)
