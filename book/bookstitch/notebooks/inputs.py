"""The data that a result depends on. Two records cover each other's blind spots.

- The *neighbours* are the files in the folder of notebooks. They count for every notebook, in any language and however it reads
  them. Changes that the notebooks make there themselves do not count, or a notebook that saves a plot would never be up to date.
- The *inputs* are the files that one notebook was seen to use (`file_tracer`), wherever they are, and those that its code names
  as `../something`.

Limits: the network and the environment are not seen. An edit made to a neighbour while notebooks run is taken for their work,
unless the file is also an input.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bookstitch.config.settings import Settings
from bookstitch.files import PAGE_SUFFIXES, files, fingerprint, modified, replace
from bookstitch.notebooks.discovery import Demo, is_numbered_notebook

WRITTEN = "written"  # in place of a fingerprint: the notebook made this file, which only has to exist
OVERTAKEN = "overtaken"  # matches no fingerprint: the file changed after the notebook had read it
LEFT_BY_EDITORS = re.compile(r"\.(?!env$).*|.*~|#.*#")
# These names count from the book's folder.
OF_THE_BOOK = re.compile(r"(_config|_toc|myst|bookstitch)\.yml|bookstitch\.mjs|conf\.py|[^/]*\b(log|bib)|_(static|templates)/.*")
UPWARDS = re.compile(r"""(?<=["'])\.\./[^"'\n]+|\.\./[^\s"']+""")
HOME = Path.home().as_posix()
SYSTEM = (
    *("/proc/", "/sys/", "/dev/", "/etc/", "/usr/", "/run/", f"{HOME}/."),
    *("/System/", "/Library/", f"{HOME}/Library/Caches/", f"{HOME}/AppData/Roaming/"),
    *(f"{Path(folder).as_posix()}/" for folder in (sys.prefix, sys.base_prefix, os.environ.get("SYSTEMROOT")) if folder),
)


def neighbours(settings: Settings) -> dict[str, str]:
    """Return the fingerprints of the neighbours by name, as they would be if no notebook had written to them."""
    found = on_disk(settings)
    for name, (before, after) in read(settings.cache / "written.json").items():
        if found.get(name, "") == after:
            found[name] = before
    return {name: mark for name, mark in found.items() if mark}


def on_disk(settings: Settings) -> dict[str, str]:
    return {
        settings.name(path): fingerprint(path)
        for path in files(settings.notebooks)
        if not (settings.pages and path.suffix in PAGE_SUFFIXES) and path.suffix != ".ipynb"
        if not OF_THE_BOOK.fullmatch(settings.name(path))
        if not LEFT_BY_EDITORS.fullmatch(path.name) and not is_numbered_notebook(path)
    }


@contextlib.contextmanager
def discounting_writes(settings: Settings) -> Iterator[None]:
    """Remember how the neighbours change within this block, so that `neighbours` can leave it out."""
    before = neighbours(settings)
    try:
        yield
    finally:
        after = on_disk(settings)
        changed = {name: (before.get(name, ""), after.get(name, "")) for name, _ in before.items() ^ after.items()}
        replace(settings.cache / "written.json", json.dumps(changed))


def observed(settings: Settings, demo: Demo, log: Path) -> dict[str, str]:
    """Return the inputs of a notebook that has just run, from the log of its `file_tracer` if it had one."""
    lines = log.read_text("utf8").splitlines() if log.exists() else []
    uses = [(Path(name), written, time) for name, written, time in map(json.loads, lines) if is_authors(settings, name)]
    own = {path for path, written, _ in uses if written}
    found: dict[Path, str] = {}
    for path, written, time in uses:
        if path.parent.name == "__pycache__":  # an import opens only the compiled file
            source = path.parent.with_name(f"{path.name.partition('.')[0]}.py")
            found[source] = fingerprint(source)
        elif written:
            found.setdefault(path, WRITTEN if path.is_file() else "")
        elif path.is_file() and path not in own and modified(path) != time:
            found[path] = OVERTAKEN
        elif path != settings.notebooks.resolve():
            found.setdefault(path, fingerprint(path))
    for path in named(settings, demo, own):
        found.setdefault(path, fingerprint(path))
    return {settings.name(path): mark for path, mark in found.items() if mark or path not in own}


def named(settings: Settings, demo: Demo, written: set[Path]) -> Iterator[Path]:
    """Yield what the code names as `../something`: a file, the matches of a pattern, or a folder that it did not write to."""
    busy = [path.resolve() for path in (*written, settings.notebooks, settings.cache)]  # a folder that holds these keeps changing
    for name in UPWARDS.findall("\n".join(cell["source"] for cell in demo.code)):
        for match in glob.glob(name, root_dir=settings.notebooks):  # noqa: PTH207 (Path.glob raises for some patterns)
            path = (settings.notebooks / match).resolve()
            if not any(each.is_relative_to(path) for each in busy):
                yield from (path, *files(path))
            if "*" in name and not any(each.is_relative_to(path.parent) for each in busy):
                yield path.parent  # a new match changes its listing


def is_authors(settings: Settings, name: str) -> bool:
    """Whether a path may be the author's data. The system and caches are not, and the sources are in the key already."""
    if any(map(Path(name).is_relative_to, (settings.cache, *settings.sources))):
        return False
    return Path(name).is_relative_to(settings.root) or not f"{Path(name).as_posix()}/".startswith(SYSTEM)


def unchanged(settings: Settings, record: Path) -> bool:
    """Whether all the inputs in a record are as they were."""
    return all(
        (settings.root / name).exists() if mark == WRITTEN else fingerprint(settings.root / name) == mark
        for name, mark in read(record).items()
    )


def read(record: Path) -> dict[str, Any]:
    """Return a record, keyed by file name; a missing record is empty."""
    return json.loads(record.read_text("utf8")) if record.exists() else {}
