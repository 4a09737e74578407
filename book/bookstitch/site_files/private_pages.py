"""Keeps private files from becoming pages, and finds the pages that the author holds back.

A page that the table of contents names is published on purpose. A pattern there, or Sphinx's habit of building every file, is not
such a purpose.
"""

from __future__ import annotations

import os
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

from sphinx.project import EXCLUDE_PATHS
from sphinx.util.matching import get_matching_files, patmatch

from bookstitch import privacy
from bookstitch.adoption import pages, toc_file
from bookstitch.config.settings import Settings
from bookstitch.files import PAGE_SUFFIXES, files
from bookstitch.notebooks.results import Result
from bookstitch.privacy.public import read_assignment
from bookstitch.privacy.solution_files import answer_files
from bookstitch.problems import BookError
from bookstitch.site_files.page_discovery import entries_of, exact_pattern
from bookstitch.site_files.site_record import SiteRecord
from bookstitch.site_files.site_update import withdraw
from bookstitch.stitching.build_state import Build

COMMENTED = "a pattern in _toc.yml lists it, but a comment there leaves it out; delete the comment, or narrow the pattern"
EXPORT_SUFFIXES = (".html", ".slides.html", ".pdf", ".tex", ".docx", ".ipynb.bak")
EXPORTED_SCRIPT = re.compile(rb"^# In\[", re.MULTILINE)  # nbconvert's mark of a cell
ORPHAN = re.compile(rb"""^\s*(:orphan:|"?orphan"?: *true)""", re.MULTILINE | re.IGNORECASE)  # a page that is unlisted on purpose
# With these extensions, a tool writes reStructuredText pages, which git usually ignores.
GENERATING_EXTENSIONS = {"sphinx.ext.autodoc", "sphinx.ext.autosummary", "autoapi.extension", "sphinx_gallery.gen_gallery"}


def hold_back(app: Any, config: Any, build: Build) -> None:
    """Exclude the private pages from the book, and tell `privacy` which files the author has left out. Raises `BookError`."""
    settings = build.settings
    suffixes = (*config.source_suffix, *app.registry.source_suffix)
    excluded_patterns = [*config.exclude_patterns, *config.templates_path, *EXCLUDE_PATHS]
    names = get_matching_files(settings.root, config.include_patterns, excluded_patterns)
    candidates = {settings.root / name for name in names if name.endswith(suffixes)}
    site_map = getattr(config, "external_site_map", None)
    candidates |= {settings.root / name for name in site_map or () if (settings.root / name).is_file()}
    lessons = {settings.root / path for path in pages.lessons(settings.root)} if settings.hides_unlisted else set()
    withdrawn_pages = left_out_of(settings, site_map, lessons & candidates) if site_map else set()

    unlisted_settings = replace(settings, withheld=dict.fromkeys(withdrawn_pages, privacy.UNLISTED))
    reason_by_page = privacy.why_private(unlisted_settings, candidates, as_pages=True)
    if GENERATING_EXTENSIONS.intersection(config.extensions):
        reason_by_page = {
            path: reason for path, reason in reason_by_page.items() if (path.suffix, reason) != (".rst", privacy.IGNORED)
        }
    reason_by_conflict = dict.fromkeys(commented_but_matched(settings, site_map) & candidates if site_map else (), COMMENTED)
    for path in named_pages(settings, {config.root_doc, *(site_map or ())}, candidates, set(reason_by_page)):
        reason = reason_by_page.pop(path)
        if reason == privacy.CHOSEN:
            reason_by_conflict[path] = f"is in the table of contents, but {reason}; take it out of one of them"
        elif reason != privacy.UNLISTED:
            build.private_by_rule[path] = reason
    if reason_by_conflict:
        if not build.dry and (record := SiteRecord.load(settings, Path(app.outdir))):
            withdraw(settings, Path(app.outdir), record, set(reason_by_conflict))
        raise BookError(f"{settings.name(path)}: {reason}" for path, reason in sorted(reason_by_conflict.items()))
    config.exclude_patterns = [*config.exclude_patterns, *(exact_pattern(settings, path) for path in sorted(reason_by_page))]
    build.excluded_pages = reason_by_page

    published_pages = candidates - reason_by_page.keys()
    held_demos = pages.held_back_demos(settings, published_pages, withdrawn_pages) if "bookstitch.toc" in app.extensions else set()
    demos = pages.numbered_notebooks(settings.notebooks) - held_demos
    held_files = in_all_formats(settings, withdrawn_pages | lessons | held_demos, published_pages | demos)
    build.settings = replace(settings, withheld=dict.fromkeys(held_files, privacy.UNLISTED))


