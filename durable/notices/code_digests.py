"""Digests of a notebook's function, and of what it uses from the notebook: other functions, classes and variables.

A digest is taken from the syntax tree, so it ignores comments, docstrings, layout and decorators, and survives a restart.

Limits: imported modules are not followed, and neither are the contents of other objects than lists, tuples, sets and dictionaries.
A variable that the code itself changes is left out, but only if it does so under the variable's own name.
"""

from __future__ import annotations

import ast
import dis
import hashlib
import inspect
import linecache
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from datetime import date
from decimal import Decimal
from functools import cached_property, lru_cache, partial
from types import CodeType, FunctionType, MethodType
from typing import Any, NamedTuple, TypeAlias

from durable.journal.values import marks
from durable.notices.class_shapes import NOTEBOOK, classes_in, current_version, shape_of, values_of
from durable.workflows.function_definition import Function
from durable.workflows.workflow_definition import Workflow

Digests: TypeAlias = dict[str, str]
"""The digest of each function and variable, by its name."""
Definition: TypeAlias = Function[..., Any] | Workflow[Any, Any]
VALUES_MAX = 1_000
"""A variable with more values than this is taken for data, and its contents are ignored. Every call would have to read them."""
_ACCESS_NAME = re.compile(
    r"(^|[\W_])(api_?keys?|key|token|secrets?|password|passwd|credentials|auth|authorization|cookies?|url|dsn|host|port)[_\d]*$",
    re.IGNORECASE,
)
"""A variable or a dictionary's key with such a name says how to reach a service, and not what to compute. A weak password could
also be guessed from its digest."""
_LONG_TEXT = 1_000
_SIMPLE_TYPES = frozenset({str, bytes, int, float, complex, Decimal, date, bool, type(None)})
_CONTAINERS = frozenset({list, tuple, set, frozenset, dict})
"""Subclasses are left out: a `Counter` is usually written to, and a `defaultdict` changes even when it is read."""
_CHANGING_METHODS = frozenset(
    {"append", "extend", "insert", "add", "update", "setdefault", "pop", "popitem", "remove", "discard", "clear", "sort", "reverse"}
)
_DEFINITIONS = ast.FunctionDef, ast.AsyncFunctionDef


class _CodeFacts(NamedTuple):
    digest: str
    globals_read: frozenset[str]
    names_written: frozenset[str]
    """The globals that it changes, and the attributes, which begin with a dot."""


def is_from_notebook(definition: Definition) -> bool:
    return definition.__module__ == NOTEBOOK


def digests_of(definition: Definition, *, follows_functions: bool = False) -> Digests:
    """Return the digests as they are now. By default, a workflow's leave out its durable functions, whose calls have their own.

    They are empty if the definition is not from the notebook.
    """
    if not is_from_notebook(definition):
        return {}
    declared_classes = [(cls.__qualname__, current_version(cls)) for cls in _declared_classes(definition)]
    return _digests_from(
        [(definition.name, definition.body), *declared_classes],
        follows_functions=follows_functions or isinstance(definition, Function),
    )


def replaced_classes(definition: Definition) -> list[str]:
    """Return the names of the classes that a definition declares in a form which has been edited since."""
    names = []
    for cls in _declared_classes(definition):
        current_class = current_version(cls)
        if current_class is not cls and changed_names(_digests_from([("", cls)]), _digests_from([("", current_class)])):
            names.append(cls.__qualname__)
    return names


def _declared_classes(definition: Definition) -> list[type]:
    with suppress(Exception):  # resolving a type runs the author's code
        return classes_in(definition._signature.resolve_all().values())
    return []


def _digests_from(uses: list[tuple[str, object]], *, follows_functions: bool = True) -> Digests:
    """Return the digests of these named values, and of all that they lead to."""
    digests: Digests = {}
    aliases: Digests = {}  # which function or class each name stands for
    globals_read: set[str] = set()
    names_written: set[str] = set()
    variable_names: set[str] = set()
    seen: set[int] = set()
    for name, value in uses:  # the list grows meanwhile
        if isinstance(value, FunctionType | type) and value.__module__ == NOTEBOOK and name != value.__qualname__:
            aliases.setdefault(name, _digest_of_text(value.__qualname__))
        is_variable = name in globals_read or "." in name
        if _is_simple(value) or (type(value) in _CONTAINERS and is_variable):  # a list as a default argument is usually a cache
            if not _ACCESS_NAME.search(name):
                digests.setdefault(name, _digest_of_value(value))
                variable_names.add(name)
        elif id(value) in seen or (isinstance(value, Function) and not follows_functions):
            continue
        elif not isinstance(value, FunctionType):
            if isinstance(value, type) and value.__module__ == NOTEBOOK:
                digests.setdefault(f"class {value.__qualname__}", _digest_of_text(shape_of(value)))
            uses += _parts_of(name, value)
        elif value.__globals__.get("__name__") != NOTEBOOK:
            uses += _wrapped_by(name, value)
        else:
            facts = _facts_of(value.__code__)
            own_name = value.__code__.co_qualname
            digests.setdefault(name if "<lambda>" in own_name else own_name, facts.digest)
            globals_read |= facts.globals_read
            names_written |= facts.names_written
            uses += _used_by(value, facts)
        seen.add(id(value))
    names_written |= {name for name in variable_names if "." in name and name[name.rindex(".") :] in names_written}  # attributes
    return {name: digest for name, digest in (aliases | digests).items() if name not in names_written}


