"""`LostLeases`: what a dispatcher remembers of the servers that fell silent.

A silent server may be dead, or only busy: a function that holds the GIL keeps its process from reporting. The call is offered
again in either case. Three rules keep a busy server from repeating it for ever:

1. If the server reports again while the call still waits, its attempt goes on, and its result counts.
2. Each lease of a call is twice as long as the one that was lost before it.
3. The first `UNCOUNTED_LOSSES_MAX` losses are treated as crashes. Each further loss counts as a failed attempt, so the call's
   `RetryPolicy` bounds them.

All this is in memory. The next owner of an execution counts afresh.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from durable.journal.entries import Address
from durable.workflows.call_messages import CallOrder

UNCOUNTED_LOSSES_MAX = 2
"""How many leases a call may lose before a loss counts as a failed attempt."""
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
    last_report_number: int
    """The number of the last report that was applied."""
    stream_attempt: int
    """The attempt under which its values are in the stream, or 0 if it has emitted none."""


@dataclass(slots=True)
class _Losses:
    count: int = 0
    claims: dict[str, LostClaim] = field(default_factory=dict)
    """The attempts that may still go on, by token."""
    refused_servers: set[str] = field(default_factory=set)
    """The servers whose new claim was refused since the last loss."""


class LostLeases:
    """The lost leases of one node's calls."""

    def __init__(self) -> None:
        self._losses_by_call: dict[Address, _Losses] = {}

    def add(self, token: str, claim: LostClaim) -> bool:
        """Note a loss. Return whether it counts as a failed attempt."""
        call_address = claim.order.address
        losses = self._losses_by_call.pop(call_address, _Losses())
        self._losses_by_call[call_address] = losses  # inserted anew, so that it counts as the newest
        if len(self._losses_by_call) > CALLS_MAX:
            oldest_address = next(iter(self._losses_by_call))
            del self._losses_by_call[oldest_address]
        losses.count += 1
        losses.refused_servers.clear()
        losses.claims[token] = claim
        if len(losses.claims) > DOUBLINGS_MAX:
            oldest_token = next(iter(losses.claims))
            del losses.claims[oldest_token]
        return losses.count > UNCOUNTED_LOSSES_MAX

    def next_lease_s(self, call_address: Address, first_lease_s: float) -> float:
        losses = self._losses_by_call.get(call_address)
        if losses is None:
            return first_lease_s
        doublings = min(losses.count, DOUBLINGS_MAX)
        return first_lease_s * (1 << doublings)

    def refuses_claim(self, call_address: Address, server: str) -> bool:
        """Whether to refuse a claim, because this server may be about to report on the same call, and would then run it twice.

        It is refused only once: that report may have gone to another owner.
        """
        losses = self._losses_by_call.get(call_address)
        if losses is None or not server or server in losses.refused_servers:
            return False
        losses.refused_servers.add(server)
        return any(claim.server == server for claim in losses.claims.values())

    def take(self, token: str) -> LostClaim | None:
        """Return and forget the claim of a server that has reported after all."""
        for losses in self._losses_by_call.values():
            if token in losses.claims:
                return losses.claims.pop(token)
        return None

    def forget_claims(self, call_address: Address) -> None:
        """A later attempt has emitted a value. No earlier one may go on, or their values would be mixed in the stream."""
        if call_address in self._losses_by_call:
            self._losses_by_call[call_address].claims.clear()
