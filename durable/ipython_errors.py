"""Errors in a notebook: each is shown once, with the reader's own lines and without this library's.

Importing `durable` in IPython calls `install`. It changes only how an error is shown, and ``%tb`` still shows every frame.
"""

from __future__ import annotations

import linecache
import logging
import re
import sys
import threading
import traceback
from asyncio import CancelledError
from collections import Counter
from collections.abc import Iterator
from functools import partial
from types import CoroutineType, FrameType, TracebackType
from typing import Any

from durable.errors import DurableError, JournalCorrupted, ReplayError, WorkflowAlreadyExists

DIVERGED = (
    "In a notebook, this happens when you edit a workflow while one of its executions waits. To try the new code, submit it "
    'under another id, or start afresh with durable.open("memory:").'
)
SKIPPED_CELL = (
    "In a notebook, this happens when you skip a cell after a restart. Run the cell that defines the missing name, and then run "
    "the cell that defines the workflow again."
)
MISSING_HINT = "In a notebook, write the hint and run its cell again. The execution then goes on, and repeats nothing."
OTHER_INPUT = "To replace a finished result, submit only that id with the new input and again=True."
DO_NOT_AWAIT = (
    "This runtime blocks, because durable.open(...) was called without `await`. The call has already been carried out, so leave "
    "out the `await`. To await every call instead, write `runtime = await durable.open(...)`."
)
DO_AWAIT = "{}(...) is async, and does nothing until you put `await` before it."
_RED = "\x1b[31m"
_GREEN = "\x1b[32m"
_PLAIN = "\x1b[0m"
_LINE = re.compile(r'  File "(.*)", line (\d+), in (.*)(?:\n\s*(.*))?')
"""The note with which a recorded exception names its line (`durable.journal.failures`)."""
_ENDED = re.compile(r"""execution (?P<id>'.*?'|".*?") (?:of workflow .* failed|(?P<diverged>stops: ))""")
"""The log's line about an execution that has failed or diverged."""
_REPEATING = {
    re.compile(r"\w+ (?P<name>'.*?') of execution .*? failed in attempt \d+, tried again in .*? s: (?P<error>[\w.<>]+)"): (
        "more attempts of {name} failed with {error}, and were tried again"
    ),
    re.compile(r"execution .*? of workflow (?P<name>'.*?') failed(, and its parent .*? is told)?: (?P<error>[\w.<>]+)"): (
        "more executions of {name} failed with {error}"
    ),
    re.compile(r"execution .*? waits: .*?its workflow (?P<name>'.*?') is not registered"): "more executions wait for {name}",
    re.compile(r"execution .*? stops: workflow .*? does not do what its journal says"): "more executions have stopped like this",
}
"""The log's lines that may come once for every item of a batch, each with the words that follow the count of those left out."""
LINES_SHOWN = 3
"""How many lines of one kind a cell shows. The others are counted."""
installed_shell: Any = None
"""The IPython shell in which `durable` was imported, if any."""


def install(shell: Any) -> None:
    """Hook into an IPython shell. An exception handler that somebody else has set stays in place."""
    global installed_shell
    installed_shell = shell
    log = QuietLog.installed()

    def after_cell(result: Any) -> None:
        log.let_go(getattr(result, "error_in_exec", None))
        if forgotten := _not_awaited(getattr(result, "result", None)):
            sys.stderr.write(forgotten + "\n")

    shell.events.register("pre_run_cell", lambda *_: log.hold())
    shell.events.register("post_run_cell", after_cell)
    if not shell.custom_exceptions:
        interrupts = KeyboardInterrupt, CancelledError  # a cell that awaits is cancelled
        shell.set_custom_exc((DurableError, TimeoutError, TypeError, ValueError, AttributeError, *interrupts), _show)


# --- tracebacks


def _show(shell: Any, kind: type, error: BaseException, trace: TracebackType, tb_offset: int | None = None) -> None:
    steps = list(traceback.walk_tb(trace))
    innermost = next(frame for frame, _ in reversed(steps) if _package(frame) not in sys.stdlib_module_names)
    hint = _hint(error, innermost)
    ours = hint or isinstance(error, DurableError) or _package(innermost) == "durable"
    if ours:
        vars(error)["_render_traceback_"] = partial(_render, shell, error, steps, hint)
    try:
        shell.showtraceback((kind, error, trace), tb_offset=tb_offset, running_compiled_code=True)
    finally:
        if ours:
            del vars(error)["_render_traceback_"]


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", "")).partition(".")[0]


def _render(shell: Any, error: BaseException, steps: list[tuple[FrameType, int]], hint: str) -> list[str]:
    """Return the lines from the cell down to the one that raised, then the error, its causes and its notes."""
    hidden = {"durable", "IPython", *sys.stdlib_module_names}
    lines = [(frame.f_code.co_filename, line, frame.f_code.co_name, "") for frame, line in steps if _package(frame) not in hidden]
    said = [f"{_RED}{type(error).__name__}{_PLAIN}: {_harmless(str(error))}".removesuffix(": ")]
    for each in _with_causes(error, set()):
        if each is not error and (str(each) or type(each).__name__) not in str(error):
            said.append(f"caused by {type(each).__name__}: {_harmless(str(each))}")
        for note in reversed(getattr(each, "__notes__", ())):  # each caller has added its line after that of its callee
            if found := _LINE.fullmatch(note):
                lines.append((found[1], int(found[2]), found[3], found[4] or ""))
            else:
                said.append(_harmless(note))
    shown = dict.fromkeys(_place(shell, *line) for line in lines)
    return [*shown, "", *dict.fromkeys(said), *filter(None, [hint])]


