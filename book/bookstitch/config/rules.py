"""The rules that say which values an option accepts."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from typing import Any, NamedTuple

SERVICES = ("jupyterlite", "colab", "binder", "zip")
REPOSITORY = re.compile(r"https://github\.com/(?P<name>[\w.-]+/[\w.-]+)(/tree/(?P<branch>[\w.-]+)(?P<folder>/[^?#]*)?)?/?")
PDF_NAME = r"\w[\w.-]*\.pdf"
ASSIGNMENTS = ("student", "exercises", "solutions")
LEAKS = ("addresses", "paths", "pids")


class Rule(NamedTuple):
    expectation: str  # completes the error message "3 is not ..."
    accepts: Callable[[Any], bool]


def one_of(*words: str) -> Rule:
    """Return the rule for a choice between two or more words."""
    return Rule(f"{', '.join(words[:-1])} or {words[-1]}", lambda value: value in words)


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


BOOLEAN = Rule("true or false", lambda value: isinstance(value, bool))
COUNT = Rule("a non-negative integer", lambda value: isinstance(value, int) and is_number(value) and value >= 0)
SECONDS = Rule("a number of seconds above 0", lambda value: is_number(value) and value > 0)
TEXT = Rule("a text", lambda value: isinstance(value, str))
WORD = Rule("a word", TEXT.accepts)
FOLDER = Rule("the name of a folder", is_text)
OPTIONAL_FOLDER = Rule("the name of a folder", TEXT.accepts)
PATHS = Rule("a list of folders and files", is_text_or_texts)
PATTERNS = Rule("a list of files, folders and patterns", list_of(is_text))
NOTEBOOKS = Rule("a list of demo numbers and paths", list_of(lambda value: type(value) is int or is_path(value)))

ASSIGNMENT_VERSION = Rule("student, exercises or solutions", lambda value: value in ("", *ASSIGNMENTS))
DISTRIBUTION = Rule("true, false or an address that begins with https://", is_distribution)
GITHUB_ADDRESS = Rule("an address like https://github.com/OWNER/NAME", matches(f"({REPOSITORY.pattern})?"))
HANDOUTS = Rule("a mapping like {'week1.pdf': ['Week 1']}, of file names to captions and pages", is_handouts)
LANGUAGES = Rule("a list of languages", list_of(is_text))
LAUNCH_SERVICES = Rule(f"a list of {', '.join(SERVICES)}", list_of(lambda value: value in SERVICES))
LEAK_PATTERNS = Rule(f"a list of {', '.join(LEAKS)} and /regular expressions/", list_of(is_leak))
PDF_FILE = Rule("a file name like book.pdf", matches(f"({PDF_NAME})?"))
PYTHON = Rule("the path of a Python, or of its environment", TEXT.accepts)
REQUIREMENTS = Rule("a list of requirements, such as numpy==2.6.0rc1", list_of(matches(r"\w.*")))
RUN_MODE = Rule("true, false, auto or empty", lambda value: isinstance(value, bool) or value in ("auto", "empty"))
STATE_COUNT = Rule("a number of states from 0 to 1000", lambda value: type(value) is int and 0 <= value <= 1000)
VARIABLES = Rule("a mapping of variable names to values", is_parameters)
