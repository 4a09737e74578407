"""The invariants of a simulated world, checked after every step of every process and again once it has healed.

**How it works.** Each invariant is a `Law`, which watches a world. `Law.stepped` checks safety: it inspects the process that has
just run, and fails at once on a violation. `Law.missing` checks liveness: it reports anything that must hold eventually, after the
faults have ended, but does not hold yet. To check something else, such as the workflows' journals, write another and add it to the
list.

=======================  ===================================================================================
invariant of membership  says
=======================  ===================================================================================
own word                 nobody believes a boot number or incarnation that the member itself has not reached
only upwards             within one process's list, a member's claim never decreases
one of a name            a list holds each name once, including its holder's own
packets fit              no datagram exceeds the size limit
the truth in the end     everybody believes exactly the running nodes to be alive, in their current life
=======================  ===================================================================================

One more invariant applies to every world: no exception goes uncaught.

**Limits.** "Only upwards" can fail once a tombstone is evicted, but no run here has that many members.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from durable.cluster.membership.member import Member, NodeId, rank
from durable.cluster.membership.messages import PACKET_BYTES_MAX

if TYPE_CHECKING:
    from durable.sim.process import SimProcess
    from durable.sim.world import SimWorld


class LawBroken(AssertionError):
    """An invariant does not hold. ``law`` is its name; the message has the seed, the moment and the facts."""

    def __init__(self, law: str, world: SimWorld, *facts: object) -> None:
        self.law = law
        super().__init__(f"the law '{law}' is broken (seed {world.seed}, {world.now:.3f} s): {', '.join(map(str, facts))}")


class Law:
    """An invariant. It starts watching its world when it is created."""

    def __init__(self, world: SimWorld) -> None:
        self.world = world
        world.watchers.append(self)

    def began(self, process: SimProcess) -> None:
        """A process has been started, and its node made."""

    def stepped(self, process: SimProcess) -> None:
        """A process has run. Raises `LawBroken`."""

    def begins(self) -> None:
        """The nodes have found each other, and the storm begins."""

    def healed(self) -> None:
        """The storm is over, and every fault has been repaired."""

    def missing(self) -> str | None:
        """Describe something that must hold after healing but does not hold yet, or return None."""
        return None


class NothingUnhandled(Law):
    """No exception goes uncaught in any process."""

    def stepped(self, process: SimProcess) -> None:
        if self.world.errors:
            raise LawBroken("nothing is raised that nobody catches", self.world, self.world.errors[0])


class Membership(Law):
    """The invariants of membership, on nodes that have ``members()``."""

    def __init__(self, world: SimWorld) -> None:
        super().__init__(world)
        self._reached: dict[NodeId, tuple[int, int]] = {}
        """The highest (boot, incarnation) that each node has claimed for itself."""
        self._best: dict[NodeId, dict[NodeId, Member]] = {}
        """Each node's latest belief about each member, in its current life."""
        self._seen: dict[str, tuple[Member, ...]] = {}
        """Each node's member list at the last check, kept so that an unchanged one can be skipped."""
        for process in world.running():
            self._learn(process)

    def _learn(self, process: SimProcess) -> None:
        """Record the boot number and incarnation that a node claims for itself."""
        me = NodeId(process.name)
        for member in process.node.members():
            if member.node_id == me:
                claims = (member.boot, member.incarnation)
                self._reached[me] = max(claims, self._reached.get(me, claims))

    def began(self, process: SimProcess) -> None:
        self._best[NodeId(process.name)] = {}
        self._seen.pop(process.name, None)

    def stepped(self, process: SimProcess) -> None:
        world = self.world
        if world.datagram_bytes_max > PACKET_BYTES_MAX:
            raise LawBroken("packets fit", world, world.datagram_bytes_max)
        listed = process.node.members() if process.node is not None else ()
        if not listed or self._seen.get(process.name) == listed:
            return
        me = NodeId(process.name)
        self._seen[process.name] = listed
        names = [member.node_id for member in listed]
        own = [member for member in listed if member.node_id == me]
        if len(own) != 1 or len({*names}) != len(names):
            raise LawBroken("one of a name", world, process, *names)
        self._learn(process)
        best = self._best.setdefault(me, {})
        for member in listed:
            if (member.boot, member.incarnation) > self._reached.get(member.node_id, (0, 0)):
                raise LawBroken("own word", world, process, member, self._reached.get(member.node_id))
            before = best.get(member.node_id)
            if before is not None and rank(member) < rank(before):
                raise LawBroken("only upwards", world, process, before, member)
            best[member.node_id] = member

    def missing(self) -> str | None:
        running = self.world.running()
        if not running:
            return "no node runs"
        truth: dict[NodeId, Member] = {}
        for process in running:
            own = [member for member in process.node.members() if member.node_id == process.name]
            if not own:
                return f"{process.name} has not started"
            truth[own[0].node_id] = own[0]
        for process in running:
            live = {member.node_id: member for member in process.node.members() if member.status.is_live}
            for name in sorted({*live, *truth}):
                if name not in truth:
                    return f"{process.name} believes {name} {live[name].status.name}, which does not run"
                if name not in live:
                    return f"{process.name} does not believe {name} alive, which runs"
                if rank(live[name]) != rank(truth[name]):
                    return f"{process.name} believes {live[name]}, and it is {truth[name]}"
        return None


LOOK_S = 0.1
Invariants = Sequence[Law]
"""The invariants that a world must obey."""


def missing(laws: Invariants) -> str | None:
    """Describe the first liveness condition that does not hold yet, or return None."""
    for invariant in laws:
        found = invariant.missing()
        if found is not None:
            return f"{type(invariant).__name__}: {found}"
    return None


def hold_in_the_end(world: SimWorld, invariants: Invariants, limit_s: float) -> None:
    """Run the world until every liveness condition holds. Raises `LawBroken` after ``limit_s``."""
    if not world.run_until(lambda: missing(invariants) is None, limit_s, look_s=LOOK_S):
        raise LawBroken("the truth in the end", world, f"after {limit_s:g} s of peace: {missing(invariants)}")
