"""`Limit`: how many calls or executions may run at once, and how many may begin in a second, a minute or an hour."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import wraps
from itertools import count
from typing import Any, TypeVar

from durable.workflows.operation import plain_str
from durable.workflows.signatures import is_async

T = TypeVar("T", bound=type)
_COUNT_SETTINGS = "at_once", "per_second", "per_minute", "per_hour"


def _explaining_rates(limit_class: T) -> T:
    """Replace Python's error for a rate such as ``per_day`` with one that says what to do."""
    original_init = vars(limit_class)["__init__"]

    @wraps(original_init)
    def checked_init(*args: Any, **settings: Any) -> None:
        unknown_settings = [name for name in settings if name not in ("name", *_COUNT_SETTINGS, "key", "priority")]
        if unknown_settings:
            raise TypeError(
                f"Limit has no setting {', '.join(map(repr, unknown_settings))}: use at_once, per_second, per_minute or per_hour. "
                "For a longer period, spread the calls with per_hour, or raise durable.TryAgain(after=…) when the quota is used up."
            )
        original_init(*args, **settings)

    limit_class.__init__ = checked_init  # type: ignore[misc]
    return limit_class


@_explaining_rates
@dataclass(frozen=True, eq=False)
class Limit:
    """A limit for ``@function(limit=…)`` or ``@workflow(limit=…)``. Work that would exceed it waits for its turn; nothing is
    rejected.

    A limit holds for a whole store, across all of its workers or nodes. On a function it counts every attempt. On a workflow it
    counts executions, each from its first line to its end.

    Edge cases:

    - ``key`` and ``priority`` take all the arguments of the function, except a method's ``self``. If either raises, the call fails
      without running.
    - For ``per_second``, ``per_minute`` and ``per_hour``, a call counts at the moment when the function begins to run; with
      ``executor="process"``, when its process starts.
    - The queue keeps its order across a restart, except among calls that were made within one millisecond. A call that raises
      `TryAgain` queues anew when its delay is over. The other calls of its function wait too; if the store is a folder, a crash
      ends their wait.
    - An execution with a long journal stays in memory while it waits for a limit, and counts towards
      `NodeConfig.max_waiting_in_memory`. Beyond that number it is unloaded from memory, and replayed each time that its turn comes.
    - A queued execution accepts messages, and counts towards `NodeConfig.max_pending`. Until its first step has completed, its
      ``ctx.now()`` is the time of the submit.
    - Once an execution has begun, it counts against its limit even while it is paused or diverged, after a restart, and after
      ``continue_as_new``. It stays in the group that ``key`` returned for its first input. An execution that began before its
      workflow had a limit is not counted.
    - A finished execution still counts against its limit while one of its own functions keeps running after a cancel or a timeout.
    - Executions and calls are counted separately, even if their limits have the same name. A limited workflow that starts itself as
      a child can deadlock, because the parents use up the limit that their children wait for. To avoid that, let ``key`` return a
      different value for each level of nesting.
    - On several machines, one worker keeps each limit's queue in the store. When another worker takes the queue over,
      ``per_second`` and ``per_minute`` count the most recent calls as if they had just begun, and ``per_hour`` assumes that the two
      workers' clocks agree within two seconds.
    - On several machines, the order is not strict. Calls that are made at nearly the same time may swap places, and so may calls
      after a pause, or calls with several limits after their worker dies. The calls of one execution join the queue one after
      another, so the calls of other executions can overtake the last calls of a large ``gather``, whatever their priority.
    - A queued execution that is cancelled ends at once, and none of its code runs. A queued execution that is paused lets others
      pass, and keeps its position. An execution that was submitted with a ``delay`` joins the queue when the delay is over. The
      time in the queue counts towards its ``timeout``.
    - If a child has ended but one of its functions is still running, the parent counts against its own limit until that function
      ends too, unless the child is detached or on another worker, or the parent was terminated.
    - When an execution moves to another worker, the limit can be exceeded while an old call still runs: a function in a thread that
      takes longer than `NodeConfig.drain`, or a function with a routing label (``on=``) whose worker has not yet heard of the move.
    """

    name: str | None = None
    """Limits with the same name are one limit. By default it is named after the first function or workflow that uses it. Calls and
    executions are counted separately, even if their limits have the same name."""
    _: KW_ONLY
    at_once: int | None = None
    """How many calls or executions may run under this limit at the same time. None means no bound."""
    per_second: int | None = None
    """How many calls or executions may begin under this limit within any one second. None means no bound."""
    per_minute: int | None = None
    """How many calls or executions may begin under this limit within any sixty seconds. None means no bound."""
    per_hour: int | None = None
    """How many calls or executions may begin under this limit within any sixty minutes. None means no bound."""
    key: Callable[..., Hashable] | None = None
    """A callable that divides the work into groups. It takes the function's arguments (without a method's ``self``), or the
    workflow's input. The limit applies separately to each value that it returns, such as a customer's id. That value must have a
    JSON form."""
    priority: Callable[..., float] | None = None
    """A callable that orders the limit's queue. It takes the function's arguments (without a method's ``self``), or the workflow's
    input, and returns a number. The highest number goes first; among equals, the oldest."""
    serial: int = field(default_factory=count().__next__, init=False, repr=False)
    """Grows with each definition. If two limits have the same name, the numbers of the later one apply."""

    def __post_init__(self) -> None:
        if self.name is not None:
            plain_str("the name of a Limit", self.name, "a str; numbers need a keyword, as in Limit(at_once=5)")
        for setting in _COUNT_SETTINGS:
            value = getattr(self, setting)
            if value is not None and (type(value) is not int or value < 1):
                slower_setting = {"per_second": "per_minute", "per_minute": "per_hour"}.get(setting)
                hint = f" (for a lower rate, use {slower_setting})" if slower_setting else ""
                raise ValueError(f"Limit: {setting} is {value!r:.80}; it must be an int of at least 1{hint}")
        if self.at_once is None and not self.windows:
            raise ValueError("a Limit needs at_once, per_second, per_minute or per_hour")
        for setting in ("key", "priority"):
            function = getattr(self, setting)
            if function is not None and (not callable(function) or is_async(function)):
                raise TypeError(
                    f"Limit: {setting} is {function!r:.80}; it must be a plain function that takes the arguments of the call"
                )

    @property
    def windows(self) -> tuple[tuple[float, int], ...]:
        """The rates, each as a length in seconds and the number of calls that may begin within it."""
        rates = (1.0, self.per_second), (60.0, self.per_minute), (3600.0, self.per_hour)
        return tuple((length_s, max_calls) for length_s, max_calls in rates if max_calls)


def ordered_limits(
    definition_name: str, limit_setting: Limit | Sequence[Limit], definition_kind: str = "function"
) -> tuple[Limit, ...]:
    """Check and name the limits of a function or a workflow, and return them in the order in which they are passed.

    Limits with a key come first, so that one customer's backlog cannot fill a limit that all customers share. The order is the same
    for every function, so two calls never wait for each other's places.
    """
    limits: Sequence[Limit] = limit_setting if isinstance(limit_setting, Sequence) else [limit_setting]
    for index, limit in enumerate(limits):
        if not isinstance(limit, Limit):
            raise TypeError(
                f"{definition_kind} {definition_name!r}: limit is {limit_setting!r:.80}; it must be a Limit, such as "
                "Limit(at_once=5), or a list"
            )
        if limit.name is None:
            object.__setattr__(limit, "name", f"{definition_name}#{index + 1}")
    if len({limit.name for limit in limits}) < len(limits):
        raise ValueError(f"{definition_kind} {definition_name!r} has two limits with the same name: give each its own")
    return tuple(sorted(limits, key=lambda limit: (limit.key is None, limit.name)))
