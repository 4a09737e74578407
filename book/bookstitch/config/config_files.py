"""Starts a book from a template, and tells which engine builds a book: Sphinx, or Jupyter Book 2."""

from __future__ import annotations

import shutil
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from bookstitch.problems import BookError
from bookstitch.publishing import github_pages

TEMPLATE = Path(__file__).parents[1] / "template"
MYST = "myst.yml"
LOADER = "bookstitch.mjs"  # the file in a book that hands Jupyter Book 2 over to `mystmd`


def create(folder: Path, engine: str = "sphinx", *, course: bool = False) -> None:
    """Copy the template for an engine into a new or empty folder. A course shows every feature, and needs Sphinx."""
    if course and engine != "sphinx":
        raise BookError(["--course: its editable cell, exercise and figures work only in Sphinx; leave out --engine"])
    if folder.exists() and (not folder.is_dir() or any(not each.name.startswith(".") for each in folder.iterdir())):
        raise BookError([f"{folder}: already exists and is not an empty folder"])
    for part, target in [(engine, folder), ("course", folder) if course else ("demos", folder / "demos")]:
        shutil.copytree(TEMPLATE / part, target, ignore=shutil.ignore_patterns("__pycache__"), dirs_exist_ok=True)
    github_pages.set_up(folder, "live" if course else "" if engine == "sphinx" else engine)


def configuration_file(root: Path) -> str:
    """Return the name of the file that configures the book. Raises `BookError` if there is none that can be used.

    A book for Sphinx may have a `myst.yml` only to stop Jupyter Book 2, so that file comes last.
    """
    if (root / "_config.yml").exists() and find_spec("jupyter_book") and find_spec("jupyter_book.config"):
        return "_config.yml"
    if (root / "conf.py").exists():
        return "conf.py"
    if (root / "_config.yml").exists() and not ((root / MYST).exists() and (root / LOADER).exists()):
        raise BookError(["_config.yml: this book needs Jupyter Book 1: pip install 'jupyter-book<2'"])
    if (root / MYST).exists():
        return MYST
    raise BookError([f"{root}: has neither _config.yml nor conf.py nor {MYST}; run this in the book's folder, or pass --root"])


def read_yaml(path: Path) -> dict[str, Any]:
    """Read a mapping from a file; an empty file gives an empty mapping. Raises `BookError` with the file's name."""
    import yaml  # here, so that `new` needs nothing but Python

    try:
        content = yaml.safe_load(path.read_text("utf8"))
    except (OSError, UnicodeDecodeError, yaml.YAMLError) as error:
        raise BookError([f"{path.name}: cannot be read: {' '.join(str(error).split())}"]) from error
    if not isinstance(content or {}, dict):
        raise BookError([f"{path.name}: is not a mapping"])
    return content or {}
