"""The settings of a node. Each has a default that suits a laptop and a small server."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from durable.workflows.function_definition import check_label
from durable.workflows.observer import Observer, Observers
from durable.world import machine_name, process_id

if TYPE_CHECKING:
    from durable.storage.keyring import Keyring
import math
from datetime import timedelta


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig:
    """The settings of a runtime, for `durable.open`. Times are in seconds, and sizes in bytes.

    Raises:
        ValueError: a value is out of range.
    """

    node_id: str = "node-1"
    """This node's name, which is recorded as the owner of the executions that it runs. In a cluster, `ClusterConfig.node_id` takes
    its place."""
    max_concurrent_workflows: int = 100
    """The most executions that run code or functions at once. An execution does not count while it waits for a timer, a message or
    a child, nor while a cancel is delivered to its code."""
    max_pending: int = 100_000
    """The most unfinished executions, not counting waiting executions that were unloaded from memory (see `NodeConfig.park_after`).
    Beyond this number, `submit` raises `Overloaded`."""
    park_after: float = 1.0
    """The seconds after which a waiting execution is parked, which means unloaded from memory. It stays in the store, and is
    replayed from its journal when it is needed again. An execution whose last replay had 32 journal entries or more stays in memory
    longer: one more period of ``park_after`` for every 32 entries, and one for each operation that it still waits for. For example,
    after a replay of 320 entries, with 50 unfinished children, it stays for 320 / 32 + 50 = 60 more periods. An execution with a
    long journal that waits for a `Limit` stays in memory as long as `NodeConfig.max_waiting_in_memory` allows."""
    max_waiting_in_memory: int = 1_000
    """The most waiting executions kept in memory. Beyond this number, the execution that has waited longest is unloaded from memory
    at once. Nothing is lost: it stays in the store, and is replayed from its journal when it is needed again."""
    max_threads: int = 32
    """The most threads that run functions that are not async."""
    max_processes: int = 32
    """The most functions with ``executor="process"`` that run at once. The others wait, and their timeouts do not run meanwhile.
    Functions with a routing label (``on=``) are an exception: a worker that serves the label accepts up to ``max_threads`` such
    calls, and their timeouts do run while they wait for a process."""
    value_bytes_max: int = 16 * 1024 * 1024
    """The largest size of an input, a result or a message, in bytes. A larger one is refused with `ValueTooLarge`."""
    keep_subclasses: bool = True
    """Whether a value of a subclass keeps its class and its extra fields where a base class is declared. With False, the declared
    type decides. Values that a journal already holds stay as they are."""
    mailbox_max: int = 10_000
    """The most unread messages for one execution. Further ones are refused."""
    observer: Observer | Sequence[Observer] | None = None
    """An `Observer`, or a list of them, to be told of submits, attempts and finished executions: for example,
    ``durable.otel.Tracing()`` or ``durable.prometheus.Metrics()``."""
    keyring: Keyring | None = None
    """The keys that encrypt inputs, results, messages and errors, on the disk or in the database. Ids stay readable."""
    keep: float | timedelta | None = None
    """How long a finished execution is kept before it is purged, in seconds or as a `timedelta`. With None, it stays until you
    purge it."""
    keep_failed: float | timedelta | None = None
    """How long a FAILED execution is kept before it is purged, in seconds or as a `timedelta`. None means as long as other finished
    executions (``keep``), and ``math.inf`` means until you purge it. A child is kept beyond either time for as long as a retry of
    its parent would need it."""

    drain: float = 5.0
    """How many seconds `NodeRuntime.close` waits for running functions. Those that take longer are cancelled, and run again when
    the store is opened; a call with ``once=True`` raises `OutcomeUnknown` instead. With 0, it does not wait. The same holds
    for a partition that moves to another worker or node. A saga waits at least this long for a step that is under way, before it
    rolls back."""
    declare_schedules: bool = True
    """Whether the schedules that this process declares go into this store. Turn it off for a second store, or in tests."""
    max_crashes: int | None = None
    """Fail a call once the process has died this many times in a row while the call ran; at least 3. The workflow gets a
    `FunctionFailed` whose ``error_type`` is "ProcessDied". By default a call always runs again, because a process cannot tell
    its own crash from a kill by somebody else."""
    crash_window: float = 10.0
    """A crash of the process counts towards a call's ``max_crashes`` only if it comes within this many seconds of the call's start.
    To test a suspected call, the node starts no other call while it runs, for at most this long. The setting has no effect without
    ``max_crashes``."""
    serves: Sequence[str] = ()
    """The routing labels that this process serves: if they include "gpu", it runs the functions that have ``@function(on="gpu")``.
    It runs at most ``max_threads`` such calls at once for other processes. If it has no workflows when it starts, it runs only such
    functions, and is given no executions to run."""
    call_lease: float = 10.0
    """How many seconds a worker that runs a function with a routing label (``@function(on=…)``) may go without reporting that it is
    alive, before the call is offered to other workers; at least 3. Raise it for a function that holds the GIL or blocks the event
    loop. If that worker and the process that runs the calling workflow have different settings, the longer time applies."""

    def __post_init__(self) -> None:
        for name, keep_s in zip(("keep", "keep_failed"), self.keep_s, strict=True):
            if isinstance(keep_s, bool) or not isinstance(keep_s, int | float) or not keep_s > 0:
                raise ValueError(f"NodeConfig: {name} must be a positive duration or None, and is {getattr(self, name)!r:.80}")
        if self.max_crashes is not None and not self.max_crashes >= 3:
            raise ValueError(f"NodeConfig: max_crashes must be at least 3, to single out one call, and is {self.max_crashes}")
        if not 3 <= self.call_lease < math.inf:
            raise ValueError(f"NodeConfig: call_lease must be at least 3 seconds, and finite, and is {self.call_lease}")
        if not self.crash_window > 0:
            raise ValueError(f"NodeConfig: crash_window must be above 0, and is {self.crash_window}")
        for name in ("max_concurrent_workflows", "max_pending", "max_threads", "max_processes", "value_bytes_max", "mailbox_max"):
            if getattr(self, name) < 1:
                raise ValueError(f"NodeConfig: {name} must be at least 1, and is {getattr(self, name)}")
        for name in ("park_after", "max_waiting_in_memory", "drain"):
            if getattr(self, name) < 0:
                raise ValueError(f"NodeConfig: {name} must not be negative, and is {getattr(self, name)}")
        if not isinstance(self.keep_subclasses, bool):
            raise TypeError(f"NodeConfig: keep_subclasses must be True or False, and is {self.keep_subclasses!r:.80}")
        if self.keyring is not None and not hasattr(self.keyring, "seal"):
            raise TypeError(f"NodeConfig: keyring must be a durable.Keyring, not {type(self.keyring).__name__}")
        if not isinstance(self.serves, list | tuple | set | frozenset):
            raise TypeError(f"NodeConfig: serves must be a list of labels, such as ['gpu'], and is {self.serves!r}")
        for label in self.serves:
            check_label("NodeConfig: serves", label)
        object.__setattr__(self, "serves", tuple(sorted(set(self.serves))))
        Observers.of(self.observer)

    @property
    def keep_s(self) -> tuple[float, float]:
        """``keep`` and ``keep_failed`` in seconds."""
        keep_s = _seconds(self.keep, default_s=math.inf)
        return keep_s, _seconds(self.keep_failed, default_s=keep_s)


def _seconds(duration: float | timedelta | None, default_s: float) -> float:
    if duration is None:
        return default_s
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def worker_name(config: NodeConfig) -> str:
    """Return the name by which operators know this process, unless it is a node of a cluster."""
    has_default_id = config.node_id == NodeConfig().node_id
    return f"{machine_name()}:{process_id()}" if has_default_id else config.node_id
