"""Reads the delimiters that a course has chosen in `nbgrader_config.py`, without running that file."""

from __future__ import annotations

import ast
import re
from pathlib import Path

FILE_NAMES = ("nbgrader_config.py", "nbgrader_config.json")
REGIONS = {"solution": "SOLUTION", "test": "HIDDEN TESTS", "mark_scheme": "MARK SCHEME"}
OPTION = re.compile(r"""\b(begin|end)_(solution|test|mark_scheme)_delimeter\b["'\]\s]*[=:]\s*""")  # as nbgrader spells it
PLAIN_STRING = re.compile(r"""[rRuU]?("(\\.|[^"\\\n])+"|'(\\.|[^'\\\n])+')(?=[ \t]*([#;,)}]|$))""", re.MULTILINE)
COMMENT_LINE = re.compile(r"^[ \t]*#.*", re.MULTILINE)


def delimiters_for(notebook_path: Path) -> dict[str, list[str]]:
    """Return the course's own spellings of each mark, such as `BEGIN SOLUTION`, from the files in the folders above a notebook.

    A delimiter that only running the file could tell is an empty string.
    """
    delimiters: dict[str, list[str]] = {}
    config_paths = (folder / name for folder in notebook_path.absolute().parents for name in FILE_NAMES)
    for path in filter(Path.is_file, config_paths):
        text = COMMENT_LINE.sub("", path.read_text("utf-8-sig", "replace"))
        for option in OPTION.finditer(text):
            side, region = option.groups()
            mark = f"{side.upper()} {REGIONS[region]}"
            delimiters.setdefault(mark, []).append(string_at(text, option.end()))
    return delimiters


def string_at(text: str, offset: int) -> str:
    literal = PLAIN_STRING.match(text, offset)
    try:
        return str(ast.literal_eval(literal[0])) if literal else ""
    except SyntaxError:  # a wrong escape
        return ""
