"""Finds functions that this store cannot run, so that nobody learns of it halfway through an execution.

A worker names them in its log when it starts. It does not refuse to start, since one program may have workflows for two stores.
It does refuse to submit a workflow that is certain to call one, or to rely on one as a compensation.
"""

from __future__ import annotations

import ast
import inspect
import logging
import textwrap
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from durable.errors import NotAllowedHere
from durable.workflows.function_definition import Function
from durable.workflows.registry import REGISTRY
from durable.workflows.signatures import resolve_name

log = logging.getLogger("durable")

REQUIREMENTS: WeakKeyDictionary[Function[..., Any], Callable[[object], str]] = WeakKeyDictionary()
"""For each function that only some stores can run: takes an engine, and returns what it lacks, or ""."""
_warned_engines: WeakSet[object] = WeakSet()
_BRANCHES = (ast.If, ast.IfExp, ast.BoolOp, ast.Match, ast.For, ast.AsyncFor, ast.While, ast.Try, ast.TryStar)
_NESTED_SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


def warn(engine: object) -> None:
    """Log what this engine cannot run, the first time that it is asked."""
    if REQUIREMENTS and engine not in _warned_engines:
        _warned_engines.add(engine)
        for function in list(REGISTRY.functions.values()):
            if problem := _describe_problem(engine, function):
                log.warning("%s", problem)


def check(engine: object, workflow: str, module: str, version: int | None) -> None:
    """Raise `NotAllowedHere` if every successful run of this workflow would call a function that the engine cannot run."""
    if not REQUIREMENTS or not REGISTRY.has(workflow, module, version):
        return
    body = inspect.unwrap(REGISTRY.workflow(workflow, module, version).body)
    if not inspect.isfunction(body):
        return
    for root_name, *attributes in _always_called_names(body):
        is_local_variable = root_name in body.__code__.co_varnames
        callee = None if is_local_variable else resolve_name(body, root_name)
        for attribute in attributes:
            callee = getattr(callee, attribute, None) if inspect.ismodule(callee) else None
        if isinstance(callee, Function) and (problem := _describe_problem(engine, callee)):
            raise NotAllowedHere(f"workflow {workflow!r} cannot run here, so nothing was started: {problem}")


def _describe_problem(engine: object, function: Function[..., Any]) -> str:
    is_faked = function.body is not function.__wrapped__  # by a test
    if is_faked or function not in REQUIREMENTS:
        return ""
    return REQUIREMENTS[function](engine)


@lru_cache(maxsize=1024)
def _always_called_names(body: Callable[..., Any]) -> list[list[str]]:
    """Return the dotted name in each ``await ctx.call(name, ...)`` and ``undo=name`` that no branch, handler or return avoids."""
    try:
        (definition,) = ast.parse(textwrap.dedent(inspect.getsource(body))).body
    except Exception:  # without the source, the call itself raises
        return []
    called_names = []
    for statement in getattr(definition, "body", ()):
        for node in _unconditional_nodes(statement):
            match node:
                case ast.Await(ast.Call(ast.Attribute(ast.Name(), "call"), [target, *_])):
                    called_names.append(ast.unparse(target).split("."))
            match node:
                case ast.Call(ast.Attribute(ast.Name(), "call" | "start"), _, keywords):
                    called_names += [ast.unparse(keyword.value).split(".") for keyword in keywords if keyword.arg == "undo"]
        if any(_ends_run(node) for node in ast.walk(statement)):
            break
    return called_names


def _ends_run(node: ast.AST) -> bool:
    return isinstance(node, ast.Return) or getattr(node, "attr", "") == "continue_as_new"


def _unconditional_nodes(node: ast.AST) -> Iterator[ast.AST]:
    if not isinstance(node, (*_BRANCHES, *_NESTED_SCOPES, ast.With)):  # `with suppress(...)` is a handler
        yield node
        for child in ast.iter_child_nodes(node):
            yield from _unconditional_nodes(child)
