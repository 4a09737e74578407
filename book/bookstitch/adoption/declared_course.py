"""What `init` writes and says for a book whose author has declared it in `_quarto.yml` or `myst.yml`."""

from __future__ import annotations

import os
import re
from pathlib import Path

from bookstitch import advice
from bookstitch.adoption import (
    declared_toc,
    myst_book,
    pages,
    quarto_book,
    toc_file,
    toc_insertion,
)
from bookstitch.adoption.declared import DeclaredBook, Entry, pages_in, without_pages
from bookstitch.adoption.listings import NO_NEW_PAGES, lines_by_folder, listed_pages, notes_on_gone_files, page_listing
from bookstitch.adoption.titles import course_title
from bookstitch.config.config_files import (
    MYST,
)
from bookstitch.files import write_atomically
from bookstitch.problems import BookError

PLACE_FOR_REFERENCES = re.compile(r"^ *(:::+ *\{[^{}]*#refs\b|(```|:::|~~~)[`:~]* *\{bibliography\})", re.MULTILINE)


def write_declared_contents(root: Path, book: DeclaredBook) -> list[str]:
    """Write the table of contents that a book declares, or add the pages that the declaration has gained."""
    toc_path = root / toc_file.NAME
    reason_by_page = {page: reason for page in pages_in(book.contents) if (reason := why_not_listed(root, book, page))}
    contents = without_pages(book.contents, set(reason_by_page))
    declared_pages = list(pages_in(contents))
    if not declared_pages:
        raise BookError([f"{book.source}: none of the files that it lists can be a page"])
    notes = [f"Left out {page.as_posix()}: {reason}" for page, reason in reason_by_page.items()]
    if toc_path.exists():
        return notes + add_declared_pages(root, book.source, contents)
    unlisted_pages = sorted(set(pages.candidate_pages(root)).difference(declared_pages))
    left_out = dict.fromkeys(unlisted_pages, f"{book.source} does not list it") | reason_by_page
    if not declared_toc.can_be_root(contents[0]):
        contents = (Entry(pages.write_page(root, "contents", book.title or course_title(root, []), "tableofcontents")), *contents)
    contents += tuple(map(Entry, write_references_page(root, book, declared_pages)))
    toc_file.remember_pages(root, pages_in(contents))
    write_atomically(toc_path, declared_toc.new_text(contents, left_out))
    notes.append(f"Wrote {toc_file.NAME}, the table of contents, with the pages of {book.source}. Any other page stays private.")
    notes += [f"Wrote {page}, and listed it too." for page in pages_in(contents) if page not in declared_pages]
    return notes + page_listing(declared_pages)


def add_declared_pages(root: Path, source: str, contents: tuple[Entry, ...]) -> list[str]:
    """Add the pages that the file ``source`` has gained, and name those that it has lost or never had."""
    toc_path = root / toc_file.NAME
    old_text = toc_file.read_text(toc_path)
    notes = [NO_NEW_PAGES]
    if new_pages := toc_file.new_pages_among(root, toc_file.without_comments(old_text), pages_in(contents)):
        write_atomically(toc_path, declared_toc.with_pages(old_text, contents, new_pages))
        toc_file.remember_pages(root, new_pages)
        notes = page_listing(new_pages)
    if other_pages := {page.relative_to(root) for page in listed_pages(root)}.difference(pages_in(contents)):
        notes += [f"{toc_file.NAME} publishes these pages too, which {source} does not list:", *lines_by_folder(other_pages)]
    return notes + notes_on_gone_files(root, old_text)


def why_not_listed(root: Path, book: DeclaredBook, page: Path) -> str | None:
    """Return why a page of the declared contents stays out of the book, if there is a reason."""
    if page.parts[0] == os.pardir:
        return "it lies outside the book's folder"
    if page.suffix not in pages.SUFFIXES:
        return "bookstitch does not read that format"
    return book.reason_by_excluded_file.get(page) or pages.why_not_a_page(root / page)


def write_references_page(root: Path, book: DeclaredBook, page_paths: list[Path]) -> list[Path]:
    """Write and return a page for citations to lead to, if the book needs one. Other tools list references below each page."""
    if not book.bibliography or any(PLACE_FOR_REFERENCES.search(pages.prose_of(root / page)) for page in page_paths):
        return []
    return [pages.write_page(root, "references", "References", "bibliography")]


def add_references_page(root: Path, book: DeclaredBook) -> list[str]:
    """Give a page for references, if the book needs one, to a table of contents that the author has written."""
    toc_path = root / toc_file.NAME
    toc_text = toc_file.read_text(toc_path)
    new_pages = write_references_page(root, book, [page for page in listed_pages(root) if not pages.why_not_a_page(page)])
    if not new_pages:
        return []
    [page] = new_pages
    if extended_text := toc_insertion.with_last_page(toc_text, page):
        write_atomically(toc_path, extended_text)
        return [f"Wrote {page}, which citations lead to, and added it to {toc_file.NAME}."]
    return [f"Wrote {page}, which citations lead to. Add it to {toc_file.NAME}."]


def option_lines(book: DeclaredBook) -> str:
    """Return the lines of `conf.py` that only a declared book has."""
    lines = ['html_theme_options = {"home_page_in_toc": True}']
    if book.bibliography:
        lines += ['extensions += ["sphinxcontrib.bibtex"]', 'bibtex_reference_style = "author_year"']
        lines += [f"bibtex_bibfiles = {[path.as_posix() for path in book.bibliography]!r}"]
    if book.source == MYST:
        lines.append(myst_book.MARKDOWN_OPTIONS)
    if book.macros:
        definitions = [f"    {macro.name!r}: {[macro.tex, macro.argument_count]!r}," for macro in book.macros]
        lines += ['mathjax3_config = {"tex": {"macros": {  # each with its number of arguments', *definitions, "}}}"]
    return "".join(f"{line}\n" for line in lines)


def notes_on_declaration(root: Path, book: DeclaredBook | None) -> list[str]:
    """Say what the book will lack of what its author has declared."""
    if not book:
        website = quarto_book.file_in(root)
        return [f"{website.name} declares no book, so its pages and menus are not read. Check {toc_file.NAME}."] if website else []
    notes = []
    if book.unsupported_keys:
        notes.append(f"Not supported, and so without effect, in {book.source}: {', '.join(book.unsupported_keys)}")
    if book.source == MYST:
        command = advice.command("new", "--engine", "jupyter-book-2", root)
        notes.append(f"Sphinx builds this book. To stay with Jupyter Book 2, delete the files that init wrote, and run: {command}")
    return notes
