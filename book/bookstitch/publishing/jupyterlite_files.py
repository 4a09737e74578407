"""Lays out the files of JupyterLite: the notebooks, the rest of their folder, and the data that they use elsewhere in the book.

The demos lie at the top, unless one of them uses a file outside their folder. Then JupyterLite has the book's own layout.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from bookstitch import privacy
from bookstitch.browser import data_files
from bookstitch.config.settings import Settings
from bookstitch.files import PAGE_SUFFIXES, files
from bookstitch.notebooks import named_files
from bookstitch.notebooks.assignments import is_assignment
from bookstitch.notebooks.discovery import is_numbered_notebook
from bookstitch.notebooks.public import for_readers, public_file
from bookstitch.notebooks.runner import Result
from bookstitch.notebooks.solution_files import data_files_for_students
from bookstitch.publishing.notebook_links import needs_processes


class Layout(NamedTuple):
    """The layout of the files in JupyterLite."""

    source_by_lite_path: dict[Path, Path]  # the file to publish, by its path there
    moved_notebooks: dict[str, str]  # the path of a notebook there, by the name in its links, if the two differ
    warnings: list[str]  # one for each file that a notebook needs, and does not get
    reasons: list[tuple[Path, str]]  # each of the author's files there, with why it is there


def lay_out(settings: Settings, results: Collection[Result]) -> Layout:
    """Return the layout for these notebooks."""
    chapter_files: set[Path] = set()
    demo_files = {path for path in files(settings.notebooks) if not is_numbered_notebook(path) and path not in settings.pages}
    demo_files -= data_files.withheld_files(settings, demo_files).keys()
    warnings = []
    reasons = [(path, "in JupyterLite, with the folder of demos") for path in sorted(demo_files)]
    for result in results:
        paths, problems = files_of(settings, result)
        reasons.append((result.demo.path, "in JupyterLite"))
        reasons += [(path, f"in JupyterLite, for {settings.name(result.demo.path)}") for path in sorted(paths)]
        if result.demo.is_chapter:
            chapter_files.update(paths)
        else:
            demo_files.update(paths)
        warnings += [f"{settings.name(result.demo.path)}: cannot run in JupyterLite: {problem}" for problem in problems]

    is_flat = all(path.is_relative_to(settings.notebooks) for path in demo_files)
    chapters_top = settings.root if is_flat else data_files.top_folder(settings)
    demos_top = settings.notebooks if is_flat else chapters_top
    source_by_lite_path = by_relative_path(chapter_files, chapters_top) | by_relative_path(demo_files, demos_top)
    moved_notebooks = {}
    for demo in (result.demo for result in results):
        folder = settings.root.relative_to(chapters_top) if demo.is_chapter else settings.notebooks.relative_to(demos_top)
        if folder.parts:
            moved_notebooks[demo.ipynb_name] = (folder / demo.ipynb_name).as_posix()
    public_files = {lite_path: public_file(settings, path) for lite_path, path in source_by_lite_path.items()}
    return Layout(public_files, moved_notebooks, warnings, reasons)


def by_relative_path(paths: Iterable[Path], top_folder: Path) -> dict[Path, Path]:
    return {path.relative_to(top_folder): path for path in paths if path.is_relative_to(top_folder)}


def files_of(settings: Settings, result: Result) -> tuple[set[Path], list[str]]:
    """Return the files that a notebook's public version names or has read, and a sentence for each one that is withheld."""
    demo = result.demo
    cells = for_readers(settings, demo, demo.content)["cells"]
    code_sources = [cell["source"] for cell in cells if cell["cell_type"] == "code"]
    prose_sources = [cell["source"] for cell in cells if cell["cell_type"] == "markdown"]
    named_paths = {*data_files.files_named_in(settings, result, code_sources), *data_files_for_students(demo)}
    read_paths = data_files.files_read_by(settings, result)
    linked_paths = named_files.in_prose(demo.path.parent, prose_sources)
    if not demo.is_chapter:
        linked_paths = [path for path in linked_paths if path.suffix not in PAGE_SUFFIXES]
    # A hidden test of an assignment may read the answers.
    paths = {*named_paths, *linked_paths} if is_assignment(demo.content) else {*named_paths, *linked_paths, *read_paths}
    withheld_files = data_files.withheld_files(settings, paths)

    # Libraries read files too, and code also names the files that it writes. Neither kind is missed.
    all_sources = code_sources + data_files.module_sources(named_paths)
    needed_paths = (named_paths & read_paths) | data_files.mentioned_files(read_paths, all_sources, settings.root)
    needed_paths |= {path for path in named_paths if demo.saved or withheld_files.get(path) == privacy.OUTSIDE}
    missed_files = {}
    if not needs_processes(demo):
        missed_files = {path: reason for path, reason in withheld_files.items() if path in needed_paths}
    return paths - withheld_files.keys(), data_files.describe_withheld(settings, missed_files)
