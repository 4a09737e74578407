"""`Health`: whether a cluster is well, what is wrong if it isn't, and what to do about it.

**How it works.** `durable.cluster.admin.survey` asks all nodes for their views at once, and `diagnose` puts the answers together.
No majority has to agree, so there is an answer even when the cluster can do nothing else. `seen_by` is the part that one node can
tell alone; the node's log is made of it.

===========  ===========================================================================================
status       means
===========  ===========================================================================================
healthy      every partition has an owner, all of its replicas keep up, and no node has a problem
degraded     every partition accepts work, but something is wrong, and the next failure may be an outage
unavailable  some partitions accept no work, or their owners didn't answer
===========  ===========================================================================================

**Limits.** It is one look at one moment, from one machine. A node that this machine can't reach counts as missing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Literal

import msgspec
from msgspec.structs import replace

from durable.cluster.admin import NodeView, Report, Survey
from durable.cluster.membership.member import NodeId
from durable.cluster.replication.lag import Progress
from durable.cluster.replication.voter_status import Role
from durable.journal.keys import PARTITIONS
from durable.notebook_hooks import Displayed

CLOCK_S_MAX = 1.0

ADVICE = {
    "no answer": "Check that it runs, that this machine can reach it, and that the key and the cluster's name are right.",
    "no owner": "A failover takes a few seconds. If this lasts, bring back the missing nodes; if their disks are lost, see "
    "`durable recover`.",
    "no majority": "Bring back the missing nodes, or repair the network. Accepted work waits until then.",
    "too few copies": "Don't stop another node until the copies are back.",
    "lagging": "A node that has just started catches up by itself. Otherwise, check its disk and its network.",
    "disk": "Check its disk. The node can make nothing durable until the fsync returns.",
    "down": "Start it again. If it is gone for good, start a new node, then run `durable remove {node}`.",
    "cut off": "Check the network between them, for UDP and TCP.",
    "no tcp": "Check that both run, and that the firewall lets TCP through in both directions.",
    "no udp": "Let UDP through on the same port as TCP.",
    "unreadable": "Run the same version of durable on every node.",
    "clock": "Timers fire by their owner's clock. Synchronise the clocks, then restart a node whose clock was ahead.",
    "no workflows": "Restart it with --app, or with --witness if it is not meant to run any.",
    "waiting": "If this lasts, read that node's log.",
    "two clusters": "Stop the one that was founded by mistake, with --bootstrap on a new disk.",
}
"""Every kind of problem, and what to do about it."""


class Problem(msgspec.Struct, frozen=True):
    """One thing that is wrong. ``kind`` is a key of `ADVICE`, and ``node`` is the node to look at, if there is one."""

    kind: str
    node: str
    text: str
    advice: str


class Health(Displayed, msgspec.Struct, frozen=True):
    """The state of a cluster at one moment."""

    status: Literal["healthy", "degraded", "unavailable"]
    problems: Sequence[Problem]
    notes: Sequence[str] = ()
    """Facts that are worth knowing, and don't change the status."""
    voters: Sequence[NodeId] = ()
    answered: Sequence[NodeId] = ()
    unowned: Sequence[int] = ()
    """The partitions without an owner that reaches a majority."""
    under_replicated: Sequence[int] = ()
    """The partitions that have an owner, and fewer whole replicas than wanted. A replica that lags is not whole."""
    lagging: Sequence[int] = ()
    """The partitions with a replica whose node is alive and doesn't keep up."""
    lag_s: Mapping[NodeId, float] = {}
    """For each node with such replicas, the seconds since the worst of them last kept up."""

    @property
    def ok(self) -> bool:
        """Whether ``status`` is "healthy"."""
        return self.status == "healthy"

    def prometheus(self) -> str:
        """Return the numbers in Prometheus's text format."""
        kinds = Counter(problem.kind for problem in self.problems)
        gauges: list[tuple[str, str, Mapping[str, float]]] = [
            ("healthy", "1 if nothing is wrong.", {"": self.ok}),
            ("available", "1 if every partition accepts work.", {"": self.status != "unavailable"}),
            ("voters", "Nodes in the voter set.", {"": len(self.voters)}),
            ("voters_answering", "Voters that answered.", {"": len({*self.voters} & {*self.answered})}),
            ("partitions_unowned", "Partitions without an owner.", {"": len(self.unowned)}),
            ("partitions_under_replicated", "Partitions with fewer whole copies than wanted.", {"": len(self.under_replicated)}),
            ("partitions_lagging", "Partitions with a copy that lags.", {"": len(self.lagging)}),
            ("lag_seconds", "How long the worst copy has lagged.", {"": max(self.lag_s.values(), default=0)}),
            ("problems", "Problems by kind.", {f'{{kind="{kind}"}}': kinds[kind] for kind in ADVICE}),
        ]
        lines = []
        for name, meaning, samples in gauges:
            lines += [f"# HELP durable_cluster_{name} {meaning}", f"# TYPE durable_cluster_{name} gauge"]
            lines += [f"durable_cluster_{name}{labels} {value:g}" for labels, value in samples.items()]
        return "\n".join(lines) + "\n"


