"""Tells the author which pages `_toc.yml` publishes, and which of its files are gone."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from sphinx.util.matching import Matcher

from bookstitch.adoption import (
    pages,
    toc_file,
)
from bookstitch.config.config_files import (
    literal_options,
)
from bookstitch.names import by_folder, sort_key

NO_NEW_PAGES = f"There are no new pages for {toc_file.NAME}."


def listed_pages(root: Path) -> list[Path]:
    """Return the files that `_toc.yml` lists, or all that Sphinx would take for pages if the book has no such file."""
    candidates = pages.candidate_pages(root)
    if not (root / toc_file.NAME).is_file():
        is_excluded = Matcher(literal_options(root / "conf.py").get("exclude_patterns", ()))
        return [root / page for page in candidates if not any(is_excluded(path.as_posix()) for path in (page, *page.parents[:-1]))]
    toc_text = toc_file.without_comments((root / toc_file.NAME).read_text("utf8", "replace"))
    unlisted_pages = set(toc_file.unlisted_pages(toc_text, candidates))
    return [root / page for page in candidates if page not in unlisted_pages]


def page_listing(page_paths: Iterable[Path], remedy: str = f"delete its line in {toc_file.NAME}") -> list[str]:
    return [f"These pages will be published. If one is secret, {remedy}:", *lines_by_folder(page_paths)]


def lines_by_folder(page_paths: Iterable[Path]) -> list[str]:
    names_by_folder = by_folder(page.as_posix() for page in sorted(page_paths, key=lambda page: sort_key(page.stem)))
    return [f"  {folder}: {', '.join(names)}" for folder, names in names_by_folder.items()]


def notes_on_gone_files(root: Path, toc_text: str) -> list[str]:
    gone_names = [name for name in toc_file.listed_names(toc_text.splitlines()) if is_gone(root, name)]
    return [f"{toc_file.NAME} lists {name}, which is gone. Delete its line." for name in gone_names]


def is_gone(root: Path, name: str) -> bool:
    """Whether a line of the table of contents names a file that does not exist. The line may have a pattern, or no suffix."""
    is_pattern = "*" in name or "?" in name
    return not is_pattern and not any((root / f"{name}{suffix}").is_file() for suffix in ("", *pages.SUFFIXES))
