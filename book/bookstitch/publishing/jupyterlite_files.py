"""Lays out the files of JupyterLite: the notebooks, the rest of their folder, and the data that they use elsewhere in the book.

The demos lie at the top, unless one of them uses a file outside their folder. Then JupyterLite has the book's own layout.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from bookstitch.config.settings import Settings
from bookstitch.notebooks.results import Result
from bookstitch.privacy import data_files
from bookstitch.privacy.public import public_file
from bookstitch.publishing.notebook_files import by_relative_path, files_beside_demos, files_of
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
    demo_files = files_beside_demos(settings)
    warnings = []
    verdicts: dict[Path, str] = {}
    reasons = [(path, "in JupyterLite, with the folder of demos") for path in sorted(demo_files)]
    for result in results:
        paths, missing_files = files_of(settings, result, verdicts)
        problems = [] if needs_processes(result.demo) else data_files.describe_withheld(settings, missing_files)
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
