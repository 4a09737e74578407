"""Finds the heavy packages that a notebook imports before any other statement, which could have changed how they load."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

PACKAGES = ("numpy", "pandas", "matplotlib", "matplotlib.pyplot")
"""`fork_server` knows what importing these does. Another name would need that knowledge, for every version of its package."""
OTHER_STATEMENT = ""
OPENING_LINE = re.compile(
    r'''(?: import\ (?P<modules>[\w.,\ ]++)
          | from\ ++(?P<package>\w[\w.]*+)\ ++import\ *+(?P<names>\([\w,\s]*+\)|[\w,*\ ]++)
          | (?P<magic>%matplotlib\ ++inline)
          | sys\.path\.(?:append\(|insert\(\d,\ *+)(?P<quote>["'])(?P<folder>[\w./-]*+)(?P=quote)\)
          | """(?:(?!""")[^\\])*+"""
        )? \ *+(?:\#[^\r\n]*+)?(?:\r?\n|\Z)''',
    re.VERBOSE,
)


def opening_imports(sources: Iterable[str], folder: Path, import_folders: Iterable[Path]) -> list[str]:
    """Return those `PACKAGES` for the cells of a notebook in ``folder``. The author's own modules count as part of the notebook."""
    reader = Reader(folder, import_folders)
    packages = set()
    for name in (name for source in sources for name in reader.imports_in(source)):
        if name not in PACKAGES or (name.startswith("matplotlib") and has_own_style(folder)):
            break
        packages.add(name)
    return sorted(packages)


def has_own_style(folder: Path) -> bool:
    """Whether Matplotlib may read a file of the author's while it is imported. The run has to note that file among its inputs."""
    own_folder = Path(os.environ.get("MPLCONFIGDIR") or Path(os.environ.get("XDG_CONFIG_HOME") or "~/.config", "matplotlib"))
    paths = (folder / "matplotlibrc", own_folder / "matplotlibrc", own_folder / "stylelib")
    return "MATPLOTLIBRC" in os.environ or any(os.path.exists(os.path.expanduser(path)) for path in paths)  # noqa: PTH111


class Reader:
    def __init__(self, folder: Path, import_folders: Iterable[Path]) -> None:
        self.folder = folder
        self.import_folders = [folder, *import_folders]
        self.read_files: set[Path] = set()

    def imports_in(self, source: str) -> Iterator[str]:
        """Yield the modules that some code imports first, without the standard library, and then perhaps `OTHER_STATEMENT`."""
        position = 0
        while position < len(source):
            line = OPENING_LINE.match(source, position)
            if not line:
                yield OTHER_STATEMENT
                return
            position = line.end()
            if line["folder"]:
                self.import_folders.append(self.folder / line["folder"])
            for name in names_in(line):
                yield from self.imports_by(name)

    def imports_by(self, name: str) -> Iterator[str]:
        top_name = name.partition(".")[0]
        candidates = (folder / form for folder in self.import_folders for form in (f"{top_name}.py", f"{top_name}/__init__.py"))
        own_files = {path.resolve() for path in candidates if os.path.isfile(path)}
        if not own_files:
            yield from () if top_name in sys.stdlib_module_names else [name]
        elif len(own_files) > 1 or top_name in PACKAGES or top_name != name:
            yield OTHER_STATEMENT
        elif (own_file := own_files.pop()) not in self.read_files:
            self.read_files.add(own_file)
            yield from self.imports_in(own_file.read_text("utf-8-sig", "replace"))


def names_in(line: re.Match[str]) -> list[str]:
    """Return the modules that an `OPENING_LINE` imports."""
    if line["magic"] or (line["package"] == "matplotlib" and "pyplot" in re.findall(r"\w+", line["names"])):
        return ["matplotlib.pyplot"]
    return re.findall(r"(?:^|,) *([\w.]+)", line["modules"] or line["package"] or "")
