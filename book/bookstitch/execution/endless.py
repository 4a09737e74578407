"""Finds the cells that would run until the timeout, and might print gigabytes until then."""

from __future__ import annotations

import ast
import warnings

from bookstitch.notebooks.discovery import Notebook


def endless_cell_problem(demo: Notebook) -> str:
    """Name a cell of a chapter that would have to be interrupted, or return an empty string. Nobody does that in a build."""
    if not demo.is_chapter:
        return ""
    intended_errors = demo.intended_errors()
    for cell_number, cell in enumerate(demo.content["cells"], 1):
        tags = cell.get("metadata", {}).get("tags", ())
        if cell["cell_type"] != "code" or "skip-execution" in tags:
            continue
        if intended_errors.get(cell_number) == "KeyboardInterrupt":
            return f"cell {cell_number}: was interrupted by hand, and may never end; tag it skip-execution, or clear its output"
        may_raise = cell_number in intended_errors or "raises-exception" in tags or demo.allows_errors
        if not may_raise and is_endless_loop(cell["source"]):
            return f"cell {cell_number}: has a loop that never ends; tag it skip-execution"
    return ""


def is_endless_loop(source: str) -> bool:
    """Whether a cell has a `while True` at its top level, with no way out. Lessons show such loops as a warning."""
    try:
        with warnings.catch_warnings(action="ignore"):  # for example, of an invalid escape in the author's string
            statements = ast.parse(source).body if "while" in source else []
    except (SyntaxError, ValueError):
        return False
    for statement in statements:
        is_while_true = isinstance(statement, ast.While) and ast.unparse(statement.test) in ("True", "1")
        if is_while_true and not any(isinstance(node, ast.Break) for node in ast.walk(statement)):
            return True
    return False