# The whole cluster


def diagnose(found: Survey, partitions: int = PARTITIONS) -> Health:
    """Judge a cluster by what its nodes have answered."""
    if not found.views:
        return _nobody(found, range(partitions))
    views = sorted(found.views, key=lambda view: view.node_id)
    newest = max(views, key=lambda view: (view.report.roster if view.report else 0, len(view.voters)))
    owned = _owned(views)
    unowned = [partition for partition in range(partitions) if partition not in owned]
    unnamed = sum(view.copies.owned for view in views if view.copies and not view.report)  # older nodes only give a count
    if len(unowned) <= unnamed:
        unowned = []
    wanted = min(newest.report.replicas, len(newest.voters)) if newest.report else 0
    short = sorted(partition for partition, one in owned.items() if one.whole < wanted)
    problems = []
    if unowned:
        some = f"{len(unowned) - unnamed} of " if unnamed else ""
        problems.append(_problem("no owner", "", f"no owner answers for {some}{count(len(unowned), 'partition')}"))
    if short:
        problems.append(_problem("too few copies", "", f"fewer than {wanted} whole copies of {count(len(short), 'partition')}"))
    problems += [*_of_nodes(found, newest), *_lagging(owned.values())]
    return Health(
        status="unavailable" if unowned else "degraded" if problems else "healthy",
        problems=problems,
        notes=list(_notes(views, newest)),
        voters=newest.voters,
        answered=[view.node_id for view in views],
        unowned=unowned,
        under_replicated=short,
        lagging=sorted(partition for partition, one in owned.items() if one.lagging),
        lag_s={node: round(max(lags), 1) for node, lags in _lags(owned.values()).items()},
    )


def _nobody(found: Survey, unowned: Sequence[int] = ()) -> Health:
    return Health("unavailable", [_problem("no answer", "", why) for why in found.silent.values()], unowned=list(unowned))


def _owned(views: Sequence[NodeView]) -> dict[int, Progress]:
    """Return what the newest owner of each partition says, if it reaches a majority. A replica on a hung disk is not whole."""
    reports = [view.report for view in views if view.report]
    claims = [replace(one, whole=one.whole - 1) if report.hung_s else one for report in reports for one in report.owned]
    return {one.partition: one for one in sorted(claims, key=lambda one: one.epoch) if one.has_majority}


def _of_nodes(found: Survey, newest: NodeView) -> Iterator[Problem]:
    views = {view.node_id: view for view in found.views}
    if len(clusters := {view.cluster_id: view.node_id for view in found.views if view.cluster_id}) > 1:
        yield _problem("two clusters", "", f"{' and '.join(clusters.values())} belong to different clusters of the same name")
    for node in newest.voters:
        if node not in views and node in newest.live:
            yield _problem("no answer", node, f"{node} does not answer: {found.silent.get(newest.live[node], 'another node does')}")
        elif node not in views:
            yield _down(newest, node)
        elif cut_off := [view.node_id for view in found.views if view.node_id in newest.voters and node not in view.live]:
            yield _problem("cut off", node, f"{node} runs, but is out of reach for {', '.join(sorted(cut_off))}")
    equipped = {name: view.report.has_workflows for name, view in sorted(views.items()) if view.report}
    if any(equipped.values()):
        bare = [name for name, has_workflows in equipped.items() if has_workflows is False]
        yield from (_problem("no workflows", name, f"{name} has no workflows, and can't run its share of them") for name in bare)
    complaints = []
    for name, view in sorted(views.items()):
        if view.report is not None:
            yield from _of_itself(view, view.report)
            complaints += [(name, one) for one in _of_peers(name, view.report) if one.node in views]
    # A node that is cut off, or whose clock is wrong, complains about all the others. Name the one that most nodes complain about.
    votes = Counter((one.kind, one.node) for _, one in complaints)
    yield from {(one.kind, one.node): one for by, one in complaints if votes[one.kind, one.node] >= votes[one.kind, by]}.values()


