"""Joining a cluster: which nodes to ask, how long to keep asking, and what they check.

**How it works.** A joiner sends `Join` to every seed, and retries after 1, 2, 4, ... periods (at most
``exchange_interval_s``) until *each* has answered. If one answer were enough, two halves of a cluster that started at the
same moment, each finding the other's seeds still down, would never meet.

The seed runs the checks in `ADMISSION` in order, and refuses at the first that fails. (A packet with a different protocol
version or cluster name is dropped before it gets this far. A joiner that belongs to another cluster of the same name is
told `OTHER_CLUSTER`, and the rest of its packet is not read.)

==================  =====  ==========================================================================
reason              final  what the joiner is told
==================  =====  ==========================================================================
different settings  yes    which settings differ, with both values
name in use         no     who has the name; the joiner is admitted once that member has left or died
list full           no     how many members there are
==================  =====  ==========================================================================

A restart at the same address is not a conflict: its higher boot number supersedes the old entry at once. If two
processes with one name are both in already, the one with the lesser claim stops and says why (`effects.Displaced`).

**Limits.** Whoever holds the cluster's key gets in: admission keeps out mistakes, not intruders
(`durable.net.transports.encryption` does).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, TypeAlias

from durable.cluster.membership.messages import Join, Refused

if TYPE_CHECKING:
    from durable.address import NodeAddress
    from durable.cluster.membership.tuning import Tuning
    from durable.cluster.membership.view import View

SEEDS_MAX = 64


def settings_that_differ(our_settings: Mapping[str, str], their_settings: Mapping[str, str]) -> str:
    """Describe the settings that differ. Returns an empty string if none do.

    >>> settings_that_differ({"partitions": "256"}, {"partitions": "64"})
    'partitions is 256 here and 64 there'
    """
    names = sorted({*our_settings, *their_settings})
    return ", ".join(
        f"{name} is {our_settings.get(name, 'not set')} here and {their_settings.get(name, 'not set')} there"
        for name in names
        if our_settings.get(name) != their_settings.get(name)
    )


def _check_same_settings(view: View, tuning: Tuning, join: Join) -> str:
    differences = settings_that_differ(tuning.settings, join.settings)
    return f"this cluster was born with other settings: {differences}. Give the node the same settings" if differences else ""


def _check_name_is_free(view: View, tuning: Tuning, join: Join) -> str:
    name = join.joiner.node_id
    address = join.joiner.address
    name_holder = view.me if name == view.me.node_id else view.other_members.get(name)
    if name_holder is None or name_holder.address == address or not name_holder.status.is_live:
        return ""
    return (
        f"{name} is already a member, at {name_holder.address}, and not known to be dead. "
        f"Give this node another name; if it has moved, it is let in once the old one is found dead"
    )


def _check_list_has_room(view: View, tuning: Tuning, join: Join) -> str:
    member_count = len(view.other_members) + 1
    is_full = member_count >= tuning.members_max and join.joiner.node_id not in view.other_members
    return f"the cluster has {tuning.members_max} members, and no room for more" if is_full else ""


TWO_CLUSTERS_ADVICE = (
    "Most likely a node founded the second cluster on an empty folder, because it had --bootstrap, or no seed that still had its "
    "disk. Otherwise a folder or a seed is in the wrong place. Keep the folders of both clusters: each may hold the only copy of "
    'an execution. To see which has which, follow "Two clusters of one name" on the manual\'s page "Repairing a cluster"'
)
"""The advice that a node's log, a refusal, a client and ``durable health`` give when two clusters meet."""
OTHER_CLUSTER = f"they belong to two clusters of the same name, and share no executions. Nothing was touched. {TWO_CLUSTERS_ADVICE}"
FINAL = True
NOT_YET = False
_AdmissionCheck: TypeAlias = tuple[Callable[["View", "Tuning", Join], str], bool]

ADMISSION: tuple[_AdmissionCheck, ...] = (
    (_check_same_settings, FINAL),
    (_check_name_is_free, NOT_YET),
    (_check_list_has_room, NOT_YET),
)
"""The admission checks in order: a function that returns a reason to refuse, and whether that refusal is final."""


def find_refusal(view: View, tuning: Tuning, join: Join) -> Refused | None:
    """Return the refusal for a joiner, or None if it is admitted."""
    for find_reason, is_final in ADMISSION:
        if reason := find_reason(view, tuning, join):
            return Refused(join.sequence, reason, is_final)
    return None


class Seeds:
    """The seeds that have not answered yet."""

    def __init__(self, interval_s: float, pause_max_s: float) -> None:
        self._interval_s = interval_s
        self._pause_max_s = pause_max_s
        self._retry_pause_s = interval_s
        """The delay before the next attempt."""
        self._sequence_by_seed: dict[NodeAddress, int] = {}
        """The sequence number of the latest Join sent to each seed."""

    def __bool__(self) -> bool:
        return bool(self._sequence_by_seed)

    def start_over(self, seeds: Sequence[NodeAddress]) -> None:
        """Start over with these seeds. Raises `ValueError` if there are more than 64."""
        if len(seeds) > SEEDS_MAX:
            raise ValueError(f"{len(seeds)} seeds are too many: a few suffice, {SEEDS_MAX} is the limit")
        self._sequence_by_seed = dict.fromkeys(seeds, 0)
        self._retry_pause_s = self._interval_s

    def keep_only(self, addresses: Collection[NodeAddress]) -> None:
        """Stop asking every seed that is not among these addresses."""
        self._sequence_by_seed = {seed: sequence for seed, sequence in self._sequence_by_seed.items() if seed in addresses}

    def begin_attempt(self, next_sequence: Callable[[], int]) -> list[tuple[NodeAddress, int]]:
        """Return the seeds to ask now, each with a fresh sequence number."""
        for seed in self._sequence_by_seed:
            self._sequence_by_seed[seed] = next_sequence()
        return list(self._sequence_by_seed.items())

    def next_pause_s(self) -> float:
        """How long to wait before asking again. The delay doubles each time."""
        pause_s = self._retry_pause_s
        self._retry_pause_s = min(2 * pause_s, self._pause_max_s)
        return pause_s

    def mark_answered(self, sequence: int) -> bool:
        """Stop asking the seed that has answered. Returns False if no seed was sent this sequence number."""
        for seed, sent_sequence in self._sequence_by_seed.items():
            if sent_sequence == sequence:
                del self._sequence_by_seed[seed]
                return True
        return False

    def is_awaited(self, sequence: int) -> bool:
        """Whether this sequence number was sent to a seed that has not admitted us yet."""
        return sequence in self._sequence_by_seed.values()
