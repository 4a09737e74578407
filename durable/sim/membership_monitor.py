"""Watches what the nodes of a world believe about each other, and which members they wrongly declare dead."""

from __future__ import annotations

from durable.cluster.membership.member import Member, MemberStatus, NodeId
from durable.sim.process import SimProcess
from durable.sim.records import Belief
from durable.sim.world import SimWorld


class Beliefs:
    """Records every node's changes of belief. ``of_false_death`` holds those that declared a running process dead."""

    def __init__(self, world: SimWorld) -> None:
        self.all: list[Belief] = []
        self.of_false_death: list[Belief] = []
        self._world = world
        world.watchers.append(self)

    def began(self, process: SimProcess) -> None:
        """Subscribe to the new node's events."""
        process.loop.create_task(self._listen(process))

    def stepped(self, process: SimProcess) -> None:
        """Do nothing: the changes arrive as events."""

    async def _listen(self, process: SimProcess) -> None:
        async for change in process.node.events():
            belief = Belief(process.now, NodeId(process.name), change.member, change.was)
            self.all.append(belief)
            self._world.note(process.name, str(belief))
            if change.member.status is MemberStatus.DEAD and self._runs(change.member):
                self.of_false_death.append(belief)

    def _runs(self, member: Member) -> bool:
        machine = self._world.machines.get(str(member.node_id))
        if machine is None or machine.process is None or not machine.running or machine.process.node is None:
            return False
        own = [one for one in machine.process.node.members() if one.node_id == member.node_id]
        return bool(own) and own[0].boot == member.boot

    def about(self, subject: str) -> dict[str, MemberStatus | None]:
        """The subject's current status according to each other running node."""
        believed: dict[str, MemberStatus | None] = {}
        for process in self._world.running():
            if process.name != subject:
                found = [one.status for one in process.node.members() if one.node_id == subject]
                believed[process.name] = found[0] if found else None
        return believed
