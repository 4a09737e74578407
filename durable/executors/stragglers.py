"""`Stragglers`: the bodies that still work although their attempt is over.

A cancel or a timeout cannot stop a thread, and an async body may take its time to clean up. The execution goes on without them,
and may finish. But its places in limits, the next run under its id, and its schedule wait until they have ended. A parent inherits
the stragglers of an attached child on the same node. A saga waits for the stragglers of its own steps. So if a step is
a child on another node, that child reports its end only when its stragglers have ended, or after `NodeConfig.drain`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Set

from durable.journal import keys
from durable.workflows.machine import Pending

log = logging.getLogger("durable")


def warn_of_step(workflow_id: str, step: Pending, problem: str) -> None:
    log.warning(
        "%s %r (entry %d) of execution %r %s. Its saga continues without it, so this step may not be undone.",
        step.entry_type.value, step.name, step.sequence_number, workflow_id, problem,
    )  # fmt: skip


class Stragglers:
    """The stragglers of one node."""

    def __init__(self, on_end: Callable[[str], None]) -> None:
        self._bodies_by_id: dict[str, dict[int, dict[object, Pending]]] = {}
        """By workflow id and sequence number. Each body has its operation: its call, or the child from which it is inherited."""
        self._on_end = on_end
        """Called whenever a straggler of an id has ended."""
        self._holders_by_body: dict[object, dict[tuple[str, int], None]] = {}
        """The workflow ids and sequence numbers under which each body is listed: its own, and then those of its heirs."""
        self._callback_by_id: dict[str, Callable[[], None]] = {}
        """What to call when the last straggler of an id has ended."""

    def __contains__(self, workflow_id: str) -> bool:
        return workflow_id in self._bodies_by_id

    def has_any_in(self, partition: int) -> bool:
        return any(keys.partition_of(workflow_id) == partition for workflow_id in self._bodies_by_id)

    def operations_of(self, workflow_id: str, among: Set[int] | None = None) -> list[Pending]:
        """Return the operation of each straggler of an id, or only of those with a sequence number in ``among``."""
        bodies_by_number = self._bodies_by_id.get(workflow_id, {})
        numbers = bodies_by_number.keys() if among is None else bodies_by_number.keys() & among
        return [operation for number in sorted(numbers) for operation in bodies_by_number[number].values()]

    def add(self, workflow_id: str, body: object, operation: Pending) -> None:
        self._bodies_by_id.setdefault(workflow_id, {}).setdefault(operation.sequence_number, {})[body] = operation
        self._holders_by_body.setdefault(body, {})[workflow_id, operation.sequence_number] = None

    def inherit(self, parent_id: str, child_id: str, child: Pending) -> None:
        for bodies in list(self._bodies_by_id.get(child_id, {}).values()):  # a child that was refused may have its parent's id
            for body in bodies:
                self.add(parent_id, body, child)

    def discard(self, body: object) -> None:
        for workflow_id, number in self._holders_by_body.pop(body, ()):
            bodies_by_number = self._bodies_by_id[workflow_id]
            del bodies_by_number[number][body]
            if not bodies_by_number[number]:
                del bodies_by_number[number]
            self._on_end(workflow_id)
            if not bodies_by_number:
                del self._bodies_by_id[workflow_id]
                if (callback := self._callback_by_id.pop(workflow_id, None)) is not None:
                    callback()

    def after(self, workflow_id: str, callback: Callable[[], None]) -> None:
        """Call ``callback`` when an id that has stragglers has none left. It replaces an earlier callback."""
        self._callback_by_id[workflow_id] = callback
