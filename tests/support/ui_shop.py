"""A shop with everything that an operator meets, and a server for its web page."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import uvicorn

import durable
from durable import Context

TOKEN = "a-token-for-the-tests"
HOSTILE = "</title></pre>\"'><img src=x onerror=alert(1)><script>alert(2)</script>&amp;/../?a=%2F#\n\u202e" + "W" * 200
repaired: set[str] = set()
"""The cards that the bank accepts."""


@durable.function(retry=durable.RetryPolicy(max_attempts=2, initial_delay=0.001))
async def shown_charge(card: str) -> str:
    if card not in repaired:
        raise ConnectionError(card)
    return card


@durable.workflow
async def shown_order(ctx: Context, card: str) -> str:
    ctx.state[card] = card
    return await ctx.call(shown_charge, card)


@durable.workflow
async def shown_approval(ctx: Context, channel: str) -> Any:
    return [await ctx.receive(channel, timeout=86_400), await ctx.receive("second")]


@durable.workflow
async def shown_parent(ctx: Context, channel: str) -> Any:
    return await ctx.start(shown_approval, channel, workflow_id=f"child of {ctx.workflow_id}")


@durable.workflow
async def shown_steps(ctx: Context, count: int) -> None:
    for number in range(count):
        ctx.state["number"] = number


def fail(orders: durable.Opening, workflow_id: str) -> durable.BlockingHandle[str]:
    """Make an order fail. Its card is its id, and a retry succeeds."""
    repaired.discard(workflow_id)
    handle = orders.submit(shown_order, workflow_id, workflow_id)
    with suppress(durable.WorkflowFailed):
        handle.result(60)
    repaired.add(workflow_id)
    return handle


def waiting(orders: durable.Opening, workflow_id: str, channel: str = "approval") -> durable.BlockingHandle[Any]:
    handle = orders.submit(shown_approval, channel, workflow_id)
    eventually(handle.journal)
    return handle


def eventually(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline, "it did not come true"
        time.sleep(0.02)


@contextmanager
def served(app: Any, root_path: str = "") -> Iterator[str]:
    """Serve an ASGI application on a free port of loopback, and yield its address. ``root_path`` is what a proxy strips."""
    config = uvicorn.Config(app, root_path=root_path, log_config=None, loop="asyncio", ws="none", timeout_graceful_shutdown=5)
    server = uvicorn.Server(config)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        try:
            eventually(lambda: server.started)
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()
