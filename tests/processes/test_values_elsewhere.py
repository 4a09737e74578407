"""Arrays, registered types and unset fields reach other processes, and the tools show summaries of them."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

import durable
import durable.ui

pytestmark = pytest.mark.slow
pytest.importorskip("numpy")

SCRIPT = """
import sys
import numpy as np, pydantic, durable

class Money:
    def __init__(self, cents):
        self.cents = cents

durable.register_type(Money, "shop.money", write=lambda money: money.cents, read=Money)

class Change(pydantic.BaseModel):
    name: str = ""
    email: str = ""

@durable.function(executor="process")
def in_a_process(money, grid, change: Change) -> tuple[Money, np.ndarray, Change]:
    return Money(money.cents + 1), grid, change

@durable.function(on="gpu")
def routed(grid, change: Change) -> tuple[np.ndarray, Change]:
    return grid, change

@durable.workflow
async def trip(ctx, grid):
    money, large, change = await ctx.call(in_a_process, Money(1), np.ones(10_000), Change(name="a"))
    large, change = await ctx.call(routed, large, change)
    ctx.state["seen"] = [money, grid]
    return [money, grid, float(large.sum()), sorted(change.model_fields_set)]

with durable.open(sys.argv[1], durable.NodeConfig(serves=("gpu",))) as runtime:
    money, grid, *rest = runtime.submit(trip, np.ones((2, 3)), workflow_id="trip").result(timeout=120)
    print(money.cents, grid.shape, *rest)
"""


def run(*arguments: object) -> str:
    done = subprocess.run([sys.executable, *map(str, arguments)], capture_output=True, text=True, encoding="utf-8", check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


async def page_of(store: Path) -> str:
    async with durable.open(store) as runtime:
        transport = httpx.ASGITransport(durable.ui.app(runtime, allow=lambda request: True))
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as web:
            return (await web.get("/execution?id=trip")).text


def test_values_cross_processes_and_are_shown_as_summaries(tmp_path: Path) -> None:
    (script := tmp_path / "script.py").write_text(SCRIPT)
    store = tmp_path / "store"
    assert run(script, store) == "2 (2, 3) 10000.0 ['name']\n"
    shown = [run("-m", "durable", command, "trip", "--store", store) for command in ("show", "journal")]
    for text in [*shown, asyncio.run(page_of(store))]:
        assert "numpy.ndarray" in text
        assert "AAAAAAAA8D8" not in text  # the base64 of 1.0
        assert "u0024" not in text
