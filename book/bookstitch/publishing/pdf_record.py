"""Keeps a PDF of an earlier build for as long as a new print would give the same.

A print records its pages and every file that Chromium asked for, even a missing one. It leaves no record if it has warned, since
the next build has to warn again, or if it has loaded a remote address, since a server may answer differently.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from logging import WARNING, LogRecord
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import url2pathname

from bookstitch import messages
from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest, fingerprint
from bookstitch.config.settings import Settings
from bookstitch.files import file_stamp, files, write_atomically
from bookstitch.publishing import pdf
from bookstitch.publishing.edition import build_day, installed_version

PACKAGES = ("playwright", "beautifulsoup4", "pypdf")
FONT_FOLDERS = (
    *("/usr/share/fonts", "/usr/local/share/fonts", "/etc/fonts", "~/.fonts", "~/.local/share/fonts", "~/.config/fontconfig"),
    *("/Library/Fonts", "~/Library/Fonts"),
    *("C:/Windows/Fonts", "~/AppData/Local/Microsoft/Windows/Fonts"),
)


def printer_digest() -> str:
    """Return a hash of what all prints depend on: the day, the translations, bookstitch, system fonts and packages."""
    font_tops = [Path(os.path.expanduser(name)) for name in FONT_FOLDERS]  # noqa: PTH111 (Path raises if there is no home)
    stamps = {str(path): file_stamp(path) for top in (store.GENERATOR, *font_tops) for path in files(top)}
    return digest(build_day(), messages.catalog(), stamps, list(map(installed_version, PACKAGES)))


class PdfRecord:
    """The inputs of one PDF. ``options`` are all those that are not files."""

    def __init__(self, settings: Settings, pdf_path: Path, *options: object) -> None:
        self.settings = settings
        self.pdf_path = pdf_path
        self.path = settings.cache / f"pdf-{digest(pdf_path)}.json"
        self.options = digest(repr(options))
        self.inputs: dict[str, str] = {}  # the fingerprint of each file when the print first used it, by its full name
        self.is_repeatable = True

    def is_current(self) -> bool:
        record = store.read(self.path)
        if record.get("options") != self.options or record.get("pdf") != file_stamp(self.pdf_path):
            return False
        return all(fingerprint(self.settings, Path(name)) == mark for name, mark in record["inputs"].items())

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Save the record after a block that prints and writes the PDF, unless that fails."""
        pdf.log.logger.addFilter(self.note_message)
        try:
            yield
        finally:
            pdf.log.logger.removeFilter(self.note_message)
        if self.is_repeatable:
            record = {"options": self.options, "pdf": file_stamp(self.pdf_path), "inputs": self.inputs}
            write_atomically(self.path, json.dumps(record))

    def note_address(self, address: str) -> None:
        parts = urlsplit(address)
        if parts.scheme == "file" and not parts.netloc:
            name = url2pathname(parts.path)
            self.inputs.setdefault(name, fingerprint(self.settings, Path(name)))
        elif parts.scheme not in ("data", "blob"):
            self.is_repeatable = False

    def note_message(self, message: LogRecord) -> bool:
        self.is_repeatable &= message.levelno < WARNING
        return True
