"""``durable recover``: build one store from what is left after a cluster has lost a majority of its disks."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

from durable._wording import counted
from durable.cli import encryption
from durable.cli.output import (
    INCOMPLETE,
    OK,
    UsageError,
    complain,
    put_json,
    put_lines,
)
from durable.client.listing import ranges

if TYPE_CHECKING:
    pass


def add_commands(commands: Any, as_json: argparse.ArgumentParser) -> None:
    text = (
        "Takes the most advanced replica of each partition, and applies its log. The old folders are only read. Their nodes must "
        "have stopped, and must not be started again. Open the new store with durable.open or `durable node --bootstrap`."
    )
    recovering = commands.add_parser(
        "recover", parents=[as_json], help="make one store of what is left after a cluster lost a majority", description=text
    )
    recovering.add_argument("folders", metavar="FOLDER", nargs="+", help="the stores that are left")
    recovering.add_argument("--to", metavar="PATH", required=True, help="folder of the new store; it must not exist yet")
    recovering.set_defaults(command=_recover)


def _recover(options: argparse.Namespace) -> int:
    from durable.cluster.recovery import recover

    try:
        done = recover(options.folders, options.to, encryption.given_keyring())
    except ValueError as error:
        raise UsageError(str(error)) from error
    if options.json:
        put_json({"executions": done.executions, "unsure": done.unsure, "missing": done.missing})
    else:
        warning = "Never start a node on one of the folders that you merged"
        put_lines([f"{counted(done.executions, 'execution')} in {done.folder}. {warning}"])
    if done.missing:
        complain(f"incomplete: {len(done.missing)} partitions have no copy left: {ranges(done.missing)}")
    if done.unsure:
        complain(
            f"perhaps incomplete: {len(done.unsure)} partitions ({ranges(done.unsure)}) lost most of their newest copies, "
            "and with them any records that only those copies had"
        )
    return INCOMPLETE if done.missing or done.unsure else OK
