"""Starts a book from a template. It needs nothing but Python."""

import shutil
from pathlib import Path

from bookstitch.config.config_files import TEMPLATE, has_files
from bookstitch.problems import BookError
from bookstitch.publishing import github_pages


def create(folder: Path, engine: str = "sphinx", *, course: bool = False) -> list[str]:
    """Copy the template for an engine into a new or empty folder, and return notes for the author. A course needs Sphinx."""
    if course and engine != "sphinx":
        raise BookError(["--course: its editable cell, exercise and figures work only in Sphinx; leave out --engine"])
    if folder.is_file() or has_files(folder):
        raise BookError([f"{folder}: already exists and is not an empty folder"])
    copy_template(engine, folder)
    if course:
        copy_template("course", folder)
        extra = "live"
    else:
        copy_template("demos", folder / "demos")
        extra = "" if engine == "sphinx" else engine
    if engine == "sphinx":
        with (folder / "conf.py").open("a", encoding="utf8", newline="\n") as configuration:
            configuration.write(f"{markdown_options()}\n")
    return github_pages.set_up(folder, extra)


def markdown_options() -> str:
    """Return the lines of `conf.py` that make Markdown read as on GitHub. Books from `new` and from `init` both get them."""
    return (TEMPLATE / "markdown.txt").read_text("utf8").rstrip()


def copy_template(name: str, target: Path) -> None:
    shutil.copytree(TEMPLATE / name, target, ignore=shutil.ignore_patterns("__pycache__"), dirs_exist_ok=True)
