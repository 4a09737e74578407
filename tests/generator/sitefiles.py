"""Reads everything that a site publishes."""

from __future__ import annotations

import gzip
import io
import zipfile
from pathlib import Path


def unpacked(content: bytes) -> bytes:
    """Return a file's content, or the names and contents of an archive's members."""
    if content.startswith(b"\x1f\x8b"):
        return unpacked(gzip.decompress(content))
    if not content.startswith(b"PK\x03\x04"):
        return content
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        return b"".join(name.encode() + unpacked(archive.read(name)) for name in archive.namelist())


def site_files(root: Path) -> dict[str, bytes]:
    site = root / "_build" / "html"
    return {path.relative_to(site).as_posix(): unpacked(path.read_bytes()) for path in site.rglob("*") if path.is_file()}


def files_with(root: Path, word: str) -> list[str]:
    return sorted(name for name, content in site_files(root).items() if word.encode() in content)