def _notes(views: Sequence[NodeView], newest: NodeView) -> Iterator[str]:
    if newest.report is not None and 0 < len(newest.voters) < 3:
        yield f"with {count(len(newest.voters), 'voter')}, the cluster can't survive the loss of a node: that takes three"
    if len({view.version for view in views if view.report}) > 1:
        yield "versions differ: " + ", ".join(f"{view.node_id} runs {view.version}" for view in views if view.report)
    for view in views:
        if view.report is None:
            yield f"{view.node_id} runs an older version, which doesn't say whether the copies of its partitions keep up"
        else:
            yield from (f"{view.node_id} {refusal}" for refusal in view.report.refusals)
            if unknown := view.report.unknown_workflows:  # not a problem, or it would halt the upgrade that brings them
                yield f"{view.node_id} has executions of workflows that it does not know: {', '.join(unknown)}"


# One node


def readiness(found: Survey) -> Health:
    """Judge only the node that answered: it is healthy if it waits for nothing, and all of its replicas are whole."""
    if not found.views:
        return _nobody(found)
    view = found.views[0]
    report = view.report or Report()
    problems = list(_of_itself(view, report))
    if report.adrift:
        text = f"{view.node_id} does not keep up with {count(len(report.adrift), 'partition')}"
        problems.append(_problem("lagging", view.node_id, text))
    status: Literal["healthy", "degraded"] = "degraded" if problems else "healthy"
    return Health(status, problems, voters=view.voters, answered=[view.node_id], lagging=report.adrift)


def seen_by(view: NodeView, report: Report) -> Iterator[Problem]:
    """Yield the problems that one node can see without asking any other."""
    if report.no_majority:
        yield _problem("no majority", "", f"{view.node_id} reaches no majority for {count(len(report.no_majority), 'partition')}")
    yield from (_down(view, node) for node in view.voters if node not in view.live and node != view.node_id)
    yield from _of_itself(view, report)
    yield from _of_peers(view.node_id, report)
    yield from _lagging(report.owned)


def _of_itself(view: NodeView, report: Report) -> Iterator[Problem]:
    me = view.node_id
    if report.waits_for:
        yield _problem("waiting", me, f"{me} waits: {report.waits_for}")
    elif view.copies is not None and view.copies.lacking:
        yield _problem("waiting", me, f"{me} waits for its copies of {count(view.copies.lacking, 'partition')}")
    elif view.roles.get(me) in (Role.LEARNER, Role.NEW_DISK):
        yield _problem("waiting", me, f"{me} is not a voter")
    if report.hung_s:
        yield _problem("disk", me, f"{me} has waited {report.hung_s:.1f} s for an fsync")
    if report.no_udp:
        yield _problem("no udp", me, f"{me} hears other nodes over TCP, but none over UDP")


def _of_peers(me: NodeId, report: Report) -> Iterator[Problem]:
    for node, contact in report.contacts.items():
        if contact.unreadable:
            yield _problem("unreadable", node, f"{me} can't read what {node} sends: {contact.unreadable}")
        elif contact.silent_s:
            yield _problem("no tcp", node, f"{node} has not reached {me} over TCP for {contact.silent_s:.1f} s")
        elif abs(contact.clock_s) > CLOCK_S_MAX:
            side = "ahead of" if contact.clock_s > 0 else "behind"
            yield _problem("clock", node, f"the clock of {node} is {abs(contact.clock_s):,.1f} s {side} that of {me}")


def _down(view: NodeView, node: NodeId) -> Problem:
    return _problem("down", node, f"{node} {'was stopped' if node in view.stopped else 'is down'}, and is still a voter")


def _lagging(owned: Collection[Progress]) -> Iterator[Problem]:
    for node, lags in _lags(owned).items():
        yield _problem("lagging", node, f"{node} lags in {count(len(lags), 'partition')}, for up to {max(lags):.1f} s")


def _lags(owned: Collection[Progress]) -> dict[NodeId, list[float]]:
    lags: dict[NodeId, list[float]] = {}
    for one in owned:
        for node, lag_s in one.lagging.items():
            lags.setdefault(node, []).append(lag_s)
    return lags


def _problem(kind: str, node: str, text: str) -> Problem:
    return Problem(kind, node, text, ADVICE[kind].format(node=node))


def count(number: int, noun: str) -> str:
    """
    >>> count(1, "voter"), count(256, "partition")
    ('1 voter', '256 partitions')
    """
    return f"{number} {noun}{'s' * (number != 1)}"
