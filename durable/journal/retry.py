"""Exponential backoff: how long to wait before a function is retried, and when to give up.

The delay before attempt n+1 is ``initial_delay * factor**(n-1)``, at most ``max_delay``, then moved at random by up to
``jitter`` of itself in either direction: without it, a thousand clients that failed together come back together. The random
part is drawn from a seed, and the moment of the next attempt is recorded with the failure, so that a replay waits no
longer than the first run would have.

A pure core: `next_delay_s` answers with a delay, or with None to give up.
"""

from __future__ import annotations

import inspect
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from durable.errors import FunctionFailed, TryAgain
from durable.notebook_hooks import Displayed

LONGEST_DELAY_S = 100 * 365 * 86_400.0
"""Caps delays that are otherwise unlimited, because a timer stores milliseconds in 64 bits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryPolicy(Displayed):
    """Settings that say how often, and after what delays, a function that has failed is tried again. Durations are given in seconds
    or as `timedelta`, and read in seconds.

    An exception that was raised in another process may come back only as a `FunctionFailed`. ``no_retry`` still recognises it, by
    the names of the original class and its bases.

    >>> import durable
    >>> durable.RetryPolicy(jitter=0).delays(4)
    [0.1, 0.2, 0.4, 0.8]

    Edge cases:

    - ``retry_if`` is also called when an attempt times out. If ``retry_if`` itself raises, the workflow gets that exception.
    """

    initial_delay: float = 0.1
    """The seconds to wait between the first failed attempt and the second attempt."""
    factor: float = 2.0
    """The factor by which the wait between attempts grows after each failure."""
    max_delay: float = 60.0
    """The longest wait between two attempts, in seconds, before jitter is applied."""
    max_attempts: int | None = None
    """The most attempts of a call, including the first. None means no bound."""
    jitter: float = 0.2
    """The fraction by which each wait between attempts is made longer or shorter at random: 0.2 means by up to 20%."""
    deadline: float | None = None
    """The most seconds from the start of a call's first attempt to the start of its last. None means no bound."""
    no_retry: tuple[type[BaseException], ...] = ()
    """The exception types that are never retried: they reach the workflow at once."""
    retry_if: Callable[[Any], object] | None = None
    """A predicate that decides whether to retry. It gets the exception of each attempt that the other settings would retry. If it
    returns a false value, the exception reaches the workflow at once. A replay never calls it, because the journal holds what it
    decided."""

    def __post_init__(self) -> None:
        for name in ("initial_delay", "max_delay", "deadline"):
            duration = getattr(self, name)
            if isinstance(duration, timedelta):
                object.__setattr__(self, name, duration.total_seconds())
        validity_by_message = {
            "initial_delay must be above 0": self.initial_delay > 0,
            "factor must be at least 1": self.factor >= 1,
            "max_delay must be at least initial_delay": self.max_delay >= self.initial_delay,
            "max_attempts must be at least 1, or None": self.max_attempts is None or self.max_attempts >= 1,
            "jitter must be from 0 to 1": 0 <= self.jitter <= 1,
            "deadline must be above 0, or None": self.deadline is None or self.deadline > 0,
        }
        for message, is_valid in validity_by_message.items():
            if not is_valid:
                raise ValueError(f"RetryPolicy: {message}")
        if not isinstance(self.no_retry, tuple) or not all(isinstance(error_class, type) for error_class in self.no_retry):
            raise TypeError(f"RetryPolicy: no_retry is a tuple of exception types, not {self.no_retry!r}")
        predicate = self.retry_if
        if predicate is not None and (
            not callable(predicate) or isinstance(predicate, type) or inspect.iscoroutinefunction(predicate)
        ):
            raise TypeError(
                f"RetryPolicy: retry_if is {predicate!r}; it must be a function that is not async, such as "
                "lambda error: isinstance(error, OSError)"
            )

    if TYPE_CHECKING:  # the constructor accepts more types than the fields hold

        def __init__(
            self,
            *,
            initial_delay: float | timedelta = ...,
            factor: float = ...,
            max_delay: float | timedelta = ...,
            max_attempts: int | None = ...,
            jitter: float = ...,
            deadline: float | timedelta | None = ...,
            no_retry: tuple[type[BaseException], ...] = ...,
            retry_if: Callable[[Any], object] | None = ...,
        ) -> None: ...

    def delay_s(self, failed_attempts: int, uniform: float = 0.5) -> float:
        """The delay after that many failures (1 is the first). ``uniform`` is a draw from [0, 1); 0.5 leaves jitter out."""
        exponent = min(failed_attempts - 1, 1_000)
        try:
            base_delay_s = min(self.initial_delay * self.factor**exponent, self.max_delay, LONGEST_DELAY_S)
        except OverflowError:
            base_delay_s = min(self.max_delay, LONGEST_DELAY_S)
        return base_delay_s * (1 + self.jitter * (2 * uniform - 1))

    def delays(self, n: int, seed: int | str = 0) -> list[float]:
        """Return the first delays between attempts, in seconds, for plots and tests.

        Args:
            n: how many delays.
            seed: determines the jitter.
        """
        generator = random.Random(seed)
        return [self.delay_s(failed_attempts, generator.random()) for failed_attempts in range(1, n + 1)]

    def next_delay_s(
        self, failed_attempts: int, elapsed_s: float, error: BaseException, seed: int | str, may_retry: bool | None = None
    ) -> float | None:
        """The delay before the next attempt, or None to give the error to the workflow. ``may_retry`` is the answer of
        ``retry_if``, if it has been asked already."""
        if isinstance(error, TryAgain):
            is_in_time = self.deadline is None or elapsed_s + error.after <= self.deadline
            return error.after if is_in_time else None
        error_type_names = getattr(error, "error_types", ()) if isinstance(error, FunctionFailed) else ()
        if isinstance(error, self.no_retry) or any(name in map(class_name, self.no_retry) for name in error_type_names):
            return None
        if self.max_attempts is not None and failed_attempts >= self.max_attempts:
            return None
        jitter_draw = random.Random(f"{seed}/{failed_attempts}").random()
        delay_s = self.delay_s(failed_attempts, jitter_draw)
        if self.deadline is not None and elapsed_s + delay_s > self.deadline:
            return None
        if may_retry is None:
            may_retry = self.retry_if is None or bool(self.retry_if(error))
        return delay_s if may_retry else None

    def _table_rows(self) -> Iterable[tuple[str, str]]:
        yield "attempts", "no bound" if self.max_attempts is None else str(self.max_attempts)
        yield "first delay", f"{self.initial_delay:g} s"
        yield "factor", f"{self.factor:g}"
        yield "longest delay", f"{self.max_delay:g} s"
        yield "jitter", f"± {self.jitter:.0%}"
        yield "deadline", "none" if self.deadline is None else f"{self.deadline:g} s"
        yield "not retried", ", ".join(error_class.__name__ for error_class in self.no_retry) or "none"
        if self.retry_if is not None:
            yield "retried if", getattr(self.retry_if, "__name__", repr(self.retry_if))


