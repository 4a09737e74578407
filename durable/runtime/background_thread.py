"""A runtime on an event loop in a thread of its own, for callers that are not async.

Why it exists: a web framework that runs each request in a thread, a script or a notebook has no event loop that goes on between
its calls. Timers have to fire and functions have to run meanwhile.

How it works: the thread is a small async program, which opens the runtime, waits until it is told to end, and closes the runtime. A
caller hands over a coroutine, and blocks until it has ended. Its exception is raised in the caller's thread, so the traceback
shows the caller's line.

Ctrl-C can interrupt a waiting thread between any two instructions. So nothing here waits with `threading.Event` or
`concurrent.futures.Future`: an interrupted thread can leave their lock held, and the event loop would then wait for ever.

Under gevent the thread is a greenlet, and asyncio would show its running loop to every request: see `_give_greenlets_own_loops`.

Limits: a browser has no threads. An async function that computes, or blocks, holds up every caller.
"""

from __future__ import annotations

import _thread
import asyncio
import logging
import math
import sys
import threading
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import cache, partial
from typing import Any, Generic, NoReturn, TypeVar

from durable.errors import NotAllowedHere, StoreClosed
from durable.os_compat import new_event_loop
from durable.runtime.config import NodeConfig
from durable.runtime.runtime import NodeRuntime
from durable.world import IN_BROWSER

T = TypeVar("T")
log = logging.getLogger("durable")

LATE_S = 1.0
"""How much later than its timeout an answer may come before the caller stops waiting for the event loop."""
WAKE_S = 0.25
"""How often a waiting caller wakes up. A signal that arrives just before the wait, or in another thread, does not wake it."""
LAST_S = 5.0
"""How long the end of the process waits for a runtime beyond its `NodeConfig.drain`."""


class _LoopThread(threading.Thread):
    """Marks the thread of an event loop, which must never block."""


def check_may_block() -> None:
    """Raises `NotAllowedHere` in the thread of a runtime's event loop, where the caller may wait for itself."""
    if isinstance(threading.current_thread(), _LoopThread):
        raise NotAllowedHere(
            "this call blocks its thread, and this thread runs the event loop of all workflows: they would stop, perhaps for ever. "
            "Nothing was done. In a workflow, use its context: ctx.start(...), ctx.send(...). In an async function, hand the call "
            "to another thread: await asyncio.to_thread(...). A function that is a plain `def` runs in one anyway."
        )


@cache
def _give_greenlets_own_loops(first: object) -> None:
    """Make asyncio's running loop belong to a greenlet, and not to its thread. ``first`` is that thread's main greenlet."""
    greenlet = sys.modules["greenlet"]

    def switch(event: str, pair: tuple[Any, Any]) -> None:
        origin, target = pair
        origin.durable_loop = asyncio._get_running_loop()
        asyncio._set_running_loop(vars(target).pop("durable_loop", None))
        if earlier is not None:
            earlier(event, pair)

    earlier = greenlet.settrace(switch)


def _main_greenlet() -> object:
    """Return the main greenlet of this thread, or None if that is the one that is running."""
    current = found = sys.modules["greenlet"].getcurrent() if "greenlet" in sys.modules else None
    while found is not None and found.parent is not None:
        found = found.parent
    return None if found is current else found


