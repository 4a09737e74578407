"""Finds the operations that a workflow uses as if they were their results, as in ``if ctx.receive("approval"):``.

An operation is a future, so it is always true, and Python does not warn when it is never awaited. Code may rightly keep an
operation for later, or hand it to a helper. So a use that could be either is not reported.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

from durable.workflows.child import Child

WAITS = {"receive", "receive_question", "result_of", "first"}
"""The methods that are called only for their result."""
AWAITED_METHODS = WAITS | {"call", "side_effect", "sleep", "sleep_until", "send", "start"}
CONVERSIONS = {"bool", "int", "float", "len", "list", "dict", "set", "tuple", "sorted", "sum", "any", "all", "enumerate", "range"}


class MissingAwaits:
    """The search in one workflow's syntax tree."""

    def __init__(self, workflow: ast.AsyncFunctionDef) -> None:
        self._workflow = workflow
        self._parents = {child: node for node in ast.walk(workflow) for child in ast.iter_child_nodes(node)}
        parameters = [each.arg for each in (*workflow.args.posonlyargs, *workflow.args.args) if each.arg not in ("self", "cls")]
        self._context_names = set(parameters[:1])
        """The names of the context, and of its sagas."""
        for node in self._parents:
            match node:
                case ast.withitem(ast.Call(ast.Attribute(attr="saga")), ast.Name(name)):
                    self._context_names.add(name)

    def __iter__(self) -> Iterator[ast.Call]:
        return (node for node in self._parents if isinstance(node, ast.Call) and self._method(node) and self._lacks_await(node))

    def _method(self, node: ast.AST | None) -> str:
        """Return "sleep" for ``ctx.sleep(…)``. Empty unless the node makes an operation."""
        match node:
            case ast.Call(ast.Attribute(ast.Name(name), method)) if name in self._context_names and method in AWAITED_METHODS:
                return method
        return ""

    def _lacks_await(self, operation: ast.Call) -> bool:
        match self._parents[operation]:
            case ast.Expr():
                return self._method(operation) in WAITS
            case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
                return self._is_variable_misused(name, must_be_read=self._method(operation) in WAITS)
        return self._needs_result(operation) or self._is_only_looked_at(operation)

    def _is_variable_misused(self, name: str, must_be_read: bool) -> bool:
        mentions = [node for node in self._parents if isinstance(node, ast.Name) and node.id == name]
        reads = [node for node in mentions if isinstance(node.ctx, ast.Load)]
        if not reads:
            return must_be_read
        bindings = [self._parents[node] for node in mentions if node not in reads]
        bindings += [node for node in self._parents if name in (getattr(node, "arg", None), getattr(node, "name", None))]
        is_always_an_operation = all(self._method(getattr(binding, "value", None)) for binding in bindings)
        if is_always_an_operation and any(map(self._needs_result, reads)):
            return True
        # Otherwise `if timer:` may only ask whether there is a timer to await.
        return all(self._needs_result(read) or self._is_only_looked_at(read) for read in reads)

    def _needs_result(self, use: ast.AST) -> bool:
        """Whether an operation makes no sense in this place."""
        parent = self._parents[use]
        match parent:
            case ast.If() | ast.While() | ast.Assert() | ast.comprehension() | ast.For() | ast.Match() | ast.match_case():
                return True
            case ast.UnaryOp() | ast.BinOp() | ast.AugAssign() | ast.Assign(targets=[ast.Tuple()]):
                return True
            case ast.IfExp(test=test):
                return use is test or self._needs_result(parent)
            case ast.BoolOp(values=values):
                return use is not values[-1] or self._needs_result(parent)
            case ast.NamedExpr():
                return self._needs_result(parent)
            case ast.Compare(left=left, comparators=others):
                return any(isinstance(side, ast.Constant) and side.value is not None for side in (left, *others))
            case ast.Subscript(value=container):
                return use is container
            case ast.Attribute(attr=attribute):
                return not hasattr(Child, attribute)
            case ast.Call(func=function):
                return ast.unparse(function) in CONVERSIONS or self._is_recorded(use)
        return self._is_recorded(use)

    def _is_recorded(self, use: ast.AST) -> bool:
        """Whether the value goes into the journal: in the workflow's result, or in an operation's arguments."""
        parent = self._parents[use]
        match parent:
            case ast.List() | ast.Tuple() | ast.Dict() | ast.ListComp() | ast.keyword():
                return self._is_recorded(parent)
            case ast.Return():
                while not isinstance(parent, ast.FunctionDef | ast.AsyncFunctionDef):
                    parent = self._parents[parent]
                return parent is self._workflow
        return self._method(parent) not in ("", "first")

    def _is_only_looked_at(self, use: ast.AST) -> bool:
        """Whether this place compares or prints the value. That can be meant for an operation, if it is awaited elsewhere."""
        match self._parents[use]:
            case ast.Compare() | ast.FormattedValue() | ast.Call(ast.Name("print" | "str")):
                return True
            case ast.Call(ast.Attribute(ast.Attribute(attr="logger"))) | ast.Attribute(attr="name" | "payload"):
                return True
        return False
