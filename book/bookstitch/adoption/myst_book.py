"""Reads the book that a `myst.yml` declares."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from bookstitch.adoption import pages
from bookstitch.adoption.declared import NUMBERS, DeclaredBook, Entry, checked, declared_file, one_or_many, pages_in, text_of
from bookstitch.config.config_files import MYST, read_yaml
from bookstitch.config.myst_config import bases_of, macros_of, matching_paths, project_of
from bookstitch.files import files
from bookstitch.problems import BookError

TOC = f"{MYST}: project.toc"
UNSUPPORTED_KEYS = ("plugins", "abbreviations", "references", "parts", "abstract", "static_files", "subtitle", "license")
CHAPTER_NUMBERING = ("all", "title", "titles")  # the keys of `numbering` that number pages
MARKDOWN_OPTIONS = """\
# Markdown as in Jupyter Book 2:
myst_enable_extensions += ["deflist"]
myst_disable_syntax = []  # a line that begins with % is a comment
myst_dmath_allow_digits = True
myst_url_schemes = dict.fromkeys(["http", "https", "mailto", "ftp"]) | {
    "doi": {"url": "https://doi.org/{{path}}", "title": "doi:{{path}}"},
    "wiki": {"url": "https://en.wikipedia.org/wiki/{{path}}#{{fragment}}", "title": "{{path}}"},
}"""


def read(path: Path) -> DeclaredBook:
    """Raises `BookError` if the file has a wrong shape, or names a file that does not exist."""
    root = path.parent
    config = read_yaml(path)
    checked(config.get("project"), dict, f"{MYST}: project")
    project = project_of(path)
    excluded_paths = {match for pattern in one_or_many(project.get("exclude")) for match in matching_paths(root, str(pattern))}
    excluded_files = {file.relative_to(root) for excluded_path in excluded_paths for file in files(excluded_path)}
    numbering = project.get("numbering")
    contents = tuple(entries(root, project.get("toc"), excluded_files))
    if numbers_pages(numbering):
        contents = (*contents[:1], *(numbered(root, entry) for entry in contents[1:]))
    hidden_pages = pages_in(entries(root, list(hidden_items(project.get("toc"))), excluded_files))
    bibliography = [str(name) for name in one_or_many(project.get("bibliography"))]
    bib_files = [declared_file(root, name, f"{MYST}: project.bibliography") for name in bibliography if "://" not in name]
    unsupported_keys = [*filter(project.get, UNSUPPORTED_KEYS)]
    unsupported_keys += ["numbering"] if numbering and not numbers_pages(numbering) else []
    unsupported_keys += [name for name in (*bases_of(config), *bibliography) if "://" in name]
    return DeclaredBook(
        source=MYST,
        title=text_of(project.get("title") or checked(config.get("site"), dict, f"{MYST}: site").get("title")),
        author=text_of(project.get("authors") or project.get("author")),
        language="en",  # the file has no key for it
        contents=contents,
        bibliography=bib_files
        if bibliography
        else sorted({file.relative_to(root) for file in files(root, ".bib")} - excluded_files),
        unsupported_keys=unsupported_keys,
        macros=macros_of(project.get("math"), f"{MYST}: project.math"),
        reason_by_excluded_file=dict.fromkeys(excluded_files, f"{MYST} excludes it")
        | dict.fromkeys(hidden_pages, f"{MYST} hides it"),
    )


def entries(root: Path, items: Any, excluded_files: set[Path]) -> Iterator[Entry]:
    for item in checked(items, list, TOC):
        if not isinstance(item, dict) or item.keys().isdisjoint({"file", "url", "pattern", "children"}):
            raise BookError([f"{TOC}: {item!r} has none of `file`, `url`, `pattern` and `children`"])
        if "pattern" in item:
            paths = {path.relative_to(root) for path in matching_paths(root, str(item["pattern"])) if path.is_file()}
            matches = filter(is_matchable, paths - excluded_files)
            yield from map(Entry, sorted(matches, key=order_in_pattern, reverse=item.get("sort") == "descending"))
        else:
            page = declared_file(root, item["file"], TOC, ("", ".md", ".ipynb")) if "file" in item else None
            children = tuple(entries(root, item.get("children"), excluded_files))
            fields = pages.front_matter_and_prose(root / page)[0] if page else {}
            title = text_of(item.get("title") or fields.get("short_title") or item.get("url"))
            yield Entry(page, text_of(item.get("url")), title, children=children)


def is_matchable(path: Path) -> bool:
    """Whether a pattern of the contents may take a file for a page."""
    return path.suffix in (".md", ".ipynb") and not any(re.match(r"\.|_build$|node_modules$", name) for name in path.parts)


def order_in_pattern(path: Path) -> tuple[str, ...]:
    """A folder's index comes first, and 2 comes before 10."""
    name = "" if path.stem.lower() in ("index", "readme", "main") else path.name
    return tuple(re.sub(r"\d+", lambda number: number[0].zfill(20), step.lower()) for step in (*path.parent.parts, name, path.name))


def hidden_items(items: Any) -> Iterator[dict[str, Any]]:
    for item in items or ():
        yield from [item] if item.get("hidden") else hidden_items(item.get("children"))


def numbers_pages(numbering: Any, *, default: bool = False) -> bool:
    """Whether the `numbering` of a project or a page gives pages a number. Each switch may also be `{enabled: …}`."""
    if isinstance(numbering, dict):
        switches = [numbering[key] for key in (*CHAPTER_NUMBERING, "enabled") if key in numbering]
        return numbers_pages(switches[0], default=True) if switches else default
    return default if numbering is None else bool(numbering)


def numbered(root: Path, entry: Entry) -> Entry:
    """Number a chapter, or the chapters of a part, except those whose front matter says otherwise."""
    if entry.is_part:
        return replace(entry, children=tuple(numbered(root, child) for child in entry.children))
    fields = pages.front_matter_and_prose(root / entry.page)[0] if entry.page else {}
    return replace(entry, numbering=NUMBERS) if numbers_pages(fields.get("numbering"), default=True) else entry
