"""`ClusterClock`: the time by which a node runs workflows. The other voters' clocks can outvote the machine's own.

**Why it exists.** One fast clock would fire the timers and purge the executions of every partition that its node owns. A
partition's time never goes back, so later owners would carry on from the wrong time.

**How it works.** Each `PeerReport` carries its sender's own clock, and `VotedWallClock` takes the median. The last reading of a
silent voter keeps counting. Time can't be taken back, so a node that starts does not stand for election until one wrong clock
can't mislead it: it has heard a voter whose clock agrees with its own, or two voters, or it is the only voter.

**Limits.** Two wrong clocks can outvote a right one. With ``replicas=1``, a node needs no other voter to run its partitions, so it
waits only `ALONE_S` to hear one. A clock that was passed to `ClusterNode` is used as it is.
"""

from __future__ import annotations

import asyncio

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.node_replicas import Replication
from durable.ports import Clock
from durable.world import START_SKEW_MAX_S, SystemClock, VotedWallClock, uptime_s

ALONE_S = 5.0


class ClusterClock:
    """The `Clock` of a node's engine. ``given_clock`` replaces both the machine's clock and the vote."""

    def __init__(self, core: Replication, given_clock: Clock | None) -> None:
        self._core = core
        self._given_clock = given_clock
        self._wall = VotedWallClock()
        self._clock = given_clock or SystemClock(wall=self._wall)
        self._offset_s_by_peer: dict[NodeId, float] = {}
        """How far each peer's clock was ahead of `uptime_s` at its last report."""
        core.shared.knows_time = given_clock is not None
        self.count_votes()
        if given_clock is None and core.shared.tuning.replicas == 1:
            asyncio.get_running_loop().call_later(ALONE_S, self._trust_own_if_alone)

    def _trust_own_if_alone(self) -> None:
        if not self._offset_s_by_peer:
            self._core.shared.knows_time = True

    def now_ms(self) -> int:
        return self._clock.now_ms() if self._core.shared.knows_time else self.own_ms()  # `_clock` would keep a wrong time

    def at_least(self, now_ms: int) -> None:
        self._clock.at_least(now_ms)

    def catch_up(self, recorded_ms: int) -> None:
        """Move up to the time that a partition has recorded, as far as a voter's clock confirms it."""
        if self._given_clock is None:
            self._clock.at_least(self._wall.confirmed_ms(recorded_ms))

    def own_ms(self) -> int:
        """Return what this machine's clock shows, right or wrong."""
        return self._given_clock.now_ms() if self._given_clock else int(self._wall.own_s() * 1000)

    def note(self, peer: NodeId, peer_ms: int) -> None:
        """Take note of what a peer's own clock shows now."""
        self._offset_s_by_peer[peer] = peer_ms / 1000 - uptime_s()
        self.count_votes()

    def count_votes(self) -> None:
        """Let the other voters' clocks vote. Called whenever a reading or the voter set has changed."""
        shared = self._core.shared
        if self._core.voter_set is None:
            return
        voters = self._core.voter_set.voters
        self._offset_s_by_peer = {peer: offset_s for peer, offset_s in self._offset_s_by_peer.items() if peer in voters}
        others_s = [uptime_s() + offset_s for offset_s in self._offset_s_by_peer.values()]
        self._wall.note(others_s)
        if not shared.knows_time:
            is_confirmed = any(abs(other_s - self._wall.own_s()) <= START_SKEW_MAX_S for other_s in others_s)
            shared.knows_time = is_confirmed or len(others_s) > 1 or list(voters) == [shared.me]
            shared.doubts_time = bool(others_s) and not shared.knows_time