def _with_causes(error: BaseException | None, seen: set[int]) -> Iterator[BaseException]:
    if error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        for inner in (*(error.exceptions if isinstance(error, BaseExceptionGroup) else ()), error.__cause__):
            yield from _with_causes(inner, seen)


def _place(shell: Any, filename: str, line: int, function: str, source: str) -> str:
    cell = getattr(shell.compile, "format_code_name", lambda _: None)(filename)
    where = f"{' '.join(cell) if cell else filename}, line {line}" + ("" if function == "<module>" else f", in {function}")
    return f"{_GREEN}{_harmless(where)}{_PLAIN}\n    {_harmless(source or linecache.getline(filename, line).strip())}".rstrip()


def _harmless(text: str) -> str:
    """Escape what would control a terminal, and indent further lines."""
    return "".join(each if each.isprintable() else "\n  " if each == "\n" else ascii(each)[1:-1] for each in text)


def _hint(error: BaseException, frame: FrameType) -> str:
    """Explain the mistakes that a notebook invites."""
    if isinstance(error, ReplayError):
        return "" if isinstance(error, JournalCorrupted) else _divergence_hint(str(error))
    if isinstance(error, WorkflowAlreadyExists) and "another input" in str(error):
        return OTHER_INPUT
    if isinstance(error, AttributeError):
        return _not_awaited(error.obj)
    if isinstance(error, TypeError) and re.search("can't be (used in 'await'|awaited)", str(error)):
        names = {**frame.f_globals, **frame.f_locals}
        classes = (base for name in (*frame.f_code.co_names, *frame.f_code.co_varnames) for base in type(names.get(name)).__mro__)
        return DO_NOT_AWAIT if any(base.__module__ == "durable.client.blocking" for base in classes) else ""
    return ""


def _divergence_hint(message: str) -> str:
    if "is a member of an enum" in message:
        return MISSING_HINT
    return SKIPPED_CELL if "the workflow raised NameError" in message else DIVERGED


def _not_awaited(value: object) -> str:
    ours = isinstance(value, CoroutineType) and value.cr_frame is not None and _package(value.cr_frame) == "durable"
    return DO_AWAIT.format(getattr(value, "__name__", "")) if ours else ""


# --- the log


class QuietLog(logging.Handler):
    """Prints the log of `durable` as long as logging is not configured, and does not repeat an error that a cell raises.

    The line about an execution that has failed or stopped comes without a traceback, and waits for the end of the cell. Lines that
    repeat for many executions are folded into a count, which is printed then too.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._turn = threading.RLock()
        self._held: list[logging.LogRecord] | None = None
        """The lines that wait for the end of the cell; None between cells."""
        self._raised = ""
        """The error with which the last cell ended."""
        self._repeats: Counter[str] = Counter()
        """How many lines of each kind have come since the last cell ended, by their words in `_REPEATING`."""

    @classmethod
    def installed(cls) -> QuietLog:
        """Return the logger's handler of this class, after adding one if there is none."""
        log = logging.getLogger("durable")
        handler = next((each for each in log.handlers if isinstance(each, cls)), None) or cls()
        log.addHandler(handler)
        return handler

    def hold(self) -> None:
        """A cell begins."""
        with self._turn:
            self._held = self._held or []
            self._raised = ""

    def let_go(self, error: BaseException | None) -> None:
        """A cell ends, perhaps with an error."""
        with self._turn:
            self._raised = str(error) if isinstance(error, DurableError) else ""
            held, self._held = self._held or [], None
        for record in held:
            self.emit(record)
        with self._turn:
            repeats = self._repeats
            self._repeats = Counter()
        for words, count in repeats.items():
            if count > LINES_SHOWN:
                sys.stderr.write(f"… and {count - LINES_SHOWN:,} {words}\n")

    def emit(self, record: logging.LogRecord) -> None:
        if self._is_configured(logging.getLogger(record.name)):
            return
        try:
            self._print(record)
        except Exception:
            self.handleError(record)

    def _print(self, record: logging.LogRecord) -> None:
        ended = _ENDED.match(message := record.getMessage())
        with self._turn:
            if ended is not None and self._held is not None:
                self._held.append(record)
            elif (ended is not None and ended["id"] in self._raised) or self._is_folded(message):
                return
            elif ended is None:
                sys.stderr.write(self.format(record) + "\n")
            else:
                sys.stderr.write(f"{message}\n{_divergence_hint(message)}\n" if ended["diverged"] else f"{message}\n")

    def _is_folded(self, message: str) -> bool:
        """Count a line, and return whether enough of its kind have been shown."""
        for pattern, template in _REPEATING.items():
            if found := pattern.match(message):
                words = template.format_map(found.groupdict())
                self._repeats[words] += 1
                return self._repeats[words] > LINES_SHOWN
        return False

    def _is_configured(self, logger: logging.Logger | None) -> bool:
        if logger is None:
            return False
        return any(each is not self for each in logger.handlers) or (logger.propagate and self._is_configured(logger.parent))
