"""Which versions and patches the unfinished executions still need: the answer of ``runtime.versions``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from durable.errors import DurableError
from durable.journal.entries import CANCEL_FOLLOWS, REFUSED, Start
from durable.notebook_hooks import DisplayedList


class PatchInUse(msgspec.Struct, frozen=True):
    """The unfinished executions of one version, divided by whether their journals hold the marker of a patch."""

    marked: int
    """These need the call of `Context.patched`, or of `Context.deprecate_patch`."""
    unmarked: int
    """These have taken the old path, or have not reached the patch yet."""
    unmarked_since: int | None
    """When the oldest of those runs began, in milliseconds since 1970. If the patch was deployed earlier, none is on the old
    path."""


class VersionInUse(msgspec.Struct, frozen=True):
    """A version of a workflow that unfinished executions have recorded. That includes paused and diverged ones.

    A schedule counts as one execution of the version that its next run would take.
    """

    workflow: str
    version: int
    executions: int
    oldest: str
    """The id of the execution whose current run began first."""
    since: int
    """When that run began, in milliseconds since 1970."""
    patches: dict[str, PatchInUse] = {}
    """The patches whose marker at least one of these executions holds, by id."""


class Versions(DisplayedList, list[VersionInUse]):
    """The result of ``runtime.versions``, by workflow and version."""


def use_of(workflow_id: str, start: Start, patches: Iterable[str]) -> VersionInUse:
    """Describe what one execution needs."""
    marked = {patch: PatchInUse(1, 0, None) for patch in patches if not patch.startswith((REFUSED, CANCEL_FOLLOWS))}
    return VersionInUse(start.workflow, start.version, 1, workflow_id, start.timestamp, marked)


def summed(uses: Iterable[VersionInUse], missing: Mapping[int, DurableError] = {}) -> Versions:
    """Add up the entries of each version. Raises the error of a ``missing`` partition: a partial answer would retire live code."""
    for error in missing.values():
        raise error
    found: dict[tuple[str, int], VersionInUse] = {}
    for one in uses:
        key = one.workflow, one.version
        found[key] = _plus(found[key], one) if key in found else one
    return Versions(found[key] for key in sorted(found))


def _plus(*both: VersionInUse) -> VersionInUse:
    first = min(both, key=lambda one: (one.since, one.oldest))
    patches = {}
    for name in sorted({name for one in both for name in one.patches}):
        parts = [one.patches.get(name) or PatchInUse(0, one.executions, one.since) for one in both]
        since = min((part.unmarked_since for part in parts if part.unmarked_since is not None), default=None)
        patches[name] = PatchInUse(sum(part.marked for part in parts), sum(part.unmarked for part in parts), since)
    return msgspec.structs.replace(first, executions=sum(one.executions for one in both), patches=patches)
