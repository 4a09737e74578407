"""Decides whether a body ended by itself, or because its program is ending.

A program that ends also ends its functions, in many ways: ``asyncio.run`` cancels every task, Ctrl-C reaches the processes that a
body has started, an executor accepts no more work. The exception that a body raises then says nothing about its call: a restart of
the server does not mean that the payment was declined. So such an ending is doubtful, and nothing is recorded until the program has
run for another `DOUBTFUL_END_DELAY_S`. If the program ends before that, the next process runs the call again, as after a crash.
"""

from __future__ import annotations

import asyncio
import inspect
import re
from collections.abc import Callable, Coroutine
from concurrent.futures import BrokenExecutor
from contextlib import suppress
from subprocess import CalledProcessError
from types import CoroutineType
from typing import Any, Protocol, cast

from durable.errors import FunctionFailed
from durable.os_compat import STOPPED_CODES
from durable.workflows.call_context import CURRENT_CALL, Call

DOUBTFUL_END_DELAY_S = 1.0
"""Within this time, a program that ends is gone or has begun to close its node."""

CLOSED_ERROR_DELAY_S = 0.3
"""Like `DOUBTFUL_END_DELAY_S`, but for an exception that says that something was closed (`mentions_closed_resource`). It is
shorter, because most such failures are real.
"""

SHUTDOWN_MESSAGES = (
    "cannot schedule new futures after",
    "Executor shutdown has been called",
    "Event loop is closed",
    "can't create new thread at interpreter shutdown",
    "can't register atexit after shutdown",
)
"""The first words of the `RuntimeError` that Python raises when an ending program uses threads, loops or executors."""


class RunningBody(Protocol):
    """The attempt whose body a task runs."""

    def on_cancelled_before_start(self, task: BodyTask) -> None: ...


class BodyTask(asyncio.Task[Any]):
    """The task that runs one body. It bypasses the loop's task factory.

    ``was_interrupted`` is set when code outside the body cancels the task. Everything that a body starts runs in the body's
    context, where `CURRENT_CALL` is its ``call``. That distinguishes outside cancels from those by the body, its inner tasks or
    its own timeout.

    A body reports its own end, because a callback would cost one more turn of the event loop for each step. A body that is
    cancelled before it begins cannot do that, so a callback tells ``running_call``.
    """

    __slots__ = ("call", "running_call")

    call: Call | None
    running_call: RunningBody
    was_interrupted = False

    def cancel(self, msg: Any | None = None) -> bool:
        if not hasattr(self, "running_call"):  # an eager task runs inside its constructor, so the body cancels itself
            return super().cancel(msg)
        if CURRENT_CALL.get(None) is not self.call:
            self.was_interrupted = True
        coroutine = cast("Coroutine[Any, Any, Any]", self.get_coro())
        if inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
            self.add_done_callback(self.running_call.on_cancelled_before_start)
        return super().cancel(msg)


def suggests_program_exit(error: BaseException | None) -> bool:
    """Whether a body that raises this was probably ended by the end of its program."""
    if isinstance(error, asyncio.CancelledError):  # causes do not count: every `TimeoutError` has such a cause
        return True
    return _holds_for_any_cause(error, _is_sign_of_exit)


_CLOSED = re.compile(r"(?:(?<![a-zA-Z])(?:closed|CLOSED)|Closed)(?![a-z])")
"""The whole word, also in ``is_closed`` and ``ConnectionClosedError``. A parser's "enclosed" or "unclosed" is no sign of an end."""


def mentions_closed_resource(error: BaseException) -> bool:
    """Whether the exception says that something was closed. Programs often close their clients and pools before their node."""
    return _holds_for_any_cause(error, lambda cause: _CLOSED.search(f"{type(cause).__name__} {cause}") is not None)


def _holds_for_any_cause(error: BaseException | None, predicate: Callable[[BaseException], bool]) -> bool:
    """Whether the predicate holds for the exception, or for any of its causes."""
    visited_ids: set[int] = set()
    while error is not None and id(error) not in visited_ids:
        visited_ids.add(id(error))
        with suppress(Exception):  # reading an exception may run its author's code
            if predicate(error):
                return True
        error = error.__cause__ or error.__context__
    return False


def _is_sign_of_exit(error: BaseException) -> bool:
    if isinstance(error, KeyboardInterrupt | BrokenExecutor):
        return True
    if isinstance(error, CalledProcessError) and error.returncode in STOPPED_CODES:  # probably told to stop together with this one
        return True
    if isinstance(error, FunctionFailed) and error.error_type == "ProcessDied":
        return True
    if isinstance(error, BaseExceptionGroup):
        return any(map(suggests_program_exit, error.exceptions))
    return isinstance(error, RuntimeError) and str(error).startswith(SHUTDOWN_MESSAGES)


def sleep_end_time(task: asyncio.Task[Any]) -> float:
    """The time at which the task's current ``asyncio.sleep`` ends, by the clock of its loop; 0 if it waits for something else."""
    coroutine = getattr(task.get_coro(), "cr_await", None)
    while isinstance(coroutine, CoroutineType):
        if coroutine.cr_code is asyncio.sleep.__code__ and coroutine.cr_frame is not None:
            sleep_locals = coroutine.cr_frame.f_locals  # ``h`` is asyncio's name for the timer; ``sleep(0)`` has none
            is_asleep = "h" in sleep_locals and not sleep_locals["future"].done()
            return sleep_locals["h"].when() if is_asleep else 0.0
        coroutine = coroutine.cr_await
    return 0.0
