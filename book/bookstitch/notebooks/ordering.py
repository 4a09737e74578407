"""Lets chapters run side by side, and still gives each the files that it would find if they ran in the book's order.

A chapter whose code looks as if it writes files runs after all earlier chapters and before all later ones. If that guess misses a
write, the reader's `inputs` show it afterwards, and the `scheduler` runs the reader again.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from bookstitch.caching import store
from bookstitch.caching.fingerprints import fingerprint
from bookstitch.config.settings import Settings
from bookstitch.files import replace
from bookstitch.notebooks import named_files
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.runner import Result

WRITES = re.compile(
    r"""
      ^[ \t]*(!|%%(writefile|file|bash|sh|script)|%(run|store|mkdir|rm|cp|mv)\b)
    | (,|mode\ ?=|open\()\ *["']([wax][bt]?\+?|rb?\+)["']\ *(\)|,\ *(encoding|newline))
    | (save|write|export|download)[\w.]{0,20}\(
    | \b(dump|tofile|touch|mkdir|makedirs|unlink|urlretrieve|extractall)\(
    | \.to_(csv|json|pickle|parquet|feather|excel|hdf|sql|netcdf|zarr|file)\(
    | \b(os\.(system|remove|rename|replace)|subprocess|shutil|sqlite3|shelve|duckdb)\b
    """,
    re.VERBOSE | re.MULTILINE,
)


def may_write(demo: Demo) -> bool:
    """Whether a chapter's code, or a module of the course that it uses, looks as if it writes files."""
    sources = [cell["source"] for cell in demo.code]
    modules = [path for path in named_files.in_code(demo.path.parent, sources) if path.suffix == ".py"]
    sources += [path.read_text("utf8", "replace") for path in modules]
    return any(map(WRITES.search, sources))


def batches(chapters: list[Result]) -> Iterator[list[Result]]:
    """Cut the chapters into consecutive groups whose members may run side by side."""
    for runs_alone, group in groupby(chapters, lambda result: result.demo.alone or may_write(result.demo)):
        if runs_alone:
            yield from ([result] for result in group)
        else:
            yield list(group)


def suppliers(cause: str, earlier_chapters: list[Result]) -> list[Result]:
    """Return the chapters that may write the file which a failure misses. A checkout can have their results without that file."""
    if "NotFoundError" not in cause:
        return []
    stems = {Path(name).stem for name in named_files.names_in(cause)}
    return [result for result in earlier_chapters if any(map(result.demo.mentions, stems)) and may_write(result.demo)]


def accept_later_writes(settings: Settings, result: Result, later_writers: list[Demo]) -> None:
    """Keep a result current although later chapters have just changed or deleted its files."""
    content = store.read(result.path)
    marks = content.get("inputs", {})
    changed_names = [name for name, mark in marks.items() if not store.holds(settings, name, mark)]
    explained_names = [name for name in changed_names if any(demo.mentions(Path(name).name) for demo in later_writers)]
    for name in explained_names:
        prefix = store.OPTIONAL if marks[name].startswith(store.OPTIONAL) else ""
        marks[name] = prefix + fingerprint(settings, settings.root / name)
    if explained_names:
        replace(result.path, json.dumps(content, indent=1) + "\n")