def left_out_of(settings: Settings, site_map: Any, lessons: set[Path]) -> set[Path]:
    """Return the pages that were taken out of `_toc.yml`, and these lessons unless it lists them.

    Jupyter Book would build both kinds, unless it has `only_build_toc_files`.
    """
    paths = toc_file.withdrawn_pages(settings.root)
    for path in lessons:
        is_unlisted = path.suffix != ".rst" and names_of(settings, path).isdisjoint(site_map)
        if is_unlisted and os.access(path, os.R_OK) and not ORPHAN.search(path.read_bytes()):
            paths.add(path)
    for pattern in site_map.globs():
        paths -= {path for path in paths if any(patmatch(name, pattern) for name in names_of(settings, path))}
    return paths


def commented_but_matched(settings: Settings, site_map: Any) -> set[Path]:
    patterns = site_map.globs()
    paths = toc_file.withdrawn_pages(settings.root, only_commented=True) if patterns else set()
    return {path for path in paths if any(patmatch(name, pattern) for name in names_of(settings, path) for pattern in patterns)}


def names_of(settings: Settings, page: Path) -> set[str]:
    """Return the names by which a table of contents may list a page."""
    return {settings.name(page), settings.name(page.with_suffix(""))}


def named_pages(settings: Settings, toc_entries: set[str], candidates: set[Path], private_pages: set[Path]) -> set[Path]:
    """Return the private pages that `_toc.yml` names, or the toctree of a published page."""
    unnamed_pages = set(private_pages)
    unread_pages = candidates - private_pages
    while unnamed_pages:
        toc_entries |= {entry for page in unread_pages if os.access(page, os.R_OK) for entry in entries_of(settings, page)}
        unread_pages = {path for path in unnamed_pages if names_of(settings, path) & toc_entries}
        if not unread_pages:
            break
        unnamed_pages -= unread_pages
    return private_pages - unnamed_pages


def in_all_formats(settings: Settings, unlisted_pages: set[Path], shown_paths: set[Path]) -> set[Path]:
    """Return the unlisted pages with their Jupytext pairs and exports, unless the book shows them as a page or a demo."""
    published_stems = {privacy.real_path(settings, path).with_suffix("") for path in shown_paths}
    held_files = set()
    for page in unlisted_pages:
        if privacy.real_path(settings, page).with_suffix("") in published_stems:
            continue
        held_files.add(page)
        held_files.update(filter(Path.is_file, map(page.with_suffix, (*PAGE_SUFFIXES, *EXPORT_SUFFIXES))))
        held_files.update(filter(pages.is_lesson_notebook, map(page.with_suffix, pages.TEXT_NOTEBOOK_SUFFIXES)))
        held_files.update(files(page.with_name(f"{page.stem}_files")))
        script = page.with_suffix(".py")
        if script.is_file() and EXPORTED_SCRIPT.search(script.read_bytes()):
            held_files.add(script)
    return held_files


def withhold_answers(build: Build) -> None:
    """Tell `privacy` which files solutions write, once the notebooks have run. Assignments that are held back count too."""
    settings = build.settings
    held_assignments = filter(None, (read_assignment(settings, path) for path in {*settings.withheld, *build.excluded_pages}))
    held_results = [Result(replace(demo, saved=True, assignments="student"), demo.path) for demo in held_assignments]
    answers = dict.fromkeys(answer_files(settings, [*build.results.values(), *held_results]), privacy.ANSWER)
    build.settings = replace(settings, withheld={**settings.withheld, **answers})
