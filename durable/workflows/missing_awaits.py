"""Finds the operations that a workflow uses as if they were their results, as in ``if ctx.receive("approval"):``.

An operation is a future, so it is always true, and Python does not warn when it is never awaited. Code may rightly keep an
operation for later, or hand it to a helper. So a use that could be either is not reported. A mistake is *certain* if no right
program could contain it, and is otherwise only likely.
"""

from __future__ import annotations

import ast
import zlib
from collections.abc import Iterator
from typing import NamedTuple

from durable.workflows.child import Child

WAITS = {"receive", "receive_question", "result_of", "first"}
"""The methods that are called only for their result."""
MAY_GO_UNAWAITED = {"send", "start"}
"""The methods whose work is done even if the workflow returns without awaiting them."""
AWAITED_METHODS = WAITS | MAY_GO_UNAWAITED | {"call", "side_effect", "sleep", "sleep_until"}
CONVERSIONS = {"bool", "int", "float", "len", "list", "dict", "set", "tuple", "sorted", "sum", "any", "all", "enumerate", "range"}
DISCARD = "_unawaited"
"""An operation that is assigned to this name, or to ``_``, is dropped on purpose. A local ``_`` would hide that of gettext."""


class MissingAwait(NamedTuple):
    """An operation that lacks its ``await``."""

    line: int
    """Its line in the syntax tree."""
    message: str
    """What is wrong, and the edit."""
    is_certain: bool
    """Whether no right program could use the operation like this."""


