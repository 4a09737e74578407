"""`Stragglers`: the bodies that still work although their attempt is over.

A cancel or a timeout cannot stop a thread, and an async body may take its time to clean up. The execution goes on without them,
and may finish. But its places in limits, the next run under its id, and its schedule wait until they have ended. A parent inherits
the stragglers of an attached child on the same node.
"""

from __future__ import annotations

from collections.abc import Callable


class Stragglers:
    """The stragglers of one node."""

    def __init__(self) -> None:
        self._bodies: dict[str, set[object]] = {}
        """By workflow id."""
        self._heirs: dict[object, set[str]] = {}
        """The ids that have inherited each body."""
        self._then: dict[str, Callable[[], None]] = {}
        """What to call when the last straggler of an id has ended."""

    def __contains__(self, workflow_id: str) -> bool:
        return workflow_id in self._bodies

    def add(self, workflow_id: str, body: object) -> None:
        self._bodies.setdefault(workflow_id, set()).add(body)

    def inherit(self, parent_id: str, child_id: str) -> None:
        for body in self._bodies.get(child_id, ()):
            self.add(parent_id, body)
            self._heirs.setdefault(body, set()).add(parent_id)

    def discard(self, workflow_id: str, body: object) -> None:
        for each in (workflow_id, *sorted(self._heirs.pop(body, ()))):
            self._remove(each, body)

    def _remove(self, workflow_id: str, body: object) -> None:
        if (bodies := self._bodies.get(workflow_id)) is not None:
            bodies.discard(body)
            if not bodies:
                del self._bodies[workflow_id]
                if (then := self._then.pop(workflow_id, None)) is not None:
                    then()

    def after(self, workflow_id: str, then: Callable[[], None]) -> None:
        """Call ``then`` when an id that has stragglers has none left. It replaces an earlier callback."""
        self._then[workflow_id] = then
