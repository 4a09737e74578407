"""Finds the assignments and hidden code that Jupyter Book 2 publishes. It copies each file itself, so nothing can be taken out."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

from bookstitch import privacy
from bookstitch.config.settings import Settings
from bookstitch.mystmd.tree import Node, walk
from bookstitch.privacy.public import has_secrets, read_assignment, shows_solutions, teacher_notice

REMEDY = "give it the students' version, or build with Sphinx or Jupyter Book 1"


def problems_of(settings: Settings, page: Path, tree: Node) -> list[str]:
    """Return a problem for each secret in a page, its downloads or the files that it includes."""
    problems = []
    for path in dict.fromkeys([page, *linked_files(settings, page, tree)]):
        if privacy.has_secret_code(settings, path):
            remedy = "list it in bookstitch_public, or build with Sphinx or Jupyter Book 1"
            problems.append(f"{settings.name(path)}: Jupyter Book 2 would publish the code that Quarto's switches hide; {remedy}")
        demo = read_assignment(settings, path)
        if not demo:
            continue
        if demo.read_error or has_secrets(settings, demo):
            problems.append(f"{demo.key}: Jupyter Book 2 would publish its solutions or hidden tests; {REMEDY}")
        elif shows_solutions(settings, demo):
            sys.stderr.write(f"bookstitch: {demo.key}: {teacher_notice(settings, demo)}\n")
    return problems


def linked_files(settings: Settings, page: Path, tree: Node) -> Iterator[Path]:
    for node in walk(tree):
        if node["type"] in ("link", "include"):
            address, _, _fragment = (node.get("url") or node.get("file", "")).partition("#")
            name = unquote(address)
            path = settings.root / name[1:] if name.startswith("/") else page.parent / name
            yield Path(os.path.normpath(path))
