"""The code that a node runs: modules by name, or definitions that travel from a notebook to its own children.

**How it works.** Importing a module registers its workflows, and `import_app` does that for the names given to
``durable node --app``. A child cannot import a notebook's definitions, so `pack_app` pickles them by value (cloudpickle),
with their declared types, and `unpack_app` registers them in the child.

**Limits.** Pickled code goes only to this process's own children, through a pipe. Code never travels between the nodes of a
cluster: a node that lacks it leaves the execution to others until it has the code.
"""

from __future__ import annotations

import base64
import pickle
from collections.abc import Sequence
from importlib import import_module
from typing import Any, TypeAlias

from durable.workflows.function_definition import Function
from durable.workflows.workflow_definition import Workflow

Definition: TypeAlias = Workflow[Any, Any] | Function[..., Any]
App: TypeAlias = str | Sequence[str | Definition]
"""One or more module names, or definitions."""


def import_app(module_names: str) -> None:
    """Import a comma-separated list of modules. Raises `ValueError` with the reason."""
    for module_name in (part.strip() for part in module_names.split(",")):
        try:
            import_module(module_name)
        except Exception as error:
            hint = ". Name a module as Python imports it, orders for orders.py" if isinstance(error, ImportError) else ""
            raise ValueError(f"the app {module_name!r} cannot be imported: {type(error).__name__}: {error}{hint}") from error


def items_of(app: App | None) -> list[str | Definition]:
    return [app] if isinstance(app, str) else list(app or ())


def pack_app(app: App | None) -> dict[str, str]:
    """Pack an app as JSON values for a child. Raises `TypeError` for an item that is not a definition or a module's name."""
    items = items_of(app)
    module_names = [item for item in items if isinstance(item, str)]
    definitions = [item for item in items if not isinstance(item, str)]
    for item in definitions:
        if not isinstance(item, Workflow | Function):
            raise TypeError(f"{item!r} is not a workflow or a function: decorate it, or name the module that defines it")
    packed_app = {"modules": ",".join(module_names)} if module_names else {}
    if definitions:
        import cloudpickle

        packed_app["pickled"] = base64.b85encode(cloudpickle.dumps(definitions)).decode()
    return packed_app


def unpack_app(packed_app: dict[str, str]) -> None:
    """Register what `pack_app` packed. Raises `ValueError`."""
    if module_names := packed_app.get("modules"):
        import_app(module_names)
    if pickled_definitions := packed_app.get("pickled"):
        pickle.loads(base64.b85decode(pickled_definitions))  # from the parent's pipe only
