"""The options, and the values that each accepts.

A misspelt option would do nothing, and a value of the wrong type would fail far from its line. So both are reported before
anything else is done.
"""

from __future__ import annotations

import difflib
import json
import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

DEFAULTS: dict[str, Any] = {
    "notebooks": "demos",
    "chapters": False,
    "run": True,
    "python": "",
    "public": [],
    "private": [],
    "unlisted": "download",
    "on_error": "stop",
    "assignments": "",
    "timeout": 60.0,
    "workers": 0,
    "parameters": {},
    "sources": [],
    "allow_unused": False,
    "gallery": "",
    "web": "",
    "live": "",
    "packages": [],
    "distribution": "",
    "results": "",
    "saved": [],
    "leaks": [],
    "lookalikes": "close",
    "wrap": [],
    "label": "Demo",
    "style": True,
    "launch": [],
    "repository": "",
    "pdf": "",
    "handouts": {},
    "subtitle": "",
}
SERVICES = ("jupyterlite", "colab", "binder")
REPOSITORY = re.compile(r"https://github\.com/(?P<name>[\w.-]+/[\w.-]+)(/tree/(?P<branch>[\w.-]+)(?P<folder>/[^?#]*)?)?/?")
PDF_NAME = r"\w[\w.-]*\.pdf"
ASSIGNMENTS = ("student", "exercises", "solutions")
LEAKS = ("addresses", "paths", "pids")


def unknown_option_problems(option_names: Iterable[str]) -> Iterator[str]:
    """An error message for every unknown option, because a misspelt one would silently do nothing."""
    for name in option_names:
        if name not in DEFAULTS:
            close_matches = difflib.get_close_matches(name, DEFAULTS, 1)
            hint = f"; did you mean bookstitch_{close_matches[0]}?" if close_matches else ""
            yield f"{name}: there is no such option{hint}"


def invalid_value_problems(options: Mapping[str, Any]) -> Iterator[str]:
    """An error message for every option with an invalid value."""
    for name, (expectation, is_valid) in VALUE_RULES.items():
        if name in options and not is_valid(options[name]):
            yield f"{name}: {options[name]!r} is not {expectation}"


def is_text_or_texts(value: Any) -> bool:
    """One path, or several."""
    return is_text(value) or (isinstance(value, list | tuple) and all(map(is_text, value)))


def is_text(value: Any) -> bool:
    return isinstance(value, str) and bool(value.strip())


def is_path(value: Any) -> bool:
    """Whether it looks like a file, a pattern, or a folder with its slash."""
    return isinstance(value, str) and bool(re.search(r"[./*]", value))


def is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value)


def is_parameters(value: Any) -> bool:
    """Whether it maps identifiers to values. A nested mapping may have other keys, if they can be sorted and written as JSON."""
    try:
        json.dumps(value, sort_keys=True, default=str)
    except (TypeError, ValueError):
        return False
    return isinstance(value, dict) and all(isinstance(key, str) and key.isidentifier() for key in value)


def is_handouts(value: Any) -> bool:
    """Whether it maps the names of PDF files to one part, or to several."""
    if not isinstance(value, dict):
        return False
    is_pdf_name = matches(PDF_NAME)
    return all(is_pdf_name(name) and parts and is_text_or_texts(parts) for name, parts in value.items())


def is_leak(value: Any) -> bool:
    """One of `LEAKS`, or a regular expression between slashes."""
    try:
        return value in LEAKS or bool(re.fullmatch("/.+/", value) and re.compile(value[1:-1]))
    except (re.error, TypeError):
        return False


def is_distribution(value: Any) -> bool:
    return isinstance(value, bool) or matches(r"(https?://\w[^\s?#]*)?")(value)


def matches(pattern: str) -> Callable[[Any], bool]:
    return lambda value: isinstance(value, str) and bool(re.fullmatch(pattern, value))


def list_of(is_valid_item: Callable[[Any], bool]) -> Callable[[Any], bool]:
    return lambda value: isinstance(value, list | tuple) and all(map(is_valid_item, value))


VALUE_RULES: dict[str, tuple[str, Callable[[Any], bool]]] = {
    "notebooks": ("the name of a folder", is_text),
    "chapters": ("true or false", lambda value: isinstance(value, bool)),
    "run": ("true, false, auto or empty", lambda value: isinstance(value, bool) or value in ("auto", "empty")),
    "python": ("the path of a Python, or of its environment", lambda value: isinstance(value, str)),
    "public": ("a list of files, folders and patterns", list_of(is_text)),
    "private": ("a list of files, folders and patterns", list_of(is_text)),
    "unlisted": ("private or download", lambda value: value in ("private", "download")),
    "on_error": ("stop or saved", lambda value: value in ("stop", "saved")),
    "assignments": ("student, exercises or solutions", lambda value: value in ("", *ASSIGNMENTS)),
    "timeout": ("a number of seconds above 0", lambda value: is_number(value) and value > 0),
    "workers": ("a non-negative integer", lambda value: isinstance(value, int) and is_number(value) and value >= 0),
    "parameters": ("a mapping of variable names to values", is_parameters),
    "sources": ("a list of folders and files", is_text_or_texts),
    "allow_unused": ("true or false", lambda value: isinstance(value, bool)),
    "gallery": ("the name of a folder", lambda value: isinstance(value, str)),
    "web": ("the name of a folder", lambda value: isinstance(value, str)),
    "live": ("the name of a folder", lambda value: isinstance(value, str)),
    "packages": ("a list of requirements, such as numpy==2.6.0rc1", list_of(matches(r"\w.*"))),
    "distribution": ("true, false or an address that begins with https://", is_distribution),
    "results": ("the name of a folder", lambda value: isinstance(value, str)),
    "saved": ("a list of demo numbers and paths", list_of(lambda value: type(value) is int or is_path(value))),
    "leaks": (f"a list of {', '.join(LEAKS)} and /regular expressions/", list_of(is_leak)),
    "lookalikes": ("close, broad or none", lambda value: value in ("close", "broad", "none")),
    "wrap": ("a list of languages", list_of(is_text)),
    "launch": (f"a list of {', '.join(SERVICES)}", list_of(lambda value: value in SERVICES)),
    "repository": ("an address like https://github.com/OWNER/NAME", matches(f"({REPOSITORY.pattern})?")),
    "pdf": ("a file name like book.pdf", matches(f"({PDF_NAME})?")),
    "handouts": ("a mapping like {'week1.pdf': ['Week 1']}, of file names to captions and pages", is_handouts),
    "subtitle": ("a text", lambda value: isinstance(value, str)),
    "label": ("a word", lambda value: isinstance(value, str)),
    "style": ("true or false", lambda value: isinstance(value, bool)),
}
