"""What a `LocalCluster` does about a notebook, whose cells run again and whose code changes under running nodes.

A cluster belongs to the cell that started it, and ends when a later run of that cell starts a cluster. A node gets the notebook's
definitions as they are when the node starts, and a submit gives a notice while a node has older ones.

**Limits.** A front end that sends no cell ids, such as a terminal or nbclient, closes nothing. A change of code counts only if
`durable.notices.code_digests` can see it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from durable import ipython_errors
from durable.cluster.local.app_loader import Definition
from durable.cluster.membership.member import NodeId
from durable.notices.cell import notebook_of
from durable.notices.code_digests import Digests, changed_names, digests_of, is_from_notebook
from durable.workflows.function_definition import Function
from durable.workflows.registry import REGISTRY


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


def as_last_defined(app: list[str | Definition]) -> list[str | Definition]:
    """Replace each definition whose cell has run again since."""
    return [_last_definition(item) if not isinstance(item, str) and _is_in_a_cell(item) else item for item in app]


def digests_of_app(app: list[str | Definition]) -> Digests:
    """Return the digests of the app's definitions as they are now, and of all that they use from the notebook."""
    digests: Digests = {}
    for item in as_last_defined(app):
        if not isinstance(item, str) and _is_in_a_cell(item):
            digests |= digests_of(item, follows_functions=True)
    return digests


def tell_of_older_code(app: list[str | Definition], digests_by_node: Mapping[NodeId, Digests]) -> None:
    """Print a notice, once in a cell, if the app has changed since one of these nodes started."""
    current_digests = digests_of_app(app)
    changes_by_node = {node: changed_names(digests, current_digests) for node, digests in digests_by_node.items()}
    if older_nodes := [node for node, changes in changes_by_node.items() if changes]:
        changes = sorted({name for node in older_nodes for name in changes_by_node[node]})
        notebook_of(ipython_errors.installed_shell).tell(
            f"Older code still runs on {', '.join(older_nodes)} (changed since: {', '.join(changes)}). A node gets its code when "
            "it starts: run the cell that starts the cluster again, or call `await cluster.restart(node)` for each."
        )


def _is_in_a_cell(definition: Definition) -> bool:
    return ipython_errors.installed_shell is not None and is_from_notebook(definition)


def _last_definition(definition: Definition) -> Definition:
    if isinstance(definition, Function):
        return REGISTRY.function(definition.name, definition.module)
    return REGISTRY.workflow(definition.name, definition.module, definition.version)
