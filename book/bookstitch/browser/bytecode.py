"""Python for a web page, as bytecode: this module is run at build time by Pyodide itself, under Node.

A page starts a figure three times faster if it need not compile, and loads less if it gets only what its figures can use.
So `pack` follows the import statements from the figures into the library and the standard library, and strips docstrings.
The author's code keeps its assertions.

A module that is imported by name is found only if its full name appears somewhere as a string. `LEFT_OUT` names large packages that
many modules mention and few use. A page fetches what is missing `on_demand`.
"""

from __future__ import annotations

import ast
import hashlib
import importlib.util
import marshal
import sys
import zipfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

CODECS = ("encodings.utf_8", "encodings.ascii", "encodings.latin_1", "encodings.cp437")  # imported by names made at run time
LEFT_OUT = {"_pyrepl", "doctest", "email", "ftplib", "http", "mimetypes", "multiprocessing", "pdb", "pydoc"}
LEFT_OUT |= {"socketserver", "tarfile", "unittest", "webbrowser", "wsgiref", "xmlrpc"}
HAVE_DOCSTRINGS = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
UNCHECKED_PYC_HEADER = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)  # PEP 552: flags, and an unused hash
MEMO = "bytecode"
"""A file in the target folder, which caches the last run's results for each source file."""


class Memo:
    """Caches results by the content of a file. It saves only the entries that this run has used."""

    def __init__(self, saved_bytes: bytes = b"") -> None:
        self.old_entries: dict[bytes, Any] = marshal.loads(saved_bytes) if saved_bytes else {}
        self.used_entries: dict[bytes, Any] = {}

    def get(self, function: Callable[..., T], source: bytes, *details: object) -> T:
        key = hashlib.sha256(repr((function.__name__, details)).encode() + source).digest()
        if key not in self.used_entries:
            self.used_entries[key] = self.old_entries[key] if key in self.old_entries else function(source, *details)
        value: T = self.used_entries[key]
        return value


def pack(stdlib_path: Path, code_folder: Path, root_modules: Iterable[str], target: Path) -> None:
    """Write `python_stdlib.zip` and `code.zip` into ``target``, with everything that the modules in ``root_modules`` can reach.

    ``code_folder`` is a folder of packages, like `site-packages`. Its other files, such as compiled modules, are included too.
    """
    with zipfile.ZipFile(stdlib_path) as stdlib_zip:
        stdlib_names = [name for name in stdlib_zip.namelist() if name.partition("/")[0].removesuffix(".py") not in LEFT_OUT]
        stdlib_files = {name: stdlib_zip.read(name) for name in stdlib_names}
    own_files = {
        path.relative_to(code_folder).as_posix(): path.read_bytes() for path in sorted(code_folder.rglob("*")) if path.is_file()
    }
    memo = Memo((target / MEMO).read_bytes() if (target / MEMO).exists() else b"")
    reached_paths = reachable_paths(stdlib_files, own_files, [*root_modules, *CODECS, *sys.modules], memo)
    used_stdlib_files = {path: data for path, data in stdlib_files.items() if path in reached_paths}
    used_own_files = {path: data for path, data in own_files.items() if path in reached_paths or not path.endswith(".py")}
    write_zip(target / "python_stdlib.zip", used_stdlib_files, memo, is_own_code=False)
    write_zip(target / "code.zip", used_own_files, memo, is_own_code=True)
    (target / MEMO).write_bytes(marshal.dumps(memo.used_entries))


def reachable_paths(
    stdlib_files: dict[str, bytes], own_files: dict[str, bytes], root_modules: Iterable[str], memo: Memo | None = None
) -> set[str]:
    """The paths of all modules that the roots import, directly or not. Only ``own_files`` may import by name."""
    memo = memo or Memo()
    source_by_path = {**stdlib_files, **own_files}
    path_by_module = {module_name(path): path for path in source_by_path if path.endswith(".py")}
    reached_paths: set[str] = set()
    pending_modules = list(root_modules)
    while pending_modules:
        name = pending_modules.pop()
        path = path_by_module.get(name)
        if path is None or path in reached_paths:
            continue
        reached_paths.add(path)
        parent_package, _, _ = name.rpartition(".")
        imported_names, _pyc = memo.get(compile_module, source_by_path[path], path, path in own_files)
        pending_modules += [parent_package, *imported_names]
    return reached_paths


def compile_module(source: bytes, path: str, is_own_code: bool) -> tuple[list[str], bytes]:
    """Return the names that a module may import, and its `.pyc`. One function does both, because parsing is slow."""
    tree = ast.parse(source, path)
    folder, _, _ = path.rpartition("/")
    imported_names = sorted(set(imports(tree, folder.replace("/", "."), by_name=is_own_code)))
    if is_own_code:  # it keeps its assertions, and Python's own option strips both or neither
        strip_docstrings(tree)
    code = compile(tree, path, "exec", dont_inherit=True, optimize=0 if is_own_code else 2)
    return imported_names, UNCHECKED_PYC_HEADER + marshal.dumps(code)


def strip_docstrings(node: ast.AST) -> None:
    if isinstance(node, HAVE_DOCSTRINGS) and ast.get_docstring(node):
        docstring = node.body.pop(0)
        node.body = node.body or [ast.copy_location(ast.Pass(), docstring)]
    for statement in inner_statements(node):
        strip_docstrings(statement)


def inner_statements(node: ast.AST) -> list[ast.AST]:
    """Return a node's children without its expressions, which are most of a tree and hold neither imports nor docstrings."""
    return [inner for block in ("body", "handlers", "orelse", "finalbody", "cases") for inner in getattr(node, block, ())]


def module_name(path: str) -> str:
    """
    >>> module_name("asyncio/__init__.py"), module_name("asyncio/events.py")
    ('asyncio', 'asyncio.events')
    """
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def with_parent_packages(module: str) -> list[str]:
    """Return a module's name, and the names of the packages that hold it.

    >>> with_parent_packages("xml.dom.minidom")
    ['xml.dom.minidom', 'xml.dom', 'xml']
    """
    return [module.rsplit(".", dots)[0] for dots in range(module.count(".") + 1)]


def imports(tree: ast.AST, package: str, *, by_name: bool, is_main: bool = False) -> Iterator[str]:
    """Yield the possible module names that code in ``package`` imports. Skips the blocks that do not run."""
    pending_nodes = [tree]
    guard_names = {"TYPE_CHECKING"} if is_main else {"TYPE_CHECKING", "__name__"}
    while pending_nodes:
        node = pending_nodes.pop()
        if isinstance(node, ast.If) and any(getattr(part, "id", "") in guard_names for part in ast.walk(node.test)):
            pending_nodes += node.orelse
            continue
        pending_nodes += ast.iter_child_nodes(node) if by_name else inner_statements(node)
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            from_module = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from (from_module, *(f"{from_module}.{alias.name}" for alias in node.names))
        elif by_name and isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value if "." in node.value else f"{package}.{node.value}"


def write_zip(target: Path, files: dict[str, bytes], memo: Memo, *, is_own_code: bool) -> None:
    """Write a reproducible zip, with bytecode in place of source.

    Its files are not compressed, because compressing the whole zip afterwards makes it 9% smaller.
    """
    with zipfile.ZipFile(target, "w") as archive:
        for name, data in sorted(files.items()):
            if name.endswith(".py"):
                _imported_names, data = memo.get(compile_module, data, name, is_own_code)
                name = f"{name}c"
            archive.writestr(zipfile.ZipInfo(name, (1980, 1, 1, 0, 0, 0)), data)
