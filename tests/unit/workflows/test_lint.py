"""Warnings about code that does not repeat itself: found, and placed where the author can see them."""

from __future__ import annotations

import os
import random
import runpy
import secrets
import textwrap
import time
from pathlib import Path
from typing import Any

import pytest

from durable import workflow
from durable.workflows.lint import DeterminismWarning, check


def test_a_warning_points_at_the_line_of_the_author() -> None:
    with pytest.warns(DeterminismWarning, match=r"time\.time") as caught:

        @workflow
        async def bare(ctx: Any) -> float:
            return time.time()

        @workflow("core-named")
        async def named(ctx: Any) -> float:
            return time.time()

    assert [Path(warning.filename).name for warning in caught] == [Path(__file__).name] * 2


def test_lint_suggests_ctx_call_for_secrets_and_ctx_random_otherwise() -> None:
    """What `ctx.random` gives can be computed from an idempotency key, which others are told."""
    with pytest.warns(DeterminismWarning) as caught:

        @workflow
        async def draws(ctx: Any) -> list[Any]:
            return [secrets.token_hex(), os.urandom(8), random.random()]

    said = sorted(str(warning.message) for warning in caught)
    assert ["ctx.random" in one for one in said] == ["random.random" in one for one in said]
    assert sum("ctx.call" in one for one in said) == 2


def test_lint_allows_nondeterminism_inside_a_side_effect() -> None:
    with pytest.warns(DeterminismWarning) as caught:

        @workflow
        async def careful(ctx: Any) -> list[Any]:
            def draw() -> float:
                return random.random()

            drawn = await ctx.side_effect("draw", draw)
            at = await ctx.side_effect("look", fn=lambda: time.time())
            return [drawn, at, await ctx.side_effect("too-early", time.monotonic())]

    assert ["time.monotonic" in str(warning.message) for warning in caught] == [True]


def warnings_about(body: str, folder: Path) -> list[str]:
    (folder / "app.py").write_text("async def order(c):\n" + textwrap.indent(body, "    "))
    return check(runpy.run_path(str(folder / "app.py"))["order"])


@pytest.mark.parametrize(
    "body",
    [
        "if c.receive('approval'): pass",
        "while x and not c.call(f): pass",
        "if ok := c.call(f): pass",
        "ok = c.call(f); note(ok); assert ok",
        "ok = c.call(f); await ok; assert ok",
        "ok = False; ok = c.call(f); assert ok",
        "x = c.call(f) == wanted",
        "x = c.call(f); print(f'{x}')",
        "await c.call(g, price=c.call(f))",
        "await c.call(f)['price']",
        "x = c.call(f).price",
        "winner = c.first(a=c.sleep(1)); x = winner.name",
        "ok = c.receive('approval')",
        "total += c.call(f)",
        "a, b = c.call(f)",
        "for x in c.call(f): pass",
        "return c.start(child)",
        "return {'price': c.call(f)}",
        "c.receive('approval')",
        "async with c.saga() as s: assert s.call(f, undo=g)",
    ],
)
def test_an_operation_that_is_used_as_its_result_is_reported(body: str, tmp_path: Path) -> None:
    [warning] = warnings_about(body, tmp_path)
    assert warning.startswith("line 2: ")
    assert "`await`" in warning


@pytest.mark.parametrize(
    "body",
    [
        "if await c.receive('approval'): pass",
        "await gather(*[c.call(f, n) for n in range(3)])",
        "await c.first(a=c.call(f), b=c.sleep(1))",
        "await (c.call(f) if x else c.call(g))",
        "timer = None\nif x: timer = c.sleep(1)\nif timer: await timer",
        "a = c.call(f); done, _ = await wait([a]); print(a, a in done, a.result())",
        "return c.start(child, detached=True).workflow_id",
        "def begin(): return c.call(f)",
        "jobs += [c.call(f)]",
        "c.send('other', 'news')",
        "if match.start(): pass",
    ],
)
def test_an_operation_that_is_kept_or_handed_on_is_not_reported(body: str, tmp_path: Path) -> None:
    assert warnings_about(body, tmp_path) == []
