"""A `LocalCluster` in a notebook, where cells run again and code changes while the nodes are running.

A cluster belongs to the cell that started it, and ends when a later run of that cell starts a cluster. A node gets the notebook's
definitions as they are when the node starts, and a submit gives a notice while a node has older ones.

**Limits.** A front end that sends no cell ids, such as a terminal or nbclient, closes nothing. A change of code counts only if
`durable.notices.code_digests` can see it.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import NamedTuple

from durable import ipython_errors
from durable.cluster.local.app_loader import App, Definition, items_of, pack_app
from durable.cluster.membership.member import NodeId
from durable.notices.cell import notebook_of
from durable.notices.class_shapes import NOTEBOOK
from durable.notices.code_digests import Digests, changed_names, digests_of, is_from_notebook
from durable.workflows.function_definition import Function
from durable.workflows.workflow_definition import Workflow


class CellRun(NamedTuple):
    """One run of a cell. Every run of the cell has the same ``cell_id``, and a ``request_id`` of its own."""

    cell_id: str
    request_id: str

    def replaces(self, other: CellRun) -> bool:
        return self.cell_id == other.cell_id and self.request_id != other.request_id


def current_cell_run() -> CellRun | None:
    """Return the run that has led to this call. There is none outside a notebook, or after a click on a widget."""
    request = getattr(ipython_errors.installed_shell, "parent_header", {})
    cell_id = request.get("metadata", {}).get("cellId")
    return CellRun(cell_id, request["header"]["msg_id"]) if cell_id else None


class NotebookApp:
    """A cluster's app, as its nodes get it. Raises as `pack_app` does."""

    def __init__(self, app: App | None) -> None:
        self._items = items_of(app)
        self.packed = pack_app(self._items)
        self.digests = _digests_of(self._items)
        """The digests of the code in ``packed``."""

    def take_edits(self) -> None:
        """Pack the app again if the notebook has changed its code."""
        items = _as_last_defined(self._items)
        digests = _digests_of(items)
        if changed_names(self.digests, digests):
            self.packed = pack_app(items)
            self.digests = digests

    def tell_of_older_code(self, digests_by_node: Mapping[NodeId, Digests]) -> None:
        """Print a notice, once in a cell, if the code has changed since one of these nodes started."""
        current_digests = _digests_of(_as_last_defined(self._items))
        changes_by_node = {node: changed_names(digests, current_digests) for node, digests in digests_by_node.items()}
        if older_nodes := [node for node, changes in changes_by_node.items() if changes]:
            changes = sorted({name for node in older_nodes for name in changes_by_node[node]})
            notebook_of(ipython_errors.installed_shell).tell(
                f"Older code still runs on {', '.join(older_nodes)} (changed since: {', '.join(changes)}). "
                "A node gets its code when it starts, so run the cell that starts the cluster again."
            )


def _as_last_defined(items: list[str | Definition]) -> list[str | Definition]:
    """Replace each definition by the one that has its name in the notebook now. An earlier version stays, for its executions."""
    current_items = list(items)
    for definition in _defined_in_cells(items):
        namesake = vars(sys.modules[NOTEBOOK]).get(definition.__name__)
        if isinstance(namesake, Workflow | Function) and namesake.name == definition.name:
            if getattr(namesake, "version", None) == getattr(definition, "version", None):
                current_items.remove(definition)
            current_items.append(namesake)
    return current_items


def _digests_of(items: list[str | Definition]) -> Digests:
    """Return the digests of the notebook's definitions among these, and of all that they use from the notebook."""
    digests: Digests = {}
    for definition in _defined_in_cells(items):
        digests |= digests_of(definition, follows_functions=True)
    return digests


def _defined_in_cells(items: list[str | Definition]) -> list[Definition]:
    if ipython_errors.installed_shell is None:
        return []
    return [item for item in items if not isinstance(item, str) and is_from_notebook(item)]