class MissingAwaits:
    """The search in one workflow's syntax tree."""

    def __init__(self, workflow: ast.AsyncFunctionDef, context_name: str) -> None:
        self._workflow = workflow
        self._parents = {child: node for node in ast.walk(workflow) for child in ast.iter_child_nodes(node)}
        self._context_name = context_name
        self._context_names = {context_name}
        """The names of the context, and of its sagas."""
        for node in self._parents:
            match node:
                case ast.withitem(ast.Call(ast.Attribute(attr="saga")), ast.Name(name)):
                    self._context_names.add(name)

    def __iter__(self) -> Iterator[MissingAwait]:
        for node in self._parents:
            if isinstance(node, ast.Call) and self._method(node) and self._lacks_await(node):
                yield MissingAwait(node.lineno, self._message(node), self._is_certain(node))

    def _message(self, operation: ast.Call) -> str:
        """A journal that was written without the ``await`` may not fit code that has it, so the message has a second edit."""
        code = ast.unparse(operation)
        problem = f"{ast.unparse(operation.func)}() lacks its `await`, so the code continues without its result."
        statement = self._statement_that_drops(operation)
        if statement is not None:
            other_edit = f"{DISCARD} = {ast.unparse(statement)}"
        else:
            other_edit = f'(await {code} if {self._context_name}.patched("{patch_id("await", operation)}") else {code})'
        if self._is_in_plain_function(operation):
            advice = f"{problem} Only an `async def` can await it, so move it into one."
            return advice if statement is None else f"{advice} If nothing needs to wait for it, write `{other_edit}`."
        if any(isinstance(node, ast.GeneratorExp) for node in self._ancestors(operation)):
            problem += " Make the generator expression a list comprehension, because an `await` would make it asynchronous."
        is_operand = isinstance(self._parents[operation], ast.Attribute | ast.Subscript)
        edit = f"(await {code})" if is_operand else f"await {code}"
        return f"{problem} Write `{edit}`.\nIf unfinished executions have passed this line, write `{other_edit}` instead."

    def _ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield the nodes around this one, from the inside out. The last one is the workflow."""
        while node is not self._workflow:
            node = self._parents[node]
            yield node

    def _function_around(self, node: ast.AST) -> ast.AST:
        return next(each for each in self._ancestors(node) if isinstance(each, ast.AsyncFunctionDef | ast.FunctionDef | ast.Lambda))

    def _is_in_plain_function(self, node: ast.AST) -> bool:
        """Whether the node is in a ``def`` or a ``lambda``, such as a callback, which cannot await."""
        return not isinstance(self._function_around(node), ast.AsyncFunctionDef)

    def _method(self, node: ast.AST | None) -> str:
        """Return "sleep" for ``ctx.sleep(…)``. Empty unless the node makes an operation."""
        match node:
            case ast.Call(ast.Attribute(ast.Name(name), method)) if name in self._context_names and method in AWAITED_METHODS:
                return method
        return ""

    def _lacks_await(self, operation: ast.Call) -> bool:
        if self._statement_that_drops(operation):
            return self._method(operation) not in MAY_GO_UNAWAITED
        match self._parents[operation]:
            case ast.IfExp(test=ast.Call(ast.Attribute(attr="patched")), orelse=old_branch) if old_branch is operation:
                return False  # it is kept for the journals that were written without the ``await``
            case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
                return name not in ("_", DISCARD) and self._is_variable_misused(name, must_be_read=self._method(operation) in WAITS)
        return self._needs_result(operation) or self._is_only_looked_at(operation)

    def _is_certain(self, operation: ast.Call) -> bool:
        """Whether an operation that `_lacks_await` has reported cannot be meant as it is."""
        if self._is_in_plain_function(operation):
            return False
        receiver_name, _, method = ast.unparse(operation.func).partition(".")
        receiver_bindings = bindings(self._workflow, receiver_name)
        if receiver_name != self._context_name and not all(map(self._opens_saga, receiver_bindings)):
            return False
        match self._parents[operation]:
            case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
                reads = self._reads(name)
                if not any(map(self._needs_result, reads)) or not all(map(self._takes_for_result, reads)):
                    return False
                # After `mail = None`, `if not mail:` may rightly ask whether the operation has been made.
                return self._is_always_an_operation(name) or (method in WAITS and not self._is_shared(name))
        return method not in MAY_GO_UNAWAITED or self._needs_result(operation)

    def _opens_saga(self, binding: ast.AST) -> bool:
        parent = self._parents[binding]
        return isinstance(parent, ast.withitem) and ast.unparse(parent.context_expr) == f"{self._context_name}.saga()"

    def _statement_that_drops(self, use: ast.AST) -> ast.Expr | None:
        """Return the statement that computes this value, perhaps in a list, and does nothing with it."""
        match parent := self._parents[use]:
            case ast.Expr():
                return parent
            case ast.List() | ast.Tuple() | ast.ListComp():
                return self._statement_that_drops(parent)
            case ast.IfExp(test=test) if use is not test:
                return self._statement_that_drops(parent)
            case ast.BoolOp(values=[*_, last]) if use is last:
                return self._statement_that_drops(parent)
        return None

    def _is_variable_misused(self, name: str, must_be_read: bool) -> bool:
        reads = self._reads(name)
        if not reads:
            return must_be_read
        if self._is_always_an_operation(name) and any(map(self._needs_result, reads)):
            return True
        # Otherwise `if timer:` may only ask whether there is a timer to await.
        return all(map(self._takes_for_result, reads))

    def _reads(self, name: str) -> list[ast.Name]:
        return [node for node in self._parents if isinstance(node, ast.Name) and node.id == name and isinstance(node.ctx, ast.Load)]

    def _is_always_an_operation(self, name: str) -> bool:
        assigned_values = [getattr(self._parents[binding], "value", None) for binding in bindings(self._workflow, name)]
        return all(map(self._method, assigned_values)) and not self._is_shared(name)

    def _is_shared(self, name: str) -> bool:
        """Whether code outside of the workflow may see the variable."""
        return any(isinstance(node, ast.Global | ast.Nonlocal) and name in node.names for node in self._parents)

    def _takes_for_result(self, use: ast.AST) -> bool:
        return self._needs_result(use) or self._is_only_looked_at(use)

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
            case ast.BoolOp(ast.Or()) if isinstance(use, ast.Name):  # as in `await (pending or ctx.receive("go"))`
                return self._needs_result(parent)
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
                return self._function_around(parent) is self._workflow
        return self._method(parent) not in ("", "first")

    def _is_only_looked_at(self, use: ast.AST) -> bool:
        """Whether this place compares or prints the value. That can be meant for an operation, if it is awaited elsewhere."""
        match self._parents[use]:
            case ast.Compare() | ast.FormattedValue() | ast.Call(ast.Name("print" | "str")):
                return True
            case ast.Call(ast.Attribute(ast.Attribute(attr="logger"))) | ast.Attribute(attr="name" | "payload"):
                return True
        return False


def patch_id(prefix: str, node: ast.AST) -> str:
    """Return an id for the edit at this node. With a shared id, a run that has passed one edit would miss the later ones too."""
    return f"{prefix}-{zlib.crc32(ast.dump(node, include_attributes=True).encode()):08x}"


def bindings(workflow: ast.AsyncFunctionDef, name: str) -> list[ast.AST]:
    """Return the nodes that give this name a value, in the workflow and in the functions inside it."""
    nodes: list[ast.AST] = []
    for node in ast.walk(workflow):
        match node:
            case ast.Name(bound_name, ast.Store()) | ast.arg(bound_name) if bound_name == name:
                nodes.append(node)
            case _ if node is not workflow and name in (getattr(node, "name", None), getattr(node, "asname", None)):
                nodes.append(node)
    return nodes
