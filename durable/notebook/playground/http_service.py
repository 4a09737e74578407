"""A service: a small HTTP server in a process of its own, which stands in for a bank or a courier."""

from __future__ import annotations

import asyncio
import http.server
import json
import os
import socketserver
import urllib.request
from collections.abc import Callable
from typing import Any

from durable.notebook.playground.child_process import PATIENCE_S, ChildProcess, answering, connect_to_parent

LOOPBACK = "127.0.0.1"


async def start_service(name: str, respond: Callable[[str, Any], tuple[int, Any] | None]) -> Service:
    """Start an HTTP server for your functions to call. It listens on the loopback address, and ends with the notebook.

    It answers each POST request with ``respond(path, body)``, which returns an HTTP status and a reply; bodies and replies are
    JSON values. If that returns None, the connection closes without an answer, as when the network fails after a request. The
    process gets a copy of the variables that `respond` uses. The loopback address is added to `no_proxy`. In a notebook::

        from durable.notebook import start_service

        bank = await start_service("bank", lambda path, body: (200, {"paid": body}))
        print(await bank.ask("pay", 42))

    Args:
        name: what the notebook calls the service.
        respond: answers each request, as above.
    """
    service = Service(name)
    service.url = f"http://{LOOPBACK}:{await service._start(__name__, respond)}"
    if LOOPBACK not in (direct := urllib.request.getproxies().get("no", "")).split(","):
        os.environ["no_proxy"] = ",".join(filter(None, [direct, LOOPBACK]))
    return service


class Service(ChildProcess):
    """An HTTP server in a process that you can kill; `start_service` makes one. It listens at `url`."""

    url: str
    """The address at which the service answers HTTP requests."""

    async def ask(self, path: str, body: Any = None) -> Any:
        """Send the service a POST request from the notebook, and return the reply.

        Args:
            path: the ``path`` that the service's ``respond`` gets.
            body: a JSON value.
        """
        request = urllib.request.Request(f"{self.url}/{path}", json.dumps(body).encode())
        with await asyncio.to_thread(urllib.request.urlopen, request, timeout=PATIENCE_S) as reply:
            return json.load(reply)


def main() -> None:
    """Run in a service's process."""
    requests, reply = connect_to_parent()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length") or 0)) or b"null")
            answered = respond(self.path.strip("/"), body)
            if answered is None:
                self.close_connection = True
                return
            data = json.dumps(answered[1]).encode()
            self.send_response(answered[0])
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, *_: Any) -> None:
            pass

    server = socketserver.ThreadingTCPServer((LOOPBACK, 0), Handler)  # an HTTPServer looks up its own name, which is slow on a Mac
    with answering(reply) as answer:
        (respond,) = next(requests)
        answer.value = server.server_address[1]
    server.serve_forever()
