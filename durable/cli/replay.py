"""``durable replay``: check that code still does what its exported journals recorded."""

from __future__ import annotations

import argparse
import importlib
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from durable.cli.inspection import (
    exported,
)
from durable.cli.output import (
    NOT_OK,
    OK,
    UsageError,
    complain,
    put_json,
    put_table,
)
from durable.cli.store_access import (
    is_remote,
)
from durable.errors import DurableError, ReplayError, WorkflowError
from durable.workflows.workflow_definition import Workflow

if TYPE_CHECKING:
    pass


def add_commands(commands: Any, seeds: argparse.ArgumentParser, as_json: argparse.ArgumentParser) -> None:
    replaying = commands.add_parser("replay", parents=[seeds, as_json], help="replay exported journals against this code")
    replaying.add_argument("target", metavar="MODULE[:WORKFLOW]", help="where the code is, e.g. app:process_order")
    replaying.add_argument("journals", metavar="FILE", nargs="+", help="files written by `durable export`, or ids in a cluster")
    replaying.set_defaults(command=_replay)


def _replay(options: argparse.Namespace) -> int:
    from durable.testing.replays import check_replay

    workflow = import_target(options.target)
    results: list[tuple[str, str, str]] = []
    for name in options.journals:
        try:
            is_id = options.seeds or (is_remote(options) and not Path(name).exists())
            text = exported(options, name) if is_id else _text_of(Path(name).read_bytes())
            checked = check_replay(workflow, text)
        except (DurableError, OSError) as error:
            results.append((name, "DRIFT" if isinstance(error, ReplayError) else "ERROR", str(error)))
        else:
            results.append((name, "ok", f"{checked.workflow_id}: {checked.operations} operations, {checked.status.value}"))
    failed = [result for result in results if result[1] != "ok"]
    if options.json:
        put_json([{"file": name, "result": result, "message": message} for name, result, message in results])
    else:
        rows = [(name, result, message.partition("\n")[0]) for name, result, message in results]
        put_table(f"{len(results)} journals, {len(failed)} not as recorded", ("file", "result", ""), rows)
        for name, _, message in failed:
            complain(f"{name}: {message}", lines=True)
    return NOT_OK if failed else OK


def _text_of(data: bytes) -> str:
    """Decode a file in any encoding of Unicode, with or without a byte order mark. ``>`` in Windows PowerShell writes UTF-16."""
    try:
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        raise WorkflowError(f"the file is not valid {error.encoding} at byte {error.start:,}. Save it as UTF-8") from None


def import_target(target: str) -> Workflow[Any, Any] | None:
    """``module:workflow``, or ``module`` for every workflow that it registers."""
    module_name, _, name = target.partition(":")
    sys.path.insert(0, str(Path.cwd()))
    try:
        module = importlib.import_module(module_name)
    except ImportError as error:
        raise UsageError(f"cannot import {module_name!r}: {error}") from error
    if not name:
        return None
    found = getattr(module, name, None)
    if not isinstance(found, Workflow):
        names = sorted(key for key, value in vars(module).items() if isinstance(value, Workflow))
        raise UsageError(f"{module_name!r} has no workflow {name!r}; it has: {', '.join(names) or 'none'}")
    return found
