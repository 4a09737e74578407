"""The commands that launch a long-running process (``durable serve``, ``ui`` and ``node``), and ``who``, which finds one.

Each imports what it runs only when it is called, so that the other commands start quickly and need no optional package.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from durable.cli import cluster_admin, postgres
from durable.cli.options import port_of
from durable.cli.output import (
    NOT_OK,
    OK,
    UsageError,
    complain,
    put_lines,
    usage,
)
from durable.cli.store_access import (
    ask_remote,
    given_folder,
    given_seeds,
    is_remote,
)
from durable.errors import NotSecured
from durable.os_compat import run
from durable.storage.urls import is_database, without_password

if TYPE_CHECKING:
    pass


def add_ui(commands: Any, store: argparse.ArgumentParser) -> None:
    text = (
        "Listens on 127.0.0.1, and prints an address with a new token; DURABLE_UI_TOKEN sets a lasting one. "
        "DURABLE_METRICS_TOKEN sets a token that can only read /metrics. Runs no workflows."
    )
    page = commands.add_parser("ui", parents=[store], help="serve a web UI that shows and steers executions", description=text)
    page.add_argument("where", metavar="STORE", nargs="?", help="the same as --store")
    page.add_argument("--port", type=port_of, default=0, help="the port to listen on (default: a free one)")
    page.set_defaults(command=_ui)


def add_serving(commands: Any) -> None:
    text = "Takes over from the program that runs them now. Other processes use the store with durable.open or durable.connect."
    serving = commands.add_parser("serve", help="run the workflows of a store until SIGTERM", description=text)
    where = serving.add_mutually_exclusive_group()
    where.add_argument("where", metavar="STORE", nargs="?", help="its folder (default: durable-data)")
    where.add_argument("--store", metavar="STORE", default="durable-data", help="the same, as the other commands take it")
    serving.add_argument("--app", metavar="MODULE,...", required=True, help="modules with its workflows, e.g. package.module")
    serving.add_argument("--max-crashes", type=int, metavar="N", help=postgres.MAX_CRASHES)
    serving.add_argument("--config", metavar="MODULE:NAME", help=postgres.CONFIG)
    postgres.add_serves(serving)
    serving.set_defaults(command=_serve)
    asking = commands.add_parser("who", help="say which process runs the workflows of a store")
    asking.add_argument("--store", metavar="PATH", help="folder of the store (default: durable-data)")
    asking.set_defaults(command=_who)


def add_cluster(commands: Any, as_json: argparse.ArgumentParser) -> None:
    cluster = argparse.ArgumentParser(add_help=False)
    cluster.add_argument("--cluster", metavar="NAME", help="name of the cluster (CLUSTER_NAME; default: durable)")
    text = "Run a node of a cluster. Options that you leave out come from CLUSTER_NODE_ID, ...; the key is CLUSTER_SECRET_KEY."
    node = commands.add_parser("node", parents=[cluster], help="run a node of a cluster until SIGTERM", description=text)
    node.add_argument("--id", help="name of this node, unique in the cluster")
    node.add_argument("--bind", metavar="HOST:PORT", help="address to listen on (default: 127.0.0.1:7800)")
    node.add_argument("--advertise", metavar="HOST:PORT", help="address at which others reach this node (default: that of --bind)")
    node.add_argument("--seeds", metavar="HOST:PORT,...", help="nodes to ask when it starts")
    what = "timing of the membership; lan is faster (default: default)"
    node.add_argument("--preset", choices=("default", "lan"), default="default", help=what)
    node.add_argument("--data", metavar="PATH", help="folder of its store, or leveldb:PATH; without it, the node runs no workflows")
    node.add_argument("--app", metavar="MODULE,...", help="modules whose workflows the node runs, e.g. package.module")
    node.add_argument("--config", metavar="MODULE:NAME", help=postgres.CONFIG)
    postgres.add_serves(node)
    node.add_argument("--witness", action="store_true", help="keep journals and vote, but run nothing; needs --data")
    node.add_argument(
        "--bootstrap", action="store_true", help="found a cluster of this node alone; on an empty folder, name no seeds"
    )
    node.add_argument("--insecure", action="store_true", help="run without a key, even with --data or beyond this machine")
    node.set_defaults(command=_node)
    cluster_admin.add_commands(commands, cluster, as_json)


def _serve(options: argparse.Namespace) -> int:
    if options.where is not None:
        options.store = options.where
    if os.environ.get("CLUSTER_SEED_NODES"):
        complain("CLUSTER_SEED_NODES is ignored: `durable serve` joins no cluster. To run a cluster's node, use `durable node`")
    return run_server(options)


def run_server(options: argparse.Namespace) -> int:
    from durable.cli.serving import given_config, serve
    from durable.cluster.local.app_loader import import_app

    sys.path.insert(0, str(Path.cwd()))
    try:
        import_app(options.app)
        config = given_config(options.config, options.max_crashes, options.serves)
        run(serve(options.store, config), for_database=is_database(options.store))
    except (ValueError, ImportError) as error:
        raise UsageError(str(error)) from error
    return OK


def _ui(options: argparse.Namespace) -> int:
    with usage():
        from durable.cli import ui

    options.store = options.where or options.store
    with contextlib.suppress(KeyboardInterrupt):
        if is_remote(options):
            name = ", ".join(map(str, given_seeds(options))) or without_password(options.store).partition("?")[0]
            ask_remote(options, lambda client: ui.serve_client(client, name, options.port))
        else:
            asyncio.run(ui.serve_folder(given_folder(options.store).resolve(), options.port))
    return OK


def _who(options: argparse.Namespace) -> int:
    from durable.storage.folder_lock import is_held, locked
    from durable.storage.host_file import holders_host_file

    if is_database(options.store):
        return OK if postgres.who(options.store) else NOT_OK
    folder = given_folder(options.store)
    if not folder.exists() or not is_held(folder):
        complain(f"nobody runs the workflows of {folder}")
        return NOT_OK
    put_lines([str(holders_host_file(folder) or locked(folder))])
    return OK


def _node(options: argparse.Namespace) -> int:
    from durable.cli.cluster import config_of, run_node
    from durable.cli.serving import given_config
    from durable.cluster.local.app_loader import import_app
    from durable.storage import engine_and_path

    sys.path.insert(0, str(Path.cwd()))
    try:
        config = config_of(options)
        if options.data is not None:
            engine_and_path(options.data)
        if options.app:
            import_app(options.app)
        node_config = given_config(options.config, serves=options.serves)
    except ValueError as error:
        raise UsageError(str(error)) from error
    if (options.config or options.serves or options.app or options.witness or options.bootstrap) and not options.data:
        raise UsageError("--serves, --config, --app, --witness and --bootstrap need a store: name its folder with --data")
    if options.data and not (config.secrets or config.insecure):
        raise NotSecured(
            f"{config.node_id} has no key, so anybody who reaches {config.bind_address}, such as another user of this machine, "
            "could read its journals and submit work. It did not start. Set CLUSTER_SECRET_KEY to the same random value for every "
            'node and client, made by python -c "import secrets; print(secrets.token_hex(32))"; or pass --insecure'
        )
    asyncio.run(run_node(config, options.data, bootstrap=options.bootstrap, node_config=node_config))
    return OK
