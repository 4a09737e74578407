"""`LostLeases`: what a dispatcher remembers of the servers that fell silent.

A silent server may be dead, or only busy: a function that holds the GIL keeps its process from reporting. The call is offered
again in either case. Three rules keep a busy server from repeating it for ever:

1. If the server reports again while the call still waits, its attempt goes on, and its result counts.
2. Each lease of a call is twice as long as the one that was lost before it.
3. Only `FREE_LOSSES` count as crashes. Each further loss is a failed attempt, so the call's `RetryPolicy` bounds them.

All this is in memory. The next owner of an execution counts afresh.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from durable.journal.entries import Address
from durable.workflows.call_messages import CallOrder

FREE_LOSSES = 2
DOUBLINGS_MAX = 6
CALLS_MAX = 1_000
"""How many calls are remembered. Nothing reports that a call has ended, so the oldest is forgotten."""


@dataclass(frozen=True, slots=True)
class LostClaim:
    """What is needed to go on with an attempt whose lease was lost."""

    order: CallOrder
    server: str
    lease_s: float
    """The lease before any doubling."""
    reports: int
    """The number of the last report that was applied."""
    stream_attempt: int
    """The attempt under which its values are in the stream, or 0 if it has emitted none."""


@dataclass(slots=True)
class _Losses:
    count: int = 0
    claims: dict[str, LostClaim] = field(default_factory=dict)
    """The attempts that may still go on, by token."""
    turned_away: set[str] = field(default_factory=set)
    """The servers whose new claim was refused since the last loss."""


class LostLeases:
    """The lost leases of one node's calls."""

    def __init__(self) -> None:
        self._calls: dict[Address, _Losses] = {}

    def add(self, token: str, claim: LostClaim) -> bool:
        """Note a loss. Return whether it counts as a failed attempt."""
        losses = self._calls[claim.order.address] = self._calls.pop(claim.order.address, _Losses())
        if len(self._calls) > CALLS_MAX:
            del self._calls[next(iter(self._calls))]
        losses.count += 1
        losses.turned_away.clear()
        losses.claims[token] = claim
        if len(losses.claims) > DOUBLINGS_MAX:
            del losses.claims[next(iter(losses.claims))]
        return losses.count > FREE_LOSSES

    def next_lease_s(self, call: Address, first_s: float) -> float:
        return first_s * (1 << min(self._calls[call].count, DOUBLINGS_MAX)) if call in self._calls else first_s

    def turns_away(self, call: Address, server: str) -> bool:
        """Whether to refuse a claim, because this server may be about to report on the same call, and would then run it twice.

        It is refused only once: that report may have gone to another owner.
        """
        losses = self._calls.get(call)
        if losses is None or not server or server in losses.turned_away:
            return False
        losses.turned_away.add(server)
        return any(each.server == server for each in losses.claims.values())

    def take(self, token: str) -> LostClaim | None:
        """Return and forget the claim of a server that has reported after all."""
        return next((losses.claims.pop(token) for losses in self._calls.values() if token in losses.claims), None)

    def overtake(self, call: Address) -> None:
        """A later attempt has emitted a value. No earlier one may go on, or their values would be mixed in the stream."""
        if call in self._calls:
            self._calls[call].claims.clear()