def changed_names(earlier: Digests, now: Digests) -> list[str]:
    """A name that only one side has does not count: either the code that uses it has changed too, or its cell has yet to run."""
    return [name for name, digest in earlier.items() if now.get(name, digest) != digest]


def input_digest(input_json: bytes) -> str:
    return digest_of(marks.without_notes(input_json))


def digest_of(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=4).hexdigest()


# --- what a value leads to


def _used_by(function: FunctionType, facts: _CodeFacts) -> Iterator[tuple[str, object]]:
    """Yield the globals, the default arguments and the enclosed functions of a function."""
    code = function.__code__
    for name in sorted(facts.globals_read):
        if name in function.__globals__:
            yield name, function.__globals__[name]
    positional_names = code.co_varnames[: code.co_argcount]
    yield from zip(reversed(positional_names), reversed(function.__defaults__ or ()), strict=False)
    yield from (function.__kwdefaults__ or {}).items()
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the variable has no value yet
            if callable(cell.cell_contents):
                yield name, cell.cell_contents


def _parts_of(name: str, value: object) -> list[tuple[str, object]]:
    """Return the code behind anything but a plain function. None of the value's own code runs for this."""
    if isinstance(value, Function | Workflow):
        return [(name, value.body)]
    if isinstance(value, MethodType):
        return [(name, value.__func__), (name, type(value.__self__))]
    if isinstance(value, partial | cached_property):
        return [(name, value.func)]
    if isinstance(value, staticmethod | classmethod):
        return [(name, value.__func__)]
    if isinstance(value, property):
        return [(name, value.fget)]
    if not isinstance(value, type):
        return [(name, type(value)), *_wrapped_by(name, value)]
    if value.__module__ != NOTEBOOK:
        return []
    members = [(f"{value.__name__}.{key}", member) for key, member in values_of(value).items() if not _is_bookkeeping(key, member)]
    field_classes = [(cls.__qualname__, cls) for cls in classes_in([value])]
    return [*members, *((name, base) for base in value.__bases__), *field_classes]


def _is_bookkeeping(key: str, member: object) -> bool:
    """Whether a class's attribute is a method that Python has written, or private data such as a docstring or a cache."""
    if key.startswith("__annotate"):  # from Python 3.14 on, this function gives the annotations, which the class's shape covers
        return True
    if isinstance(member, FunctionType):
        code = getattr(inspect.unwrap(member), "__code__", member.__code__)
        return code.co_qualname.startswith("__create_fn__")
    is_data = _is_simple(member) or type(member) in _CONTAINERS
    return is_data and key.startswith("_") and not key.isupper()


def _wrapped_by(name: str, value: object) -> list[tuple[str, object]]:
    """Look behind a library's decorator, such as `functools.cache`."""
    try:
        return [(name, object.__getattribute__(value, "__wrapped__"))]
    except AttributeError:
        return []


# --- variables


def _is_simple(value: object) -> bool:
    return type(value) in _SIMPLE_TYPES or type(value) is tuple or _is_numpy_scalar(value)


def _is_numpy_scalar(value: object) -> bool:
    numpy = sys.modules.get("numpy")
    return type(value).__module__ == "numpy" and numpy is not None and isinstance(value, numpy.number | numpy.bool_ | numpy.str_)


def _digest_of_value(value: object) -> str:
    """Another thread may change a container meanwhile, so each is copied in one step."""
    words = []
    values: list[Any] = [value]
    for each in values:  # the list grows meanwhile
        kind = type(each)
        if kind not in _CONTAINERS:
            words.append(_word_for(each))
        elif len(values) + len(each) > VALUES_MAX:  # this also ends a cycle
            return "large"
        else:
            parts = _contents_of(each.copy() if kind in (dict, set) else each)
            words.append(f"{kind.__name__} of {len(parts)}")
            values += parts
    return digest_of(" ".join(words).encode(errors="backslashreplace"))