def class_name(error_class: type[BaseException]) -> str:
    return f"{error_class.__module__}.{error_class.__qualname__}"


def repeats_any_error(policy: RetryPolicy) -> bool:
    """Whether a policy runs a function again after an error that its author has not picked. ``once=True`` forbids that."""
    excludes_every_error = Exception in policy.no_retry or BaseException in policy.no_retry
    return policy.max_attempts != 1 and policy.retry_if is None and not excludes_every_error


def for_errors_of(own_policy: RetryPolicy, call_policy: RetryPolicy) -> RetryPolicy:
    """Return a call's policy, narrowed to the errors that the function's own policy has picked as safe to repeat."""
    if own_policy.retry_if is None:
        return replace(call_policy, max_attempts=1)  # its deadline still bounds `TryAgain`
    return replace(call_policy, retry_if=own_policy.retry_if, no_retry=(*call_policy.no_retry, *own_policy.no_retry))


def checked_policy(subject: str, retry: Any) -> RetryPolicy | None:
    """Return the policy, or None if there is none. Raises `TypeError` for anything else: 3 may mean three attempts, or three
    more."""
    if retry and not isinstance(retry, RetryPolicy):
        raise TypeError(f"{subject}: retry is {retry!r}; it must be a RetryPolicy, such as RetryPolicy(max_attempts=3), or None")
    return retry or None


NO_RETRY = RetryPolicy(max_attempts=1)
"""The default for a function without a policy: one attempt, whose error reaches the workflow as in any Python call."""
