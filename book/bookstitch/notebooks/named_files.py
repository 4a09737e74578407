"""Finds the files that a chapter's text names: its data, its modules and its pictures.

A chapter shares its folder with the rest of the course, so the folder does not tell which files are its own. The code is read as
plain text, which works for any language, and for magics and shell commands.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from urllib.parse import unquote

from bookstitch.files import GENERATED, PAGE_SUFFIXES, files, listings, path_of

STRING = re.compile(r"""(["'])([^"'\n\0]{1,200})\1""")
COMMAND = re.compile(r"\A%%(?:bash|sh|script)(?s:.*)|^[ \t]*(?:\w+ *= *)?[!%].*", re.MULTILINE)
FILE_NAME = re.compile(r"(?<![\w./*-])[\w./*-]+\.\w+")
PLACEHOLDER = re.compile(r"(?:\{[^{}]*\}|%\d*[sd]|\*)+")
IMPORT = re.compile(r"^[ \t]*(?:from +(\w+)|import +([\w., ]+))", re.MULTILINE)
ADDRESS = re.compile(r"""\]\(<?([^)>#"\n]+)|(?:src|href)=["']([^"'#\n]+)""")


def in_code(folder: Path, sources: Iterable[str], *, only_modules: bool = False) -> list[Path]:
    """Return the files that code in a folder names or imports, directly or through its own modules."""
    ending = ".py" if only_modules else ""
    used_files: set[Path] = set()
    import_folders = {folder}
    unread_sources = list(sources)
    while unread_sources:
        source = unread_sources.pop(0)
        named_paths = {path for name in names_in(source) for path in matches(folder, name)}
        enclosing_folders = named_paths & {folder, *folder.parents}  # as in `sys.path.append("..")`
        import_folders |= enclosing_folders
        for import_folder in import_folders:
            named_paths.update(module_paths(import_folder, source))
        new_files = {path for named_path in named_paths - import_folders for path in data_files(named_path, ending)} - used_files
        used_files |= new_files
        unread_sources += [path.read_text("utf8", "replace") for path in modules_among(new_files)]
    return sorted(used_files, key=str)


def modules_among(paths: Iterable[Path]) -> list[Path]:
    return sorted(path for path in paths if path.suffix == ".py")


def in_prose(folder: Path, sources: Iterable[str]) -> list[Path]:
    """Return the files that Markdown shows or links to."""
    names = {
        unquote(markdown_address or html_address).strip()
        for source in sources
        for markdown_address, html_address in ADDRESS.findall(source)
    }
    return sorted(path for name in names for path in matches(folder, name) if path.is_file())


def names_in(source: str) -> set[str]:
    """Return the strings of some code, and the words in its strings and commands that look like names of files."""
    strings = [text for _, text in STRING.findall(source)]
    return {*strings, *FILE_NAME.findall("\n".join(strings + COMMAND.findall(source)))}


def matches(folder: Path, name: str) -> list[Path]:
    """Return the files and folders that a relative name stands for. `run{n}.h5` and `run%d.h5` count as `run*.h5`."""
    pattern = "*".join(map(glob.escape, PLACEHOLDER.split(name)))
    is_vague = "*" in pattern and not re.search(r"\.\w+$|\w/", pattern)
    if is_vague or Path(name).anchor or "\0" in name:
        return []
    matching_names = glob.glob(pattern, root_dir=folder)  # noqa: PTH207 (Path.glob raises for some patterns)
    paths = [
        Path(os.path.normpath(folder / matching_name))
        for matching_name in matching_names
        if GENERATED.isdisjoint(Path(matching_name).parts)
    ]
    return list(filter(os.path.exists, paths))


def module_paths(folder: Path, source: str) -> Iterator[Path]:
    """Yield where the modules that some code imports would be in a folder, whether they are there or not."""
    for package, module_list in IMPORT.findall(source):
        for module_name in re.findall(r"(?:^|,) *(\w+)", package or module_list):
            yield folder / f"{module_name}.py"
            yield folder / module_name


def data_files(file_or_folder: Path, ending: str = "") -> list[Path]:
    """Return a file itself, or the files of a folder without its pages."""
    if file_or_folder.is_file():
        return list(files(file_or_folder, ending))
    paths: list[Path] = []
    for _, entries in listings(file_or_folder):
        folder_files = (path_of(entry.path) for entry in entries if entry.name.endswith(ending) and is_regular(entry))
        paths += (path for path in folder_files if path.suffix not in PAGE_SUFFIXES)
    return paths


def is_regular(entry: os.DirEntry[str]) -> bool:
    """Whether an entry is a file, or a link to one. `DirEntry.is_file` needs no system call, but raises for a loop of links."""
    return os.path.isfile(entry) if entry.is_symlink() else entry.is_file()
