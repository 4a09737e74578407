"""Reads what both engines need of a `myst.yml`: its project, with the files that it `extends`, its patterns and its macros."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, NamedTuple

from bookstitch.config.config_files import read_yaml
from bookstitch.problems import BookError


class Macro(NamedTuple):
    name: str  # without its backslash
    tex: str

    @property
    def argument_count(self) -> int:
        return max(map(int, re.findall(r"(?<!\\)#(\d)", self.tex)), default=0)

    @property
    def definition(self) -> str:
        return rf"\newcommand{{\{self.name}}}[{self.argument_count}]{{{self.tex}}}"


def macros_of(math: Any, location: str) -> list[Macro]:
    """Return the macros in the `math` of a project or a page. Raises `BookError`."""
    if not isinstance(math or {}, dict):
        raise BookError([f"{location}: is not a mapping"])
    tex_by_name = {name: value.get("macro", "") if isinstance(value, dict) else value for name, value in (math or {}).items()}
    return [Macro(str(name).removeprefix("\\"), str(tex)) for name, tex in tex_by_name.items()]


def project_of(path: Path, visited_bases: tuple[Path, ...] = ()) -> dict[str, Any]:
    """Return the `project` of a file. Its own values outrank those of its bases, and a later base outranks an earlier one."""
    config = read_yaml(path)
    bases = [(path.parent / name).resolve() for name in bases_of(config)]
    bases = [base for base in bases if base.is_file() and base not in visited_bases]  # files may extend each other in a cycle
    project: dict[str, Any] = {}
    for layer in (*(project_of(base, (*visited_bases, base)) for base in bases), config.get("project")):
        for key, value in layer.items() if isinstance(layer, dict) else ():
            if isinstance(value, dict) and isinstance(project.get(key), dict):
                project[key] = project[key] | value
            elif value or key not in project:
                project[key] = value
    return project


def bases_of(config: dict[str, Any]) -> list[str]:
    """Return the paths and addresses of the files that a configuration extends."""
    names = config.get("extends") or config.get("extend") or []
    return list(map(str, names if isinstance(names, list) else [names]))


def matching_paths(root: Path, pattern: str) -> list[Path]:
    return [path for expansion in pathlib_patterns(pattern.lstrip("/")) for path in sorted(root.glob(expansion))]


def pathlib_patterns(pattern: str) -> list[str]:
    """Return the patterns of `pathlib` for one of MyST's, which may have choices in braces, and `**` within a name.

    >>> pathlib_patterns("parts/**.{md,ipynb}")
    ['parts/*.md', 'parts/*.ipynb']
    """
    if not pattern:
        return []
    if brace_match := re.fullmatch(r"(.*?)\{([^{}]*)\}(.*)", pattern):
        prefix, choices, suffix = brace_match.groups()
        return [expansion for choice in choices.split(",") for expansion in pathlib_patterns(prefix + choice + suffix)]
    parts = [part if part == "**" else re.sub(r"\*+", "*", part) for part in pattern.split("/")]
    return ["/".join(parts)]
