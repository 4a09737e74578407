"""The reader's file, loaded afresh for each simulated process. The guards here are for honest mistakes; they are not a sandbox."""

from __future__ import annotations

import ast
import builtins
import hashlib
import io
import random
import sys
import traceback
import uuid
import warnings
from collections.abc import Callable, Iterable, Iterator, Sized
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from itertools import count
from types import ModuleType, SimpleNamespace
from typing import Any, NoReturn

from byo.timeline import Failed, Kind, clipped

MODULE = "your_program"
TURNS_MAX = 200_000  # of all loops together, in one process of part I or in one call to a node
PRINTS_MAX = 300  # in one process of part I, or in one tick of part II


def importable() -> set[str]:
    """Return the names of the modules that only compute. A page gets just the modules that an import statement names."""
    import __future__, abc, array, ast, base64, binascii, bisect, builtins, codecs, collections, contextlib  # noqa: E401, F401, I001
    import contextvars, copy, csv, dataclasses, decimal, enum, fractions, functools, graphlib, hashlib  # noqa: E401, F401
    import heapq, hmac, inspect, io, itertools, json, math, numbers, operator, pickle, pprint, random, re  # noqa: E401, F401
    import statistics, string, struct, textwrap, traceback, types, typing, uuid, warnings, weakref, zlib  # noqa: E401, F401

    return set(locals())


MODULES = importable()
OPENERS = {"io": ("open", "open_code", "FileIO"), "codecs": ("open",)}
"""The names in those modules that would open a real file."""
PRINTERS = {"pprint": ("pprint", "pp"), "traceback": ("print_exc", "print_exception", "print_stack", "print_tb")}
"""Those that would write to the real terminal, which a page does not show."""


class Stop(BaseException):
    """Ends a run whose verdict is already stored, so catching it changes nothing."""


class Run:
    """One run of the reader's code. It ends at the first verdict."""

    verdict = ""  # what went wrong; empty while all is well
    turns = prints = 0

    def note(self, kind: Kind, words: str) -> None:
        """Add an event to the timeline."""
        raise NotImplementedError

    def fail(self, words: str) -> NoReturn:
        """End the run. The words go on from a subject, such as "Process 2"."""
        self.verdict = self.verdict or words
        raise Stop


class Program:
    """A file that has been compiled, with a guard in each loop. Raises `Failed` if it is not Python."""

    def __init__(self, name: str, source: str) -> None:
        self.name = name
        self.file = f"<{name}>"
        source = source.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")
        self.lines = source.split("\n")
        try:
            with warnings.catch_warnings(action="ignore"):
                tree = ast.parse(source, self.file)
                self.code = compile(guarded(tree), self.file, "exec", dont_inherit=True, optimize=0)
        except SyntaxError as error:
            raise Failed(f"`{name}` has a syntax error{self.place(error.lineno)}: {error.msg}.") from None
        except (ValueError, RecursionError, MemoryError) as error:  # a null byte, half a character, or too much nesting
            raise Failed(f"`{name}` is not Python: {error}.") from None
        self.imports = {alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names}
        self.imports |= {node.module or "" for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)}

    def load(self, seed: str, run: Run) -> ModuleType:
        """Return a new module, with its own globals, imports, random numbers and `hash`, as a new process would have."""
        module = sys.modules[MODULE] = ModuleType(MODULE)  # `dataclasses` and `pickle` look for it there
        vars(module)["__builtins__"] = vars(builtins) | Guards(self, seed, run).builtins()
        exec(self.code, vars(module))
        return module

    def instance(self, name: str, seed: str, run: Run, argument: object) -> Any:
        """Load the file, and make an object of one of its classes."""
        module = self.load(seed, run)
        if not hasattr(module, name):
            run.fail(f"finds no class `{name}` in `{self.name}`.")
        return getattr(module, name)(argument)

    def place(self, line: int | None) -> str:
        if not line or line > len(self.lines):
            return ""
        text = clipped(self.lines[line - 1].strip().replace("`", "'"), 90)
        return f" at line {line}, `{text}`" if text else f" at line {line}"

    def origin(self, error: BaseException) -> str:
        """Name the innermost line of this file that an error passed through, if there is one."""
        lines = [line for frame, line in traceback.walk_tb(error.__traceback__) if frame.f_code.co_filename == self.file]
        return self.place(lines[-1]) if lines else ""

    def blame(self, error: BaseException) -> str:
        return f"crashes{self.origin(error)}, with {type(error).__name__}: {clipped(str(error), 140).rstrip('.')}."


def guarded(tree: ast.Module) -> ast.Module:
    """Make each loop report its turns, and each comprehension show what it iterates over."""

    def call(name: str, place: ast.stmt | ast.expr, *args: ast.expr) -> ast.Call:
        return ast.copy_location(ast.Call(ast.Name(name, ast.Load()), [ast.Constant(place.lineno), *args], []), place)

    for node in list(ast.walk(tree)):
        if isinstance(node, ast.While | ast.For):  # outside any `try` in the loop, so that `Stop` always gets out
            node.body.insert(0, ast.copy_location(ast.Expr(call("__turn__", node)), node))
        elif isinstance(node, ast.comprehension) and not node.is_async:
            node.iter = call("__finite__", node.iter, node.iter)
    return ast.fix_missing_locations(tree)


