"""Absurdly long arguments get a short refusal, and times beyond the calendar can still be shown."""

from __future__ import annotations

import asyncio
from datetime import datetime, timedelta, timezone

import httpx
import pytest
from support.memory_nodes import asynchronous, own_schedules

import durable
import durable.ui
from durable.cli import main
from durable.workflows.cron import checked_line

LONG = "x" * 100_000
LAST = datetime.max.replace(tzinfo=timezone(-timedelta(hours=23)))


@durable.function("extremes-step")
async def step() -> None:
    pass


@durable.workflow("extremes")
async def extreme(ctx: durable.Context, kind: str = "") -> None:
    if kind == "call":
        await ctx.call(extreme)
    if kind == "call by name":
        await ctx.call("extremes")
    if kind == "start":
        await ctx.start(step)
    await (ctx.sleep_until(LAST) if kind == "until" else ctx.sleep(10**400))


@durable.workflow("extremes-brief")
async def brief(ctx: durable.Context) -> None:
    await ctx.call(step)


@pytest.mark.parametrize("value", [LONG, [LONG]], ids=["text", "list"])
@asynchronous
async def test_a_refusal_does_not_repeat_a_long_argument(value, monkeypatch) -> None:
    own_schedules(monkeypatch)
    async with durable.open("memory:") as runtime:
        for ask in [
            runtime.schedule(value, extreme, every=5),
            runtime.schedule("a", value, every=5),
            runtime.schedule("a", extreme, every=value),
            *(
                runtime.schedule("a", extreme, **{"cron": "* * * * *", name: value})
                for name in ("cron", "zone", "missed", "overlap")
            ),
            runtime.submit(value),
            runtime.submit(extreme, **{LONG: 1}),
            *(runtime.submit(extreme, **{name: value}) for name in ("workflow_id", "at", "delay", "timeout", "again", "labels")),
            runtime.list(status=value),
            *(runtime.latest(**{name: value}) for name in ("limit", "status", "since", "until", "before")),
            runtime.purge(value),
        ]:
            with pytest.raises((ValueError, TypeError, durable.DurableError)) as refusal:
                await ask
            assert len(str(refusal.value)) < 1_000, str(refusal.value)[:100]


def test_the_command_line_does_not_repeat_a_long_argument(capsys) -> None:
    with pytest.raises(SystemExit):
        main(["list", LONG])
    assert len(capsys.readouterr().err) < 1_500


def test_a_cron_line_may_list_every_value() -> None:
    line = " ".join(",".join(map(str, values)) for values in (range(60), range(24), range(1, 32), range(1, 13), range(7)))
    assert checked_line(line) == line


@asynchronous
async def test_a_time_beyond_the_calendar_is_shown_as_its_end(tmp_path, capsys) -> None:
    async with durable.open(tmp_path) as runtime:
        handles = [await runtime.submit(extreme, kind, kind) for kind in ("until", "delay")]
        handles.append(await runtime.submit(extreme, "", "at", at=LAST, timeout=60))
        page = httpx.ASGITransport(durable.ui.app(runtime, allow=lambda request: True))
        for handle in handles:
            while not await handle.journal():
                await asyncio.sleep(0.01)
            assert main(["show", handle.workflow_id, "--store", str(tmp_path)]) == 0
            assert main(["journal", handle.workflow_id, "--store", str(tmp_path)]) == 0
            async with httpx.AsyncClient(transport=page, base_url="http://shop") as browser:
                assert "9999-12-31" in (await browser.get("/execution", params={"id": handle.workflow_id})).text
        assert "9999-12-31 23:59:59" in capsys.readouterr().out
        assert "9999-12-31" in str((await handle.metadata())._figure())


@asynchronous
async def test_a_schedule_has_no_runs_at_the_end_of_time(monkeypatch) -> None:
    own_schedules(monkeypatch)
    async with durable.open("memory:") as runtime:
        await runtime.schedule("a", extreme, "", cron="0 6 * * *", zone="Europe/Berlin")
        with pytest.raises(ValueError, match="after 2999"):
            await runtime.trigger("a", LAST)
        assert await runtime.backfill("a", LAST) == []


@pytest.mark.parametrize("age", [-5, -1e308, timedelta(days=-30)])
@asynchronous
async def test_a_purge_with_a_negative_age_deletes_nothing(age) -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(brief)
        await handle.result()
        with pytest.raises(ValueError, match="must not be negative"):
            await runtime.purge(age)
        assert await runtime.purge(0) == [handle.workflow_id]


@pytest.mark.parametrize(("kind", "advice"), [("call", "ctx.start"), ("call by name", "ctx.start"), ("start", "ctx.call")])
@asynchronous
async def test_a_workflow_that_is_taken_for_a_function_is_told_the_right_verb(kind, advice) -> None:
    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.WorkflowFailed, match=f"with {advice}"):
            await (await runtime.submit(extreme, kind))
