"""Finds the assignments that Jupyter Book 2 publishes. It reads and copies each file itself, so nothing can be taken out."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

from bookstitch.assignments.public_version import fault_in_marks
from bookstitch.config.settings import Settings
from bookstitch.mystmd.tree import Node, walk
from bookstitch.privacy.public import has_secrets, read_assignment, shows_solutions, teacher_notice

REMEDY = "give it the students' version, or build with Sphinx or Jupyter Book 1"


def problems_of(settings: Settings, page: Path, tree: Node) -> list[str]:
    """Return a problem for each secret in a page or its downloads. A book without `bookstitch_assignments` is only told."""
    problems = []
    for path in dict.fromkeys([page, *linked_files(settings, page, tree)]):
        demo = read_assignment(settings, path)
        if not demo:
            continue
        may_have_secrets = demo.read_error or fault_in_marks(demo.content) or has_secrets(settings, demo)
        if not may_have_secrets:
            if shows_solutions(settings, demo):
                sys.stderr.write(f"bookstitch: {demo.key}: {teacher_notice(settings, demo)}\n")
            continue
        if settings.guards_solutions or demo.assignments:
            problems.append(f"{demo.key}: Jupyter Book 2 would publish its solutions or hidden tests; {REMEDY}")
        else:
            advice = f"{REMEDY}; with bookstitch_assignments, this stops the build"
            sys.stderr.write(f"bookstitch: {demo.key}: Jupyter Book 2 publishes its solutions or hidden tests; {advice}\n")
    return problems


def linked_files(settings: Settings, page: Path, tree: Node) -> Iterator[Path]:
    for node in walk(tree):
        if node["type"] == "link":
            address, _, _fragment = node.get("url", "").partition("#")
            name = unquote(address)
            path = settings.root / name[1:] if name.startswith("/") else page.parent / name
            yield Path(os.path.normpath(path))
