"""The processes that run a store's workflows and serve its labels: the answer of ``runtime.workers``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from durable.client.versions import VersionInUse
from durable.notebook_hooks import DisplayedList


class WorkerInfo(msgspec.Struct, frozen=True):
    """A folder's host, a worker of a database, a node of a cluster, or a process that only serves functions."""

    name: str
    """Its `NodeConfig.node_id`, or else its machine and process id."""
    partitions: int = 0
    """How many of the 256 partitions it runs."""
    workflows: dict[str, list[int]] = {}
    """The versions that it has of each workflow. The lists are empty unless it `has_answered`."""
    serves: list[str] = []
    """The labels whose functions it runs."""
    lacks: list[str] = []
    """The workflows whose code it lacks, although some of its executions need it now."""
    has_answered: bool = True
    """False for a worker that is only known from its database: it is of an earlier release, or too busy."""
    stalled: str = ""
    """Why a worker of a database cannot do its work, as after a change of its password. Empty if it can, however busy it is."""


class LabelQueue(msgspec.Struct, frozen=True):
    """A label that a function has, or that a process serves."""

    name: str
    servers: list[str] = []
    """The names of the workers that serve it."""
    waiting: int = 0
    """How many calls wait for one of them."""
    oldest: str | None = None
    """The id of the execution that has waited longest, or None if none waits."""
    since: int | None = None
    """When that wait began, in milliseconds since 1970."""
    unserved: list[str] = []
    """The functions whose calls wait, because no server has them."""


class WorkerReport(msgspec.Struct, frozen=True):
    """The answer of the workers, in the form that crosses the network."""

    workers: list[WorkerInfo] = []
    labels: list[LabelQueue] = []
    missing: dict[int, Any] = {}
    """Set only by the caller's own desk, so its errors never travel."""

    @property
    def is_complete(self) -> bool:
        return not self.missing and all(each.has_answered for each in self.workers)


class Workers(DisplayedList, list[WorkerInfo]):
    """The result of ``runtime.workers``, by name."""

    def __init__(self, report: WorkerReport, in_use: Iterable[VersionInUse]) -> None:
        super().__init__(report.workers)
        self.labels = report.labels
        """A `LabelQueue` for each label, by name."""
        self.missing = report.missing
        """An error for each partition that did not answer. Its owner may not be in the list."""
        self.warnings = [*_stalled_workers(report), *_unserved_labels(report), *_missing_code(report, in_use)]
        """A sentence for each stalled worker, each label that nobody serves, and each needed version that nobody has."""


def _stalled_workers(report: WorkerReport) -> Iterable[str]:
    return (f"{each.name} is stalled: {each.stalled}" for each in report.workers if each.stalled)


def _unserved_labels(report: WorkerReport) -> Iterable[str]:
    for label in report.labels if report.workers else ():
        advice = f"Start one with --serves {label.name}."
        if label.unserved and label.servers:
            names = ", ".join(map(repr, label.unserved))
            yield f"no worker that serves {label.name!r} has the function {names}, so its calls wait."
        elif label.unserved or (report.is_complete and not label.servers):
            waits = (
                f", and {label.waiting:,} {'call waits' if label.waiting == 1 else 'calls wait'} for it" if label.waiting else ""
            )
            yield f"no worker serves {label.name!r}{waits}. {advice}"


def _missing_code(report: WorkerReport, in_use: Iterable[VersionInUse]) -> Iterable[str]:
    if not report.missing and not any(each.partitions for each in report.workers):
        yield "no worker runs the workflows of this store."
        return
    for each in report.workers:
        for name in each.lacks:
            yield f"{each.name} lacks the code for some of its executions of {name!r}, so they wait."
    for use in in_use:
        if not any(use.version in each.workflows.get(use.workflow, ()) for each in report.workers):
            needs = "execution has" if use.executions == 1 else "executions have"
            yield f"no worker has version {use.version} of {use.workflow!r}, which {use.executions:,} unfinished {needs} recorded."


def combined(reports: Iterable[WorkerReport], missing: Mapping[int, Any] = {}) -> WorkerReport:
    """Add up reports about different partitions. A server that owns none is known only by its labels, and becomes a worker here."""
    workers = dict[str, WorkerInfo]()
    labels = dict[str, LabelQueue]()
    for report in reports:
        for each in report.workers:
            if (before := workers.setdefault(each.name, each)) is not each:  # a board knows less of a worker than it does itself
                fuller = max(before, each, key=lambda one: (one.partitions, not one.has_answered))
                workers[each.name] = replace(
                    fuller, partitions=before.partitions + each.partitions, stalled=before.stalled or each.stalled
                )
        for label in report.labels:
            labels[label.name] = _plus(labels.get(label.name, LabelQueue(label.name)), label)
    for label in labels.values():
        for name in label.servers:
            known = workers.get(name, WorkerInfo(name))
            workers[name] = replace(known, serves=sorted({*known.serves, label.name}))
    return WorkerReport([workers[name] for name in sorted(workers)], [labels[name] for name in sorted(labels)], dict(missing))


def _plus(one: LabelQueue, other: LabelQueue) -> LabelQueue:
    first = min(one, other, key=lambda each: (each.since is None, each.since or 0))
    servers = sorted({*one.servers, *other.servers})
    unserved = sorted({*one.unserved, *other.unserved})
    return replace(first, servers=servers, waiting=one.waiting + other.waiting, unserved=unserved)
