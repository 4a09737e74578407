"""Finds the statements that change a value inside ``ctx.state``, such as ``ctx.state["items"].append(item)``.

Each read of the state returns a copy, so such a change is lost. A copy that the code uses afterwards, or a result that it uses,
may be meant as it is, and is not reported.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

from durable.workflows.missing_awaits import patch_id

MUTATORS = {
    *("append", "extend", "insert", "remove", "pop", "clear", "sort", "reverse"),
    *("update", "setdefault", "popitem", "add", "discard"),
}
"""The methods that change a list, a dict or a set."""


def lost_changes(workflow: ast.AsyncFunctionDef, context_name: str) -> Iterator[tuple[int, str]]:
    """Yield the line of each such statement, and a message with the edit."""
    for statement in ast.walk(workflow):
        for changed_value in _changed_values(statement):
            if found := _read_of_state(changed_value, f"{context_name}.state"):
                read, key = found
                edit = _edit(statement, read, key, context_name)
                yield read.lineno, f"`{ast.unparse(statement)}` changes a copy, so the change is lost. {edit}"
    yield from _copies_that_are_only_changed(workflow, context_name)


def _edit(statement: ast.AST, read: ast.expr, key: ast.expr, context_name: str) -> str:
    """The edit names the key twice, and another task must not assign the value between the read and the assignment."""
    # The outermost expression comes first, and keeps an ``await`` under its condition or in its comprehension.
    to_compute_first = [node for node in ast.walk(statement) if _awaits_apart_from(node, read)]
    if any(isinstance(node, ast.Call) for node in ast.walk(key)):
        to_compute_first.append(key)
    if to_compute_first:
        code = ast.unparse(to_compute_first[0])
        return f"First compute `{code}` in a statement of its own, and use its variable here. This message then shows the rest."
    change = ast.unparse(statement).replace(ast.unparse(read), "changed", 1)
    return (
        f"Assign the value again:\n    changed = {ast.unparse(read)}\n    {change}\n"
        f"    {context_name}.state[{ast.unparse(key)}] = changed\n{_for_open_executions(statement, context_name)}"
    )


def _awaits_apart_from(node: ast.AST, read: ast.expr) -> bool:
    """Whether this is an expression with an ``await`` that a variable can stand for, and that doesn't contain the read."""
    parts = list(ast.walk(node))
    is_whole_value = isinstance(node, ast.expr) and not isinstance(node, ast.Starred | ast.Slice)
    return is_whole_value and read not in parts and any(isinstance(part, ast.Await) for part in parts)


def _copies_that_are_only_changed(workflow: ast.AsyncFunctionDef, context_name: str) -> Iterator[tuple[int, str]]:
    """Find a variable that gets a value from the state, and is then changed, but never looked at or assigned back."""
    changed_values = {value for statement in ast.walk(workflow) for value in _changed_values(statement)}
    for statement in ast.walk(workflow):
        match statement:
            case ast.Assign([ast.Name(name) as target], value) if found := _read_of_state(value, f"{context_name}.state"):
                read, key = found
                uses = {node for node in ast.walk(workflow) if node is not target and _mentions(node, name)}
                if read is value and uses and uses <= changed_values:
                    yield statement.lineno, (
                        f"`{ast.unparse(statement)}` makes a copy, so the change to it is lost. After the change, write "
                        f"`{context_name}.state[{ast.unparse(key)}] = {name}`. Put no `await` between the read and that line, "
                        f"or another task's change may be lost.\n{_for_open_executions(statement, context_name)}"
                    )  # fmt: skip


def _mentions(node: ast.AST, name: str) -> bool:
    return name in node.names if isinstance(node, ast.Global | ast.Nonlocal) else isinstance(node, ast.Name) and node.id == name


def _for_open_executions(statement: ast.AST, context_name: str) -> str:
    condition = f'{context_name}.patched("{patch_id("assign", statement)}")'
    return f"If unfinished executions have passed this line, assign only under `if {condition}:`."


def _changed_values(statement: ast.AST) -> Iterator[ast.expr]:
    match statement:
        case ast.Expr(ast.Call(ast.Attribute(value, method))) if method in MUTATORS:
            yield value
        case ast.Assign(targets) | ast.Delete(targets):
            yield from (target.value for target in targets if isinstance(target, ast.Subscript | ast.Attribute))
        case ast.AugAssign(ast.Subscript(value) | ast.Attribute(value)):
            yield value


def _read_of_state(value: ast.expr, state_name: str) -> tuple[ast.expr, ast.expr] | None:
    """If ``value`` is certainly a copy from the state, or a part of one, return the read that made the copy, and its key."""
    match value:
        case ast.Attribute(container):
            return _read_of_state(container, state_name)
        case ast.Subscript(container, key):
            pass
        case ast.Call(ast.Attribute(container, "get" | "setdefault"), [key, *others], keywords):
            defaults = [*others[:1], *(keyword.value for keyword in keywords if keyword.arg != "type")]
            if not all(map(_is_literal, defaults)):
                return None  # a default is returned itself, and the code may hold on to it
        case _:
            return None
    return (value, key) if ast.unparse(container) == state_name else _read_of_state(container, state_name)


def _is_literal(node: ast.expr) -> bool:
    """Whether the expression makes a new value without any variable, as ``[]`` and ``set()`` do."""
    return all(each.id in ("list", "dict", "set") for each in ast.walk(node) if isinstance(each, ast.Name))
