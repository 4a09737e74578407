"""The settings that a `FunctionRunner` is given when it is made."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from durable.executors.threads import ThreadPool
from durable.workflows.call_context import Call
from durable.workflows.function_definition import Function
from durable.workflows.observer import Observers
from durable.workflows.operation import CallWork, SideEffectWork

Body = Callable[[], Any]
"""The code of one attempt, with its arguments. On the event loop it returns an awaitable."""
BodyWrapper = Callable[[CallWork | SideEffectWork, Call, Body], Body]
"""Returns what runs in place of a body. A body in another process is out of its reach."""


class Environment(msgspec.Struct, frozen=True, kw_only=True):
    """Where bodies run. The defaults are those of the real world, and `durable.testing.virtual` has others."""

    make_thread_pool: Callable[[int], ThreadPool] = ThreadPool
    """Makes a pool of at most that many threads."""
    process_stand_in: Callable[[Function[..., Any], Body, int], bytes] | None = None
    """If it is given, no process is started. It runs the body in a thread, and encodes the result in at most that many bytes."""
    delays_final_failures: bool = True
    """Whether a call's final failure is held back for `CLOSED_ERROR_DELAY_S`. Not in virtual time, where a test may count the
    seconds."""


REAL_ENVIRONMENT = Environment()


class RunnerSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The first four fields are those of `NodeConfig`."""

    max_threads: int
    max_processes: int
    value_bytes_max: int
    keep_subclasses: bool = True
    """For a routed call, the owner of the execution decides."""
    keyring: Any = None
    """See `Call._keyring`."""
    observers: Observers | None = None
    """Are told when an attempt begins and ends."""
    body_wrappers: Sequence[BodyWrapper] = ()
    """Each gets the body that the one before it has returned."""
    environment: Environment = REAL_ENVIRONMENT
