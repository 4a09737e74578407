"""Keeps the author's secrets out of the site. Every route into the site asks `why_private`, below, about each file.

`public` hands a notebook to the site without its solutions. `data_files` chooses the files that code gets in a browser, with
the help of `import_path`, and `solution_files` those of an assignment. `leaks` finds the outputs that give away the machine.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from bookstitch import git
from bookstitch.config.config_files import MYST, is_adopted_course
from bookstitch.config.patterns import longest_match
from bookstitch.config.settings import Settings
from bookstitch.files import behind_links, is_inside
from bookstitch.notebooks import qmd
from bookstitch.notebooks.cell_options import hides_code
from bookstitch.notebooks.discovery import NOTEBOOK_SIGNS, is_notebook, load
from bookstitch.notebooks.quarto_project import is_for_quarto

# Each reason completes the sentence "It is not published, because ...".
CHOSEN = "bookstitch_private names it"
UNLISTED = "the table of contents leaves it out"
ANSWER = "a solution writes it"
GRADING = "it is students' work, or serves to grade it"
OUTSIDE = "it lies outside the book"
IGNORED = "git ignores it"
HIDDEN = "it is hidden"
HIDDEN_CODE = "its page hides a part of it"  # Quarto publishes no source, so the author counts on that

HIDDEN_IN_MYST = re.compile(r'(?m)^[\s"]*(?::hidden:|\+\+\+.*remove-cell)')
EDITORS_COPY = re.compile(r".*(~|\.orig)|#.*#")  # of a file that may be private, or have a solution
STUDENTS_WORK = {"submitted", "autograded", "submissions", "gradebook.db"}
NBGRADER_FOLDERS = {"feedback", "solution", "source_with_tests", "exchange"}  # these lie beside `source`


def why_private(settings: Settings, paths: Iterable[Path], *, as_pages: bool = False) -> dict[Path, str]:
    """Return the private ones among these absolute paths, each with the reason. A symbolic link is judged by its target too.

    With ``as_pages``, the question is whether the files may become pages, and not whether readers may get them.
    """
    paths = [path for path in paths if not is_public_by_choice(settings, path)]
    if not paths:
        return {}
    homes = home_folders(settings)
    reason_by_path = {}
    paths_by_home: dict[Path, list[Path]] = defaultdict(list)
    reason_by_place = dict.fromkeys(homes, "")
    linked_paths = behind_links(paths)
    for path in paths:
        reason = reason_in_place(settings, path, reason_by_place)
        if not reason and path in linked_paths:
            reason = reason_in_place(settings, real_path(settings, path), reason_by_place)
        if reason:
            reason_by_path[path] = reason
        else:
            paths_by_home[next(home for home in homes if is_inside(path, home))].append(path)
    for home, home_paths in paths_by_home.items():
        reason_by_path |= dict.fromkeys(git.ignored(home_paths, home), IGNORED)
    if as_pages:
        return reason_by_path
    return {path: HIDDEN_CODE for path in paths if has_secret_code(settings, path)} | reason_by_path


def has_secret_code(settings: Settings, path: Path) -> bool:
    """Whether Quarto or Jupyter Book 2 hides a part of a page, or may if the file is unreadable, and it is not listed as public."""
    may_be_page = path.suffix in (".ipynb", *NOTEBOOK_SIGNS) and os.path.isfile(path) and os.access(path, os.R_OK)
    if not may_be_page or is_public_by_choice(settings, path):
        return False
    text = path.read_text("utf8", "replace")
    if HIDDEN_IN_MYST.search(text) and (settings.root / MYST).is_file() and is_adopted_course(settings.root / "conf.py"):
        return True
    is_quarto = is_for_quarto(path)  # its switches may stand in other files
    if not (is_quarto or qmd.SIGN_OF_HIDDEN_CODE.search(text)):
        return False
    if not is_notebook(path):
        return is_quarto and path.suffix == ".md" and qmd.hides_prose(text)
    try:
        notebook = load(path, upgrade=True)
    except (OSError, ValueError):
        return True
    return hides_code(notebook) or (is_quarto and any(qmd.hides_prose(cell["source"]) for cell in notebook["cells"]))


def home_folders(settings: Settings) -> list[Path]:
    """Return the folders that a book may publish from. A book in `docs` may link to `../examples` in its repository."""
    libraries = [source if source.is_dir() else source.parent for source in settings.sources]
    return [settings.root, settings.notebooks, settings.notebooks.resolve(), git.repository_top(settings.root), *libraries]


def real_path(settings: Settings, path: Path) -> Path:
    """Return a path without symbolic links, except for those that lead to the book's own folder."""
    target = Path(os.path.realpath(path))
    real_root = settings.root.resolve()
    return settings.root / target.relative_to(real_root) if target.is_relative_to(real_root) else target


def reason_in_place(settings: Settings, path: Path, reason_by_place: dict[Path, str]) -> str:
    """Return why a path is private whatever git says, or an empty string."""
    if settings.private and longest_match(settings, settings.private, path):
        return CHOSEN
    return settings.withheld.get(path) or reason_of_place(path, reason_by_place)


def reason_of_place(path: Path, reason_by_place: dict[Path, str]) -> str:
    """Return why its name or its folders make a path private. ``reason_by_place`` starts with the homes, and keeps each answer."""
    if path not in reason_by_place:
        reason = reason_of_place(path.parent, reason_by_place) if path.name else OUTSIDE
        if reason != OUTSIDE and serves_grading(path):
            reason = GRADING
        reason_by_place[path] = reason or (HIDDEN if path.name.startswith(".") or EDITORS_COPY.fullmatch(path.name) else "")
    return reason_by_place[path]


def serves_grading(path: Path) -> bool:
    """Whether nbgrader or otter keeps students' work, grades or hidden tests in this file or folder."""
    if path.name in NBGRADER_FOLDERS:
        return any(path.parent.glob("source/**/*.ipynb"))
    if path.name == "autograder":
        return path.with_name("student").is_dir()
    return path.name.lower() in STUDENTS_WORK


def is_public_by_choice(settings: Settings, path: Path) -> bool:
    """Whether `bookstitch_public` names a file, and more exactly than `bookstitch_private` does."""
    if not settings.public:
        return False
    if f"/{settings.name(path)}" in set(settings.public) - set(settings.private):  # no pattern is as exact, however long
        return True
    # `data/` does not mean `data/.env` or `data/submitted`: an entry has to spell those out.
    steps = [step for step in (path, *path.parents) if not settings.root.is_relative_to(step)]
    guarded_names = {step.name for step in steps if step.name.startswith(".") or serves_grading(step)}
    entries = [entry for entry in settings.public if all(name in entry for name in guarded_names)]
    return longest_match(settings, entries, path) > longest_match(settings, settings.private, path)