class OffLimits:
    """A module that does more than compute, or a name from it. Importing it is harmless, and using it ends the run."""

    def __init__(self, refuse: Callable[[], NoReturn]) -> None:
        self._refuse = refuse

    def _use(self, *_: object, **__: object) -> NoReturn:
        self._refuse()

    __getattr__ = __call__ = __getitem__ = __iter__ = __bool__ = __mro_entries__ = _use


class Guards:
    """The builtins that one process gets in place of Python's own."""

    def __init__(self, program: Program, seed: str, run: Run) -> None:
        self.program = program
        self.seed = seed
        self.run = run
        self.copies: dict[ModuleType, ModuleType] = {}

    def builtins(self) -> dict[str, Callable[..., object]]:
        return {
            "__turn__": self.turn,
            "__finite__": self.finite,
            "__import__": self.import_copy,
            "hash": self.salted_hash,
            "print": self.print,
            "open": self.open,
            "input": lambda *_: self.run.fail("calls `input`, and nobody is there to answer."),
        }

    def turn(self, line: int) -> None:
        run = self.run
        run.turns += 1
        if run.verdict or run.turns > TURNS_MAX:
            run.fail(f"never leaves the loop{self.program.place(line)}, so {self.stuck()}.")

    def stuck(self) -> str:
        """Name the reader's outermost call. The loop that used up the last turn may be a harmless one inside the endless one."""
        stack = [frame.f_code for frame, _ in traceback.walk_stack(sys._getframe())]
        name = next((code.co_qualname for code in reversed(stack) if code.co_filename == self.program.file), "<module>")
        return f"`{self.program.name}` never finishes loading" if name == "<module>" else f"`{name}` never returns"

    def finite(self, line: int, items: Iterable[object]) -> Iterable[object]:
        return items if isinstance(items, Sized) else self.counted(line, iter(items))

    def counted(self, line: int, items: Iterator[object]) -> Iterator[object]:
        for item in items:
            self.turn(line)
            yield item

    def open(self, *_: object, **__: object) -> NoReturn:
        self.run.fail("opens a real file. The only disk here is the one that the checker gives you.")

    def refuse(self, module: str) -> NoReturn:
        self.run.fail(
            f"uses `{module}`. Keep everything in one file, and use only modules that compute, such as `json` and `zlib`: "
            "time, files and the network come from the checker."
            + " To see what happens, use `print`."
            * (module in ("logging", "sys"))
        )

    def import_copy(self, name: str, _globals: Any = None, _locals: Any = None, names: Any = (), level: int = 0) -> object:
        if name not in self.program.imports:  # a library imports it on the reader's behalf
            return __import__(name, None, None, names, level)
        if name.partition(".")[0] not in MODULES:
            stand_in = OffLimits(partial(self.refuse, name))
            return SimpleNamespace(**dict.fromkeys(names, stand_in)) if names and "*" not in names else stand_in
        real = __import__(name, None, None, names, level)
        if real not in self.copies:
            copy = self.copies[real] = ModuleType(real.__name__)
            vars(copy).update(vars(real) | dict.fromkeys(OPENERS.get(real.__name__, ()), self.open))
            vars(copy).update({each: partial(self.captured, vars(real)[each]) for each in PRINTERS.get(real.__name__, ())})
            if real is random:
                vars(copy).update(self.dice())
            elif real is builtins:  # an engine may look up an error's class by its name
                vars(copy).update(self.builtins())
            elif real is uuid:
                bits = random.Random(f"uuid {self.seed}").getrandbits
                vars(copy)["uuid4"] = lambda: uuid.UUID(int=bits(128), version=4)
        return self.copies[real]

    def dice(self) -> dict[str, object]:
        """Return the names of `random`, such that a generator without a seed of its own is the same at every check."""
        seeds = (f"{self.seed}{' +' * number}" for number in count())

        class Random(random.Random):
            def seed(self, a: Any = None, version: int = 2) -> None:
                super().seed(next(seeds) if a is None else a, version)

            def __reduce__(self) -> tuple[Any, ...]:  # `pickle` could not find this class by its name
                return random.Random, (), self.getstate()

        dice = Random()
        return {each: getattr(dice, each) for each in random.__all__ if hasattr(dice, each)} | {"Random": Random}

    def salted_hash(self, value: object) -> int:
        """Python hashes strings and bytes differently in each process, and with them the tuples that hold any."""
        if isinstance(value, tuple):
            return hash(tuple(map(self.salted_hash, value)))
        if isinstance(value, str | bytes):
            return int.from_bytes(hashlib.sha256(f"{self.seed} {value!r}".encode()).digest()[:8], signed=True)
        return hash(value)

    def captured(self, printer: Callable[..., None], /, *args: object, **options: object) -> None:
        with redirect_stdout(io.StringIO()) as text, redirect_stderr(text):
            printer(*args, **options)
        for line in text.getvalue().splitlines():
            self.print(line)

    def print(self, *values: object, sep: str | None = None, end: str | None = None, file: object = None, **_: object) -> None:
        if isinstance(file, io.TextIOBase):  # such as a `StringIO`, in which a record is put together
            print(*values, sep=sep, end=end, file=file)
            return
        self.run.prints += 1
        if self.run.prints <= PRINTS_MAX:
            self.run.note("note", "you print: " + clipped((" " if sep is None else sep).join(map(str, values)), 500))
        elif self.run.prints == PRINTS_MAX + 1:
            self.run.note("note", f"you print: (more than {PRINTS_MAX} lines at once, and the rest is left out)")
