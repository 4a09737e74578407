"""`Observer`: the one hook for traces and metrics. `durable.otel` and `durable.prometheus` are built on it.

An observer hears of things as they happen, and never during a replay. Unlike the journal, it is not durable: if a process is
killed, nobody reports the end of the attempts that were running in it.
"""

from __future__ import annotations

import contextvars
import logging
from collections.abc import Sequence
from typing import Any

import msgspec

from durable.journal.entries import Failure, Status

log = logging.getLogger("durable")


class ObservedCall(msgspec.Struct, frozen=True, eq=False):
    """One attempt of a function or a side effect. `Observer.began` and `Observer.ended` get the same object, which is hashable."""

    workflow: str
    """The name of the workflow that has made the call."""
    workflow_id: str
    """The id of the execution that has made the call."""
    trace: str
    """The trace context of the call's run: the text that `Observer.submitted` or `Observer.continued` returned, in this process or
    another."""
    function: str
    """The name of the function or the side effect that is called."""
    step: int
    """The call's sequence number in the journal."""
    attempt: int
    """The number of this attempt of the call, counted from 1."""
    is_side_effect: bool
    """True if `Context.side_effect` has made the call, and False for a call of a function."""
    _is_encrypted: bool = False


class ObservedEnd(msgspec.Struct, frozen=True):
    """An execution that has completed, failed or been cancelled."""

    workflow: str
    """The name of the finished execution's workflow."""
    workflow_id: str
    """The id of the execution that has finished."""
    trace: str
    """The trace context of the execution's last run: the text that `Observer.submitted` or `Observer.continued` returned."""
    status: Status
    """The execution's final status: COMPLETED, FAILED or CANCELLED."""
    error: Failure | None
    """The error with which the execution has ended, or None if there is none."""
    seconds: float
    """The seconds from the execution's submit to its end."""
    _is_encrypted: bool = False


class Observer:
    """The base class for hooks that hear of submits, attempts and finished executions, as for tracing or metrics. Override the
    methods that you need, and pass an instance as `NodeConfig.observer`.

    The methods run on the event loop of the workflows, so they must not block. An exception in one is logged, and changes nothing.
    There is one exception: if a thread submits while the store is open in an ``async with`` block, `submitted` may run on a
    client's event loop, in another thread.
    """

    def submitted(self, workflow: str, workflow_id: str, parent_trace: str) -> str | None:
        """Called when an execution is submitted. Return a trace context, as text, to record with the execution, or None.

        The submitting process calls this, with the caller's context variables. If that call supplies no trace context, the process
        that accepts the execution calls this method too. So it can be called twice for one execution, and you cannot use it to
        count executions.

        Args:
            workflow: the workflow's name.
            workflow_id: the execution's id.
            parent_trace: for a child, the trace of its parent.
        """
        return None

    def continued(self, workflow: str, workflow_id: str, trace: str) -> str | None:
        """Called when ``continue_as_new`` begins a new run. Return a trace context, as text, to record with that run, or None.

        Args:
            workflow: the workflow's name.
            workflow_id: the execution's id.
            trace: the trace of the run that ends.
        """
        return None

    def began(self, call: ObservedCall) -> None:
        """Called when an attempt of a function begins. The function sees context variables that are set here, unless it runs in a
        process of its own.

        Args:
            call: the attempt.
        """

    def ended(self, call: ObservedCall, error: BaseException | None) -> None:
        """Called when an attempt of a function has returned or raised.

        Args:
            call: the attempt.
            error: what it raised, or None. It is a `CancelledError` if nobody waits for the attempt any more.
        """

    def finished(self, execution: ObservedEnd) -> None:
        """Called when an execution has completed, failed or been cancelled, once that is durably recorded.

        Args:
            execution: which execution has ended, and how.
        """


class Observers:
    """The observers of a process, as the library calls them."""

    def __init__(self, instances: Sequence[Observer]) -> None:
        self.instances = instances
        self._logged_failures: set[tuple[type, str]] = set()
        """The methods whose failure has been logged: a broken one would otherwise write a traceback for every step."""

    @classmethod
    def of(cls, setting: Observer | Sequence[Observer] | None) -> Observers | None:
        """Returns None if there is no observer. Raises `TypeError` for anything that is not an `Observer`."""
        if setting is None:
            return None
        observers = tuple(setting) if isinstance(setting, Sequence) else (setting,)
        if not all(isinstance(observer, Observer) for observer in observers):
            raise TypeError(f"observer must be an instance of durable.Observer or a list of them, not {setting!r}")
        return cls(observers) if observers else None

    def notify(self, method_name: str, *arguments: Any) -> str:
        """Call a method of every observer, and return the first trace that one of them returns."""
        is_submit_without_parent_trace = method_name == "submitted" and not arguments[-1]
        if method_name == "began" or is_submit_without_parent_trace:
            return self._call_each(method_name, arguments)
        # The context variables here are those of an unrelated request.
        return contextvars.Context().run(self._call_each, method_name, arguments)

    def _call_each(self, method_name: str, arguments: tuple[Any, ...]) -> str:
        trace = ""
        for observer in self.instances:
            try:
                answer = getattr(observer, method_name)(*arguments)
                if isinstance(answer, str):
                    trace = trace or answer
            except Exception:
                if (type(observer), method_name) not in self._logged_failures:
                    self._logged_failures.add((type(observer), method_name))
                    log.exception("%s.%s failed; its further failures are not logged", type(observer).__name__, method_name)
        return trace
