"""Reads the book that a `_quarto.yml` declares."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from markdown_it import MarkdownIt

from bookstitch.adoption import pages
from bookstitch.adoption.declared import LETTERS, NUMBERS, DeclaredBook, Entry, checked, declared_file, one_or_many, text_of
from bookstitch.config.config_files import read_yaml
from bookstitch.notebooks.quarto_project import PROJECT_FILES
from bookstitch.problems import BookError

SIGN_OF_BOOK = re.compile(rb"""^book *:|^[^#\n]*\btype *: *["']?book\b""", re.MULTILINE)
ATTRIBUTES = re.compile(r"\s*\{((?:[-#.]|[\w-]+=)[^{}]*)\}$")  # after a heading
UNSUPPORTED_KEYS = (
    *("filters", "shortcodes", "include-in-header", "include-before-body", "include-after-body", "metadata-files", "profile"),
    *("csl", "nocite", "crossref", "number-depth", "number-offset", "language", "resources", "pre-render", "post-render"),
    *("subtitle", "page-footer", "license"),
)


def file_in(folder: Path) -> Path | None:
    """Return the configuration of a Quarto project, which may be a book or a website."""
    return next(filter(Path.is_file, map(folder.joinpath, PROJECT_FILES)), None)


def book_file_in(folder: Path) -> Path | None:
    path = file_in(folder)
    return path if path and SIGN_OF_BOOK.search(path.read_bytes()) else None


def read(path: Path) -> DeclaredBook:
    """Raises `BookError` if the file has a wrong shape, or names a file that does not exist."""
    root = path.parent
    config = read_yaml(path)
    book = checked(config.get("book"), dict, f"{path.name}: book")
    html_options = config["format"].get("html") if isinstance(config.get("format"), dict) else None
    options = checked(config.get("project"), dict, f"{path.name}: project") | config | book
    options |= html_options if isinstance(html_options, dict) else {}
    is_numbered = options.get("number-sections", True)
    location = f"{path.name}: book.chapters"
    if not book.get("chapters"):
        raise BookError([f"{location}: is missing or empty; list the chapters there"])
    items = [*checked(book["chapters"], list, location), *one_or_many(book.get("references"))]
    contents = list(entries(root, items, NUMBERS if is_numbered else "", location))
    appendices = entries(root, book.get("appendices"), LETTERS if is_numbered else "", f"{path.name}: book.appendices")
    contents.append(Entry(title="Appendices", children=tuple(appendices)))
    profiles = sorted(profile.name for profile in root.glob("_quarto-*.y*ml"))
    return DeclaredBook(
        source=path.name,
        title=text_of(options.get("title")),
        author=text_of(options.get("author") or options.get("authors")),
        language=language_of(options.get("lang", "en")),
        contents=tuple(contents),
        bibliography=[declared_file(root, name, f"{path.name}: bibliography") for name in one_or_many(options.get("bibliography"))],
        unsupported_keys=[*filter(options.get, UNSUPPORTED_KEYS), *profiles],
    )


def language_of(code: Any) -> str:
    return "no" if code is False else text_of(code).replace("-", "_")  # YAML reads Norwegian's code as False


def entries(root: Path, items: Any, numbering: str, location: str) -> Iterator[Entry]:
    for item in checked(items, list, location):
        fields = item if isinstance(item, dict) else {"href": item}
        name = text_of(fields.get("href") or fields.get("file"))
        title = text_of(fields.get("text"))
        if "part" in fields:
            yield part(root, text_of(fields["part"]), tuple(entries(root, fields.get("chapters"), numbering, location)), location)
        elif set(name or title) == {"-"}:  # a separator in the menu
            continue
        elif "://" in name:
            yield Entry(url=name, title=title or name)
        elif name:
            page = declared_file(root, name, location)
            _, attributes = first_heading(root / page)
            yield Entry(page, title=title, numbering=numbering if attributes.isdisjoint({".unnumbered", "-"}) else "")
        else:
            raise BookError([f"{location}: {item!r} is neither a file nor a part"])


def part(root: Path, title_or_file: str, chapters: tuple[Entry, ...], location: str) -> Entry:
    """Return a part. If it has a page of its own, that page comes first, has no number, and gives the title."""
    if not title_or_file.endswith(pages.SUFFIXES):
        return Entry(title=ATTRIBUTES.sub("", title_or_file), children=chapters)
    page = declared_file(root, title_or_file, location)
    title, _ = first_heading(root / page)
    return Entry(title=title, children=(Entry(page), *chapters))


def first_heading(page: Path) -> tuple[str, set[str]]:
    """Return the text and the attributes of the heading that Quarto takes for a chapter's."""
    fields, text = pages.front_matter_and_prose(page)
    heading = text_of(fields.get("title")) or next((token.content for token in heading_tokens(text)), "")
    attributes = ATTRIBUTES.search(heading)
    return ATTRIBUTES.sub("", heading), set(attributes[1].split() if attributes else ())


def heading_tokens(text: str) -> Iterator[Any]:
    tokens = MarkdownIt().disable("inline").parse(text)
    return (tokens[index + 1] for index, token in enumerate(tokens) if token.type == "heading_open")