class ThreadResult(Generic[T]):
    """A result that another thread will supply. Waiting is one lock operation in C, which a signal cannot leave half done."""

    def __init__(self) -> None:
        self.task: asyncio.Task[T] | None = None
        """The task that works on the outcome, until that task is done."""
        self._outcome: Callable[[], T] | None = None
        self._missing = threading.Lock()
        self._missing.acquire()

    @property
    def is_given(self) -> bool:
        return self._outcome is not None

    def give(self, outcome: Callable[[], T]) -> None:
        """``outcome`` returns what the others wait for, or raises it."""
        self._outcome = outcome
        self._let_pass()

    def give_result(self, task: asyncio.Task[T]) -> None:
        """Give the outcome of a task that is done, and let go of the task.

        The caller's thread must not be the one that frees it: that runs a weak reference's callback, where Python ignores Ctrl-C.
        """
        self.task = None
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        if error is None:
            result = task.result()
            self.give(lambda: result)
        else:
            self.give(partial(_fail, error))

    def _let_pass(self) -> None:
        with suppress(RuntimeError):  # it is free already
            self._missing.release()

    def wait(self, timeout_s: float | None = None) -> T:
        """Raises `TimeoutError` if the outcome does not arrive in time."""
        left_s = math.inf if timeout_s is None else timeout_s
        while self._outcome is None and left_s > 0:
            try:
                self._missing.acquire(timeout=min(left_s, WAKE_S))
                left_s -= WAKE_S
            finally:
                if self._outcome is not None:
                    self._let_pass()  # for the next waiter
        if self._outcome is None:
            raise TimeoutError
        return self._outcome()

    def cancel(self) -> None:
        """Nobody waits any more. Call it on the event loop."""
        if self.task is not None:
            self.task.cancel()


def under_lock(lock: threading.RLock, work: Callable[[], T]) -> T:
    """Like ``with lock:``, which on Python 3.14 keeps the lock for ever if Ctrl-C comes just as it is taken."""
    try:
        lock.acquire()
        return work()
    finally:
        try:  # not `suppress`, in which Ctrl-C could come before the release
            lock.release()
        except RuntimeError:  # Ctrl-C came before it was taken
            pass


def _fail(error: BaseException) -> NoReturn:
    try:
        raise error
    finally:
        del error  # its traceback holds this frame