def _contents_of(container: Any) -> list[object]:
    if type(container) is dict:
        return [part for item in container.items() if not _is_access_key(item[0]) for part in item]
    if type(container) in (set, frozenset):  # their order differs from process to process
        return [*sorted(map(_digest_of_value, container))]
    return list(container)


def _is_access_key(key: object) -> bool:
    return type(key) is str and _ACCESS_NAME.search(key) is not None


def _word_for(value: Any) -> str:
    if _is_numpy_scalar(value):
        value = value.item()
    if type(value) is str or type(value) is bytes:
        return _digest_of_text(value) if len(value) > _LONG_TEXT else repr(value)
    if type(value) is int:
        return hex(value)  # `repr` refuses a very long integer
    if type(value) is FunctionType and value.__module__ == NOTEBOOK:
        return _facts_of(value.__code__).digest
    return repr(value) if type(value) in _SIMPLE_TYPES else type(value).__name__


@lru_cache(maxsize=64)
def _digest_of_text(text: str | bytes) -> str:
    """Cached, because a variable may hold a whole book, and every call looks at it."""
    return digest_of(ascii(text).encode())


# --- code


def _facts_of(code: CodeType) -> _CodeFacts:
    return _cached_facts(code, code.co_filename)  # code objects from different cells can be equal


@lru_cache(maxsize=1024)
def _cached_facts(code: CodeType, filename: str) -> _CodeFacts:
    instructions = list(_instructions(code))
    return _CodeFacts(
        digest=digest_of((_plain_source(code) or _plain_bytecode(instructions)).encode(errors="backslashreplace")),
        globals_read=frozenset(each.argval for each in instructions if each.opname in ("LOAD_GLOBAL", "LOAD_NAME")),
        names_written=frozenset(_names_written(instructions)),
    )


def _names_written(instructions: list[dis.Instruction]) -> Iterator[str]:
    """Yield the names that are assigned, or changed in place. In ``seen[row] = 1`` and in ``seen[row].append(1)``, the
    instruction that makes the change begins at the same place in the source as the one that loads the name."""
    changed_places = {_place_of(each) for each in instructions if _changes_in_place(each)}
    for each in instructions:
        if each.opname == "STORE_GLOBAL" or (each.opname == "LOAD_GLOBAL" and _place_of(each) in changed_places):
            yield each.argval
        elif each.opname == "STORE_ATTR" or (each.opname == "LOAD_ATTR" and _place_of(each) in changed_places):
            yield f".{each.argval}"


def _changes_in_place(instruction: dis.Instruction) -> bool:
    if instruction.opname in ("LOAD_ATTR", "LOAD_METHOD"):
        return instruction.argval in _CHANGING_METHODS
    return instruction.opname in ("STORE_SUBSCR", "STORE_SLICE", "DELETE_SUBSCR")


def _place_of(instruction: dis.Instruction) -> object:
    return instruction.positions and (instruction.positions.lineno, instruction.positions.col_offset)


def _instructions(code: CodeType) -> Iterator[dis.Instruction]:
    for instruction in dis.get_instructions(code):
        if isinstance(instruction.argval, CodeType):
            yield from _instructions(instruction.argval)
        else:
            yield instruction


def _plain_source(code: CodeType) -> str:
    """Return a function's source without comments, docstrings and decorators; empty if the source is not known."""
    try:
        cell = ast.parse("".join(linecache.getlines(code.co_filename)))
    except SyntaxError:
        return ""
    for node in ast.walk(cell):
        if isinstance(node, ast.Lambda) and code.co_name == "<lambda>" and node.lineno == code.co_firstlineno:
            return ast.unparse(node)
        if isinstance(node, _DEFINITIONS) and node.name == code.co_name:
            first_line = min(each.lineno for each in (node, *node.decorator_list))
            if first_line == code.co_firstlineno:
                node.decorator_list = []
                _remove_docstrings(node)
                return ast.unparse(node)
    return ""


def _remove_docstrings(tree: ast.AST) -> None:
    for node in ast.walk(tree):
        if isinstance(node, (*_DEFINITIONS, ast.ClassDef)) and ast.get_docstring(node) is not None:
            del node.body[0]


def _plain_bytecode(instructions: list[dis.Instruction]) -> str:
    """For a function without source, as under ``%%time``. The order of a set differs from process to process."""
    operands = (sorted(map(repr, each.argval)) if type(each.argval) is frozenset else each.argval for each in instructions)
    return repr([(each.opname, operand) for each, operand in zip(instructions, operands, strict=True)])
