"""Chooses the files of a folder that a lesson puts on `sys.path`. Worked solutions often lie there, beside the lesson's modules."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from bookstitch.notebooks import named_files

PATH_STATEMENT = re.compile(r"\b(?:sys\.path|path\.(?:append|insert|extend)|addsitedir)\b(?:.*[(\[,] *\n)*[^;\n]*")
ASSIGNMENT = re.compile(r"^[ \t]*(?:for +)?(\w+)(?: *=| +in )(.*)", re.MULTILINE)
CODE_SUFFIXES = {".py", ".pyc", ".pyx"}  # not `.so`, which a module may load with ctypes
IMPORT_BY_COMPUTED_NAME = re.compile(r"""\b(?:import_module|__import__)\((?!\s*["'][\w.]+["']\s*[,)])""")


def folders_on_path(lesson_folder: Path, code: str) -> set[Path]:
    """Return the folders that code puts on the import path, directly or through a variable."""
    statements = PATH_STATEMENT.findall(code)
    words = set(re.findall(r"\w+", named_files.STRING.sub("", "\n".join(statements))))
    values = [value for variable, value in ASSIGNMENT.findall(code) if variable in words]
    return paths_named(lesson_folder, "\n".join(statements + values))


def paths_named(lesson_folder: Path, code: str) -> set[Path]:
    return {path for name in named_files.names_in(code) for path in named_files.matches(lesson_folder, name)}


def data_of_modules(lesson_folder: Path, import_folder: Path, modules: set[Path], code: str, paths: Iterable[Path]) -> set[Path]:
    """Return those of ``paths`` that the imported ``modules`` may open by a computed name: the data in and below their folders."""
    if IMPORT_BY_COMPUTED_NAME.search(code):  # any module may be meant
        return set(paths)
    module_folders = {module.parent for module in modules}
    other_code = PATH_STATEMENT.sub("", code)
    can_find_import_folder = "__file__" in other_code or import_folder in paths_named(lesson_folder, other_code)
    if not can_find_import_folder:
        module_folders.discard(import_folder)
    return {path for path in paths if path.suffix not in CODE_SUFFIXES and module_folders.intersection(path.parents)}
