"""``durable ui``: serve the web UI on this machine, for a folder, a cluster or a database.

It listens on loopback only, and checks ``Host``, so that a foreign name which resolves to 127.0.0.1 gets no answer.
"""

from __future__ import annotations

import os
import secrets
import socket
from contextlib import aclosing
from pathlib import Path

from durable.cli.encryption import given_keyring
from durable.cli.output import usage
from durable.cli.serving import say
from durable.client.base import Client
from durable.ui.access_control import Guard
from durable.ui.data_source import Folder, Runtime, Source
from durable.ui.routes import Routes

try:
    import uvicorn
    from starlette.middleware.trustedhost import TrustedHostMiddleware
except ImportError as missing:
    raise ImportError("`durable ui` needs the package uvicorn: run pip install '.[ui]' in the clone of durable") from missing

TOKEN = "DURABLE_UI_TOKEN"
METRICS_TOKEN = "DURABLE_METRICS_TOKEN"


async def serve_folder(folder: Path, port: int) -> None:
    async with aclosing(Folder(folder, given_keyring())) as source:
        await source.ask(lambda client: client.totals())  # a wrong path or key is reported now, and not in the browser
        await _serve(source, folder.name, port)


async def serve_client(client: Client, name: str, port: int) -> None:
    await _serve(Runtime(client), name, port)


async def _serve(source: Source, name: str, port: int) -> None:
    token = os.environ.get(TOKEN) or secrets.token_urlsafe(24)
    with usage():
        page = Guard(Routes(source, name).app, None, token, os.environ.get(METRICS_TOKEN) or None)
    app = TrustedHostMiddleware(page, ["127.0.0.1", "localhost"])
    config = uvicorn.Config(app, log_level="warning", lifespan="off", ws="none", timeout_graceful_shutdown=2)
    with socket.create_server(("127.0.0.1", port)) as listener:
        shown = f"${TOKEN}" if os.environ.get(TOKEN) else token  # a long-lived secret does not belong in a log
        say(f"{name}: http://127.0.0.1:{listener.getsockname()[1]}/?token={shown}")
        await uvicorn.Server(config).serve([listener])
