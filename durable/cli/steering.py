"""The commands that start and steer executions: ``durable submit``, ``send``, ``pause``, ``resume`` and ``purge``."""

from __future__ import annotations

import argparse
import asyncio
import shlex
from typing import TYPE_CHECKING, Any

from durable.cli import operating
from durable.cli.options import add_labels, duration_of, json_of, moment_of, patience_of
from durable.cli.output import (
    OK,
    UsageError,
    complain,
    put_json,
    put_lines,
)
from durable.cli.replay import import_target
from durable.cli.store_access import (
    steer,
)
from durable.client import outcomes
from durable.client.base import Client
from durable.client.outcomes import Outcome
from durable.errors import OutcomeUnknown
from durable.journal.codec import MISSING, SUMMARIES
from durable.workflows.registry import REGISTRY

if TYPE_CHECKING:
    pass


def add_commands(commands: Any, store: argparse.ArgumentParser, as_json: argparse.ArgumentParser) -> None:
    submitting = commands.add_parser("submit", parents=[store, as_json], help="start an execution")
    submitting.add_argument("workflow", metavar="WORKFLOW", help="the name of the workflow")
    submitting.add_argument("--input", type=json_of, default=MISSING, metavar="JSON", help="the input (default: the workflow's)")
    submitting.add_argument("--id", metavar="ID", help="the workflow id (default: a new one); it is safe to submit an id again")
    later = submitting.add_mutually_exclusive_group()
    later.add_argument("--delay", type=duration_of, metavar="DURATION", help="begin after this long: seconds, or 15m, 2h, 3d")
    later.add_argument("--at", type=moment_of, metavar="TIME", help="begin at this time, e.g. 2030-01-31T06:00+01:00")
    submitting.add_argument("--timeout", type=patience_of, metavar="DURATION", help="fail the execution if it takes longer")
    add_labels(submitting, "a label to find it by")
    submitting.add_argument("--again", action="store_true", help="if the execution with this id has finished, start a new run")
    submitting.add_argument("--send", nargs=2, metavar=("CHANNEL", "JSON"), help="send it this message, together with the start")
    submitting.add_argument("--key", help="with --again or --send: the same key is accepted once, however often it is submitted")
    submitting.add_argument("--wait", action="store_true", help="wait for the result, and print it")
    submitting.add_argument("--app", metavar="MODULE", help="the workflow's module; needed if no process runs the store")
    submitting.set_defaults(command=_submit)
    for name, ask, what in (
        ("pause", _pause, "stop running an execution's code, until it is resumed"),
        ("resume", _resume, "go on with an execution that was paused"),
        ("send", _send, "send an execution a message"),
    ):
        one = commands.add_parser(name, parents=[store], help=what)
        one.add_argument("id", metavar="ID", help="the workflow id")
        one.set_defaults(command=ask)
    one.add_argument("channel", metavar="CHANNEL", help="the channel that the workflow receives from")
    one.add_argument("value", metavar="JSON", type=json_of, nargs="?", help="the message (default: null)")
    one.add_argument("--key", help="with a key, the same message is accepted once, however often it is sent")
    purging = commands.add_parser("purge", parents=[store, as_json], help="delete finished executions, and print their ids")
    what = "only those that ended more than this long ago: seconds, or 15m, 2h, 30d; 0 for all"
    purging.add_argument("--older-than", type=duration_of, required=True, metavar="DURATION", help=what)
    purging.set_defaults(command=_purge, is_immediate=True)


def _submit(options: argparse.Namespace) -> int:
    async def ask(client: Client) -> tuple[str, Any]:
        known = REGISTRY.workflows.get(options.workflow)
        given = None if options.input is MISSING and known and not known.has_default else options.input
        keywords = {name: getattr(options, name) for name in ("delay", "at", "timeout", "labels", "again", "key")}
        handle = await client.submit(options.workflow, given, options.id, send=message, **keywords)
        handle._result_type = SUMMARIES
        if options.wait and options.id is None and message is None:
            complain(f"waiting for {handle.workflow_id}. If this is interrupted, run it again with --id {handle.workflow_id}")
        try:
            return handle.workflow_id, await handle.result() if options.wait else None
        except asyncio.CancelledError:  # Ctrl-C
            how = f"with --id={shlex.quote(handle.workflow_id)}"
            if options.again or message:
                how += ", and without --again or --send"
            complain(f"{handle.workflow_id} continues. To wait again, repeat the command {how}")
            raise

    if options.id is None and (options.again or options.key is not None):
        raise UsageError("--again and --key need --id")
    try:
        message = options.send and (options.send[0], json_of(options.send[1]))
    except argparse.ArgumentTypeError as error:
        raise UsageError(f"--send: {error}") from None
    if options.app:
        import_target(options.app)
    workflow_id, result = steer(options, ask)
    if options.json:
        put_json({"workflow_id": workflow_id, **({"result": result} if options.wait else {})})
    elif options.wait:
        put_json(result, indent=-1)
    else:
        put_lines([workflow_id])
    return OK


def _pause(options: argparse.Namespace) -> int:
    if steer(options, lambda client: outcomes.pause(client.handle(options.id))) is Outcome.NEEDLESS:
        complain(f"nothing to do: {options.id!r} has been paused already")
    return OK


def _resume(options: argparse.Namespace) -> int:
    if steer(options, lambda client: outcomes.resume(client.handle(options.id))) is Outcome.NEEDLESS:
        complain(f"nothing to do: {options.id!r} is not paused")
    return OK


def _send(options: argparse.Namespace) -> int:
    async def send(client: Client) -> Outcome:
        try:
            outcome = await outcomes.send(client.handle(options.id), options.channel, options.value, options.key)
        except OutcomeUnknown as error:
            raise OutcomeUnknown(f"{error} To repeat it, add --key={shlex.quote(error.request_id or '')}") from error
        if outcome is Outcome.NEEDLESS:
            complain("a message with this key was sent before. This one counts only if that one is still unread, and does not fit.")
        elif outcome is Outcome.UNTRACED:
            complain("recorded. `durable show` tells whether a step has set it aside.")
        elif outcome is Outcome.RECORDED and not client._is_unattended:
            complain(f"recorded, but no step has received it yet. If one should have, check the channel, {options.channel!r}.")
        return outcome

    steer(options, send)
    return OK


def _purge(options: argparse.Namespace) -> int:
    purged = steer(options, lambda client: client.purge(options.older_than))
    if options.json:
        put_json(list(purged))
    else:
        put_lines(purged)
    return operating.exit_code(purged.missing)
