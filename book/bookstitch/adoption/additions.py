"""`bookstitch add`: lists the pages that the author names in `_toc.yml`, and no others. Any other new file may be an exam."""

from __future__ import annotations

from pathlib import Path

from bookstitch import advice
from bookstitch.adoption import course, listings, pages, repository, toc_file, toc_insertion
from bookstitch.adoption.outline import Outline
from bookstitch.config.config_files import is_adopted_course
from bookstitch.files import write_atomically
from bookstitch.problems import BookError


def add(root: Path, paths: list[Path]) -> list[str]:
    """List the pages in these files and folders, and return what there is to tell the author. All paths are absolute.

    Raises `BookError` before it writes anything, if a path is wrong or if nothing in the paths can be published.
    """
    configuration = root / "conf.py"
    toc_path = root / toc_file.NAME
    if not is_adopted_course(configuration):
        raise BookError([f"{root}: `init` did not write this book's table of contents; add the pages to it by hand"])
    named_paths = [path_in_book(root, path) for path in paths]
    settings = course.settings_for(configuration)
    survey = pages.survey(settings, toc_file.known_pages(root))
    toc_text = toc_file.read_text(toc_path)
    named_files = [file for file in (*survey.pages, *survey.reason_by_omitted_file) if any(map(file.is_relative_to, named_paths))]
    if not named_files:
        raise BookError(f"{path.as_posix()}: has no notebook or text that can be a page" for path in named_paths)

    unlisted_files = toc_file.unlisted_pages(toc_file.without_comments(toc_text), named_files)
    reason_by_file = why_held_back(root, toc_text, unlisted_files, named_paths) | survey.reason_by_omitted_file
    notes = [f"Left out {file.as_posix()}: {reason_by_file[file]}" for file in unlisted_files if file in reason_by_file]
    new_pages = [file for file in unlisted_files if file not in reason_by_file]
    if not new_pages and unlisted_files == named_files:
        raise BookError(map(advice.printable, notes))
    if not new_pages:
        return [*notes, listings.NO_NEW_PAGES]

    write_atomically(toc_path, toc_insertion.with_pages(toc_text, Outline(root, survey.pages), new_pages))
    toc_file.remember_pages(root, new_pages)
    new_paths = [root / page for page in new_pages]
    return [
        *notes,
        *listings.page_listing(new_pages),
        *listings.notes_on_gone_files(root, toc_text),
        *repository.guard(settings, new_paths),
        *course.notes_on_answer_cells(configuration, new_paths),
    ]


def path_in_book(root: Path, path: Path) -> Path:
    """Return a path from the book's folder, as `pages.survey` spells it. Raises `BookError`."""
    if not path.exists():
        raise BookError([f"{path}: there is no such file or folder"])
    if path.resolve().is_relative_to(root.resolve()):
        return path.resolve().relative_to(root.resolve())
    if path.is_relative_to(root):  # a link that leads out of the book
        return path.relative_to(root)
    raise BookError([f"{path}: is not in the book's folder, {root}"])


def why_held_back(root: Path, toc_text: str, unlisted_files: list[Path], named_paths: list[Path]) -> dict[Path, str]:
    """Return the files that the author has taken out of the table of contents, each with the way back in."""
    files_without_line = toc_file.unlisted_pages(toc_text, unlisted_files)
    withdrawn_stems = {path.with_suffix("") for path in toc_file.withdrawn_pages(root)}  # a Jupytext pair is held back whole
    reason_by_file = {}
    for file in unlisted_files:
        if file not in files_without_line:
            reason_by_file[file] = f"its line in {toc_file.NAME} is commented out; to publish it, remove the #"
        elif root / file.with_suffix("") in withdrawn_stems and named_paths != [file]:  # the shell may have expanded a pattern
            reason_by_file[file] = f"you took it out of {toc_file.NAME}; to publish it, add this file alone"
    return reason_by_file
