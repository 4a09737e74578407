"""`Observations`: the latest reports from the nodes of a `LocalCluster`, and ways to wait for new ones.

**How it works.** Every child reports each change in its view and its partitions. Queries are answered from those reports,
even for nodes that are gone. Each report wakes the waiting callers, so nothing polls.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

import msgspec

from durable.address import NodeAddress
from durable.cluster.local.parent import NodeProcess, OnEvent
from durable.cluster.local.trace_events import Attached, Cut, ProcessChanged, Stamped
from durable.cluster.membership.member import Member, MemberStatus, NodeId
from durable.cluster.routing.partitions import PartitionRing, first_hash, partition_of
from durable.errors import ClusterError

HISTORY_MAX = 10_000
PATIENCE_S = 30.0


class Observation(msgspec.Struct, frozen=True):
    """A change in what ``observer`` believes about a member, ``at_s`` seconds after the cluster was created."""

    at_s: float
    observer: NodeId
    member: Member
    was: MemberStatus | None


class Deed(msgspec.Struct, frozen=True):
    """An action on the cluster, and its time: "node-3 is killed"."""

    at_s: float
    words: str


class Observations:
    """The reading half of a `LocalCluster`.

    ``history`` holds the changes of belief, and ``deeds`` the actions on the cluster. Each keeps the newest `HISTORY_MAX`.
    """

    def __init__(self, partitions: int, virtual_nodes_per_node: int) -> None:
        self.history: deque[Observation] = deque(maxlen=HISTORY_MAX)
        self.deeds: deque[Deed] = deque(maxlen=HISTORY_MAX)
        self._partitions = partitions
        self._virtual_nodes = virtual_nodes_per_node
        self._processes: dict[NodeId, NodeProcess] = {}
        self._cut_pairs: dict[tuple[NodeId, NodeId], None] = {}
        self._deaf_pairs: dict[tuple[NodeId, NodeId], None] = {}
        self._change_event = asyncio.Event()
        self._began_at = 0.0
        self._listeners: list[Callable[[], None]] = []
        self._is_closed = False
        self._watchers: list[OnEvent] = []
        """The films and panels, which get the `trace_events`. The nodes report those only while there is a watcher."""

    # The nodes' reports

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """The names of all nodes that were ever started, in starting order."""
        return tuple(self._processes)

    @property
    def running(self) -> tuple[NodeId, ...]:
        """The names of the nodes that are running and not paused."""
        return tuple(name for name, process in self._processes.items() if process.state == "running")

    @property
    def closed(self) -> bool:
        """Whether `close` has been called."""
        return self._is_closed

    def states(self) -> dict[NodeId, str]:
        """The state of each process: "running", "paused" or "gone"."""
        return {name: process.state for name, process in self._processes.items()}

    def listen(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Register a callback that is called whenever a node tells this `LocalCluster` of a change in its members or partitions,
        and after every action on the cluster, such as `kill`. Returns a function that unregisters it.

        The last call comes just before the cluster closes.

        Args:
            changed: a callable without arguments.
        """
        self._listeners.append(changed)
        return lambda: self._listeners.remove(changed) if changed in self._listeners else None

    def address(self, node: str) -> NodeAddress:
        """Return the address on which a node listens.

        Args:
            node: the node's name.
        """
        return self._process(node).address

    def process_id(self, node: str) -> int:
        """A node's process id, for use with the operating system's tools.

        Args:
            node: the node's name.
        """
        return self._process(node).process_id

    def members(self) -> dict[NodeId, dict[NodeId, Member]]:
        """Return each node's list of members, as the node last sent it to this `LocalCluster`: ``members()[observer][name]`` is
        what the node ``observer`` believes about the node ``name``."""
        return {name: dict(process.members) for name, process in self._processes.items()}

    def beliefs_about(self, node: str) -> dict[NodeId, MemberStatus | None]:
        """Return the status, such as ALIVE or DEAD, that each other running node believes ``node`` to have. The status is None if
        the other node does not know of ``node``.

        Args:
            node: the node's name.
        """
        status_by_observer = {}
        for observer in self.running:
            if observer != node:
                member = self._processes[observer].members.get(NodeId(node))
                status_by_observer[observer] = member.status if member else None
        return status_by_observer

    def owners(self) -> dict[int, tuple[NodeId, int]]:
        """Return each partition's owner and epoch (a counter that grows with each new owner), according to the running nodes. A
        former owner that was paused or cut off may still claim a partition. If two nodes claim one, the claim with the higher epoch
        is returned.
        """
        claim_by_partition: dict[int, tuple[NodeId, int]] = {}
        for node in self.running:
            for partition, epoch in self._processes[node].owned.items():
                if partition in claim_by_partition:
                    _, highest_epoch = claim_by_partition[partition]
                    if epoch <= highest_epoch:
                        continue
                claim_by_partition[partition] = (node, epoch)
        return dict(sorted(claim_by_partition.items()))

    def owner(self, workflow_id: str) -> NodeId | None:
        """Return the node that runs an execution, as far as this `LocalCluster` has heard from its nodes. Returns None if the
        execution's partition has no owner.

        Args:
            workflow_id: the execution's id.
        """
        owner, _ = self.owners().get(partition_of(workflow_id), (None, None))
        return owner

    def epoch(self, workflow_id: str) -> int | None:
        """Return the epoch of an execution's partition, a counter that grows with each new owner, as far as this `LocalCluster` has
        heard from its nodes. Returns None if the partition has no owner.

        Args:
            workflow_id: the execution's id.
        """
        _, epoch = self.owners().get(partition_of(workflow_id), (None, None))
        return epoch

    def owned(self) -> bool:
        """Whether every partition has a running owner."""
        return len(self.owners()) == self._partitions

    def ring(self, node: str | None = None) -> PartitionRing:
        """Return the hash ring by which a node routes requests. The ring holds the members that the node believes to be ALIVE or
        SUSPECT, according to the latest list of members that the node has sent to this `LocalCluster`.

        Args:
            node: the node's name; by default, the first running node.
        """
        observer = node or next(iter(self.running), "")
        members = self._process(observer).members.values()
        ring = PartitionRing(self._virtual_nodes, self._partitions)
        for name in sorted(member.node_id for member in members if member.status.is_live):
            ring.add_node(name)
        return ring

    def balanced(self) -> bool:
        """Whether all nodes agree on the members, and every partition is owned by the node that their ring assigns it to."""
        owners = self.owners()
        if not self.converged() or len(owners) != self._partitions:
            return False
        ring = self.ring()
        for partition, (owner, _) in owners.items():
            [preferred_owner] = ring.nodes_from(first_hash(partition, self._partitions), 1)
            if owner != preferred_owner:
                return False
        return True

    def converged(self) -> bool:
        """Whether the nodes' lists of members are up to date: each running node sees as alive exactly the running nodes that it can
        reach, and knows of their latest restarts."""
        for observer in self.running:
            actual_boots = {name: self._processes[name].boot for name in self.running if self._are_connected(observer, name)}
            members = self._processes[observer].members.values()
            if any(member.status is MemberStatus.SUSPECT for member in members):
                return False
            believed_boots = {member.node_id: member.boot for member in members if member.status is MemberStatus.ALIVE}
            if believed_boots != actual_boots:
                return False
        return True

    # Waiting

    async def wait_until(self, holds: Callable[[], bool], timeout_s: float = PATIENCE_S) -> None:
        """Wait until a condition is true. It is checked whenever a node tells this `LocalCluster` of a change in its members or
        partitions. If the time runs out, raises `TimeoutError`, whose message shows each node's view of the members.

        Args:
            holds: the condition, a callable without arguments.
            timeout_s: the most seconds to wait.
        """
        try:
            async with asyncio.timeout(timeout_s):
                while not holds():
                    self._check_open()
                    self._change_event.clear()
                    await self._change_event.wait()
        except TimeoutError:
            raise TimeoutError(
                f"the cluster did not reach the expected state within {timeout_s:g} s.\n{self._describe_views()}"
            ) from None

    async def wait_converged(self, timeout_s: float = PATIENCE_S) -> None:
        """Wait until each running node sees as alive exactly the running nodes that it can reach: see `converged`. Raises
        `TimeoutError`, whose message shows each node's view of the members.

        Args:
            timeout_s: the most seconds to wait.
        """
        await self.wait_until(self.converged, timeout_s)

    async def wait_believed(self, node: str, status: MemberStatus, timeout_s: float = PATIENCE_S) -> None:
        """Wait until all other running nodes see a node in this status. Raises `TimeoutError`, whose message shows each node's view
        of the members.

        Args:
            node: the name of the node in question.
            status: what the others must believe of it.
            timeout_s: the most seconds to wait.
        """
        await self.wait_until(lambda: set(self.beliefs_about(node).values()) == {status}, timeout_s)

    async def wait_owned(self, timeout_s: float = PATIENCE_S) -> None:
        """Wait until every partition has a running owner. Raises `TimeoutError`, whose message shows each node's view of the
        members.

        Args:
            timeout_s: the most seconds to wait.
        """
        await self.wait_until(self.owned, timeout_s)

    async def wait_balanced(self, timeout_s: float = PATIENCE_S) -> None:
        """Wait until all nodes agree on the members, and every partition is owned by the node that the ring assigns it to. Raises
        `TimeoutError`, whose message shows each node's view of the members.

        Args:
            timeout_s: the most seconds to wait.
        """
        await self.wait_until(self.balanced, timeout_s)

    # Internals

    def _check_open(self) -> None:
        """Raise `ClusterError` if the cluster is closed, unless a node has been started again since."""
        if self._is_closed and all(process.state == "gone" for process in self._processes.values()):
            raise ClusterError("this cluster is closed; start a new LocalCluster, or run the cell that starts it again")

    def _process(self, node: str) -> NodeProcess:
        if node not in self._processes:
            self._check_open()  # the name may be the None that `owner` returns for a closed cluster
            raise ClusterError(f"there is no {node!r}; there are {', '.join(self._processes) or 'no nodes'}")
        return self._processes[NodeId(node)]

    def _are_connected(self, node: NodeId, peer: NodeId) -> bool:
        is_cut_one_way = (node, peer) in self._deaf_pairs or (peer, node) in self._deaf_pairs
        return (node, peer) not in self._cut_pairs and not is_cut_one_way

    def _on_report(self, process: NodeProcess, member: Member | None, previous_status: MemberStatus | None) -> None:
        if member is not None:
            at_s = asyncio.get_running_loop().time() - self._began_at
            self.history.append(Observation(at_s, process.node_id, member, previous_status))
        if process.state == "gone":
            self._stamp(ProcessChanged, process.node_id, "gone")
        self._notify()

    def _watch(self, watcher: OnEvent) -> asyncio.Future[Any]:
        """Give a watcher the present state as events, and then every new event. The state is complete when the result is done."""
        now_s = asyncio.get_running_loop().time()
        for node, process in self._processes.items():  # from the last reports, since a paused or dead node can't describe itself
            watcher(Attached(now_s, node, tuple(process.members.values()), dict(process.owned)))
            watcher(Cut(now_s, node, self._unheard_peers(node)))
            if process.state != "running":
                watcher(ProcessChanged(now_s, node, "frozen" if process.state == "paused" else "gone"))
        self._watchers.append(watcher)
        return self._set_tracing(True)

    async def _unwatch(self, watcher: OnEvent) -> None:
        try:
            await self._set_tracing(len(self._watchers) > 1)
        finally:
            self._watchers.remove(watcher)  # only now, so that it has the last events too

    def _set_tracing(self, is_on: bool) -> asyncio.Future[Any]:
        return asyncio.gather(*(process.set_tracing(is_on) for process in self._processes.values()))

    def _on_event(self, event: Stamped) -> None:
        if not self._is_closed:
            for watcher in self._watchers:
                watcher(event)

    def _unheard_peers(self, node: NodeId) -> list[NodeId]:
        unheard_pairs = self._cut_pairs | self._deaf_pairs
        return [peer for peer in self._processes if peer != node and (node, peer) in unheard_pairs]

    def _stamp_cuts(self) -> None:
        for node in self._processes:
            self._stamp(Cut, node, self._unheard_peers(node))

    def _stamp(self, event_type: type[Stamped], node: str, *fields: Any) -> None:
        self._on_event(event_type(asyncio.get_running_loop().time(), NodeId(node), *fields))

    def _notify(self) -> None:
        self._change_event.set()
        for listener in list(self._listeners):
            listener()

    def _close_listeners(self) -> None:
        """Call the listeners for the last time."""
        if not self._is_closed:
            self._is_closed = True
            self._notify()
        self._listeners.clear()

    def _record_deed(self, description: str) -> None:
        self.deeds.append(Deed(asyncio.get_running_loop().time() - self._began_at, description))

    def _describe_views(self) -> str:
        lines = []
        for name, process in self._processes.items():
            members_text = ", ".join(f"{member.node_id} {member.status.name}" for member in process.members.values())
            ownership_text = f", owns {len(process.owned)} partitions" if process.owned else ""
            lines.append(f"{name} ({process.state}) sees {members_text or 'nobody'}{ownership_text}")
        return "\n".join(lines)
