"""Recognises a folder that a lesson puts on `sys.path`. Worked solutions often lie there, beside the lesson's modules.

Only a run can tell what a variable holds. Without a run, any folder that may be on the path counts as being there.
"""

from __future__ import annotations

import re
from pathlib import Path

from bookstitch.notebooks import named_files

PATH_STATEMENT = re.compile(
    r"""(?:^|;) [^;\n]*
    \b(?:sys\.path|addsitedir|from\ sys\ import\ .*path)\b
    (?:.*[(\[,]\ *\n)* [^;\n]*  # it continues after a line that ends in a bracket or a comma
    """,
    re.MULTILINE | re.VERBOSE,
)
CODE_SUFFIXES = {".py", ".pyc", ".pyx"}  # not `.so`, which a module may load with ctypes


def may_be_on_path(lesson_folder: Path, folder: Path, code: str) -> bool:
    """Whether a statement about the import path names this folder, or names no folder and so may take it from a variable."""
    paths_of_statements = [paths_named(lesson_folder, statement) for statement in PATH_STATEMENT.findall(code)]
    return any(folder in paths or not paths for paths in paths_of_statements)


def paths_named(folder: Path, code: str) -> set[Path]:
    return {path for name in named_files.names_in(code) for path in named_files.matches(folder, name)}


def data_of_modules(lesson_folder: Path, folder: Path, modules: set[Path], code: str) -> set[Path]:
    """Return the data in ``folder`` that code may open by a computed name: the files in and below the folders of ``modules``."""
    other_code = PATH_STATEMENT.sub("", code)
    is_named_elsewhere = folder in paths_named(lesson_folder, other_code)
    data_folders = {module.parent for module in modules}
    if is_named_elsewhere and not modules:  # it may be a plain folder of data
        data_folders.add(folder)
    if not is_named_elsewhere and "__file__" not in other_code:  # no code can tell where the folder is
        data_folders.discard(folder)
    data_paths = [path for path in named_files.data_files(folder) if path.suffix not in CODE_SUFFIXES]
    return {path for path in data_paths if data_folders.intersection(path.parents)}