class RuntimeThread:
    """Opens a runtime with ``make`` when it is started, and keeps it running until `end`."""

    runtime: NodeRuntime

    def __init__(
        self, make: Callable[[], Awaitable[NodeRuntime]], config: NodeConfig | None, role: object = None, for_database: bool = False
    ) -> None:
        if IN_BROWSER:
            raise NotAllowedHere("a browser has no threads, so no call can block there. Use `async with durable.open(...)`.")
        self.config = config
        self.settings = config, role
        """An opening must match these to share this runtime."""
        self._make = make
        self._loop = new_event_loop(for_database=for_database)
        self._told_to_end = asyncio.Event()
        self._opened = ThreadResult[NodeRuntime]()
        self._closed = ThreadResult[None]()
        self._asking = threading.RLock()
        """Held by whoever hands a coroutine to the loop, so that the loop does not end with one that has not begun."""
        self._over = False

    def start(self) -> None:
        """Return when the runtime is open. Raises what ``make`` raises."""
        try:
            _thread.start_new_thread(self._start_thread, ())  # which waits for an Event, so another thread does it
            self.runtime = self._opened.wait()
        except BaseException as error:
            if isinstance(error, RuntimeError) and not self._opened.is_given:
                self._no_thread(error)
            else:  # it cannot be opened, or Ctrl-C came first
                self.end()
            raise

    def _start_thread(self) -> None:
        try:
            _LoopThread(target=self._run, name="durable", daemon=True).start()
        except RuntimeError as error:
            self._no_thread(error)

    def _no_thread(self, error: RuntimeError) -> None:
        """Report that no thread could be started: the system has none left, or Python is exiting."""
        self._loop.close()
        self._closed.give(lambda: None)
        self._opened.give(partial(_fail, error))

    @property
    def is_open(self) -> bool:
        return hasattr(self, "runtime") and not self._closed.is_given

    def _run(self) -> None:
        if (first := _main_greenlet()) is not None:
            _give_greenlets_own_loops(first)
        with suppress(RuntimeError), asyncio.Runner(loop_factory=lambda: self._loop):  # whose end may need a thread, and get none
            self._task = self._loop.create_task(self._live())
            try:
                self._loop.run_until_complete(self._task)
            except BaseException as error:
                if not self._told_to_end.is_set():  # a function has raised KeyboardInterrupt, which ends any event loop
                    log.critical("the runtime stops: %r", error)
            with self._asking:
                self._over = True
            self._loop.run_until_complete(asyncio.sleep(0))  # whatever was handed over begins, and the runner cancels it

    async def _live(self) -> None:
        try:
            async with await self._make() as runtime:
                self._opened.give(lambda: runtime)
                try:
                    await self._told_to_end.wait()
                except asyncio.CancelledError:  # the second Ctrl-C came at once, and is meant for the close that begins now
                    self._task.cancel()
        except BaseException as error:
            if not self._opened.is_given:
                self._opened.give(partial(_fail, error))
            elif not isinstance(error, asyncio.CancelledError):  # `end` was interrupted, or a function has ended the loop
                self._closed.give(partial(_fail, error))
                return
        self._closed.give(lambda: None)

    def wait(self, ask: Callable[[NodeRuntime], Coroutine[Any, Any, T]], timeout_s: float | None = None) -> T:
        """Run ``ask(runtime)`` on the event loop, and return its result or raise its exception.

        Raises `StoreClosed` if the runtime ends first, and `TimeoutError` if the loop has not answered soon after ``timeout_s``.
        """
        check_may_block()
        answer = ThreadResult[T]()
        under_lock(self._asking, partial(self._hand_over, ask, answer))
        try:
            return answer.wait(None if timeout_s is None else max(timeout_s, 0.0) + LATE_S)
        except asyncio.CancelledError:
            raise _ended() from None
        except TimeoutError:
            if answer.is_given:
                raise
            raise TimeoutError(
                f"no answer within {timeout_s:g} s. The event loop is late, or the process that runs the workflows is stopped. "
                "Probably an async function computes or blocks: make that a plain `def` function, which runs in a thread. The "
                "execution goes on."
            ) from None
        finally:
            if not answer.is_given:  # after Ctrl-C, nobody waits for it any more
                self._tell(answer.cancel)
            del answer  # it holds the exception, whose traceback holds this frame

    def _hand_over(self, ask: Callable[[NodeRuntime], Coroutine[Any, Any, T]], answer: ThreadResult[T]) -> None:
        if self._over:
            raise _ended()
        self._loop.call_soon_threadsafe(self._begin, ask, answer)

    def _begin(self, ask: Callable[[NodeRuntime], Coroutine[Any, Any, T]], answer: ThreadResult[T]) -> None:
        answer.task = self._loop.create_task(ask(self.runtime))
        answer.task.add_done_callback(answer.give_result)

    def end(self, within_s: float | None = None) -> None:
        """Close the runtime, as `NodeRuntime.close` does. Raises `TimeoutError` if that takes longer than ``within_s``.

        An exception that interrupts this, like a second Ctrl-C, ends the wait for running functions, and nothing else.
        """
        self._tell(self._told_to_end.set)
        try:
            self._closed.wait(within_s)
        except TimeoutError:
            raise
        except BaseException:
            if not self._closed.is_given:
                self._tell(lambda: self._task.cancel())
                self._closed.wait()
            raise

    def end_with_process(self) -> None:
        """Close the runtime, because Python is ending. Whatever happens, the process ends too."""
        try:
            self.end((self.config.drain if self.config else 0.0) + LAST_S)
        except TimeoutError:
            log.warning("the process ends while a function blocks its event loop; what was accepted continues at the next start")
        except (KeyboardInterrupt, SystemExit):  # a second signal, such as the SIGQUIT that gunicorn sends after Ctrl-C
            pass
        except Exception:
            log.exception("the store could not be closed")

    def _tell(self, what: Callable[[], object]) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(what)


def _ended() -> StoreClosed:
    return StoreClosed("the runtime was closed; what was accepted continues when the store is opened again")
