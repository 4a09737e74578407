"""Schedules and delayed starts, in virtual time. It begins on Wednesday, 1 January 2025, at midnight UTC."""

from __future__ import annotations

import asyncio
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Annotated, Any
from zoneinfo import ZoneInfoNotFoundError

import msgspec
import pydantic
import pytest
from support.child_processes import output_of
from support.memory_nodes import held, in_virtual_time, open_node, own_schedules

import durable
from durable import Context, Status, WorkflowError, function, schedule, testing, workflow
from durable.cli import main
from durable.runtime.sharing.process_identity import own_card
from durable.storage import InMemoryStore
from durable.workflows import schedules
from durable.workflows.registry import REGISTRY
from durable.workflows.schedules import Timetable, keep_time

HOUR = 3_600
DAY = 86_400
runs: list[datetime] = []


@pytest.fixture(autouse=True)
def _no_schedules(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    runs.clear()


@function("schedules-note")
async def note(at: datetime) -> None:
    runs.append(at)


@workflow("schedules-report")
async def report(ctx: Context, at: datetime) -> None:
    await ctx.call(note, at)


@workflow("schedules-slow")
async def slow(ctx: Context, hours: float) -> None:
    await ctx.call(note, ctx.now())
    await ctx.sleep(hours * HOUR)


async def live(store: InMemoryStore, for_s: float, **config: Any) -> None:
    async with await open_node(store, **config):
        await asyncio.sleep(for_s)


@pytest.mark.parametrize("zone", ["Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll"])
@in_virtual_time
@pytest.mark.slow
async def test_a_daily_job_runs_once_a_day_for_a_year_although_its_time_is_skipped_or_repeated(zone: str) -> None:
    cron = {"Australia/Lord_Howe": "15 2 * * *", "Pacific/Chatham": "0 3 * * *", "Antarctica/Troll": "30 1 * * *"}[zone]
    schedule("daily", report, cron=cron, zone=zone)
    async with await open_node() as node:
        await asyncio.sleep(365 * DAY)
        assert len(await node.handle("schedule:daily").journal()) < 10
        await node.handle(f"daily/{runs[-1].isoformat(timespec='minutes')}")
    assert [at.date() for at in runs] == [runs[0].date() + timedelta(days) for days in range(365)]
    assert sum(f"{at.minute} {at.hour} * * *" != cron for at in runs) == 1
    assert len({at.utcoffset() for at in runs}) == 2


def test_a_time_is_not_offered_again_in_the_hour_that_happens_twice() -> None:
    times = Timetable("30 2 * * *", zone="Europe/Berlin")
    second_pass = int(datetime.fromisoformat("2026-10-25T02:10+01:00").timestamp())
    assert times.local(next(times.after(second_pass))).date() == date(2026, 10, 26)


@pytest.mark.parametrize("overlap", ["skip", "allow"])
@pytest.mark.parametrize(("missed", "days"), [("latest", [1, 8, 9]), ("all", [*range(1, 10)]), ("none", [1, 9])])
@in_virtual_time
async def test_runs_missed_during_a_week_of_downtime_follow_the_missed_policy(missed: Any, overlap: Any, days: list[int]) -> None:
    schedule("daily", report, cron="0 6 * * *", missed=missed, overlap=overlap)
    await live(store := InMemoryStore.open(), DAY)
    await asyncio.sleep(7 * DAY)
    await live(store, DAY)
    assert [at.day for at in runs] == days


@pytest.mark.parametrize(("overlap", "hours"), [("skip", [1, 4, 7]), ("allow", [*range(1, 8)])])
@in_virtual_time
async def test_overlap_policy_holds_across_restarts(overlap: Any, hours: list[int], caplog: pytest.LogCaptureFixture) -> None:
    schedule("hourly", slow, 2.5, every=timedelta(hours=1), overlap=overlap)
    store = InMemoryStore.open()
    for _ in range(6):
        await live(store, 1.3 * HOUR)
    assert [at.hour for at in runs] == hours
    assert caplog.text.count("'hourly/2025-01-01T01:00+00:00' has not finished") == (overlap == "skip")


@in_virtual_time
async def test_a_deploy_changes_the_plan_and_keeps_a_pause() -> None:
    schedule("daily", report, cron="0 6 * * *")
    await live(store := InMemoryStore.open(), DAY)
    await asyncio.sleep(DAY)
    schedule("daily", report, cron="0 7 * * *")
    async with await open_node(store) as node:
        await asyncio.sleep(DAY)
        await node.handle("schedule:daily").pause()
    async with await open_node(store) as node:
        await asyncio.sleep(2 * DAY)
        assert [(each.when, each.status, each.next_at) for each in await node.schedules()] == [
            ("0 7 * * * (UTC)", Status.PAUSED, None)
        ]
        await node.handle("schedule:daily").resume()
        await asyncio.sleep(1)
    assert [(at.day, at.hour) for at in runs] == [(1, 6), (2, 6), (3, 7), (5, 7)]


@pytest.mark.parametrize(
    ("missed", "times"),
    [("all", [(2, 6), (3, 6), (4, 7)]), ("latest", [(3, 6), (4, 7)]), ("none", [])],
)
@in_virtual_time
async def test_new_timetables_keep_what_the_old_ones_have_missed(missed: Any, times: list[tuple[int, int]]) -> None:
    schedule("daily", report, cron="0 6 * * *", missed=missed)
    await live(store := InMemoryStore.open(), DAY)
    await asyncio.sleep(2 * DAY)
    schedule("daily", report, cron="0 7 * * *", missed=missed)
    await live(store, 1)
    await asyncio.sleep(DAY)
    schedule("daily", report, cron="0 8 * * *", missed=missed)
    await live(store, DAY)
    assert [(at.day, at.hour) for at in runs] == [(1, 6), *times, (5, 8)]


@pytest.mark.parametrize(("up_h", "down_h", "hours"), [(1.1, 4.2, [1, 5]), (2.1, 3.2, [1, 5]), (2.1, 0.2, [1, 4])])
@in_virtual_time
async def test_an_outage_during_a_run_is_made_up_for(up_h: float, down_h: float, hours: list[int]) -> None:
    schedule("hourly", slow, 2.5, every=HOUR)
    await live(store := InMemoryStore.open(), up_h * HOUR)
    await asyncio.sleep(down_h * HOUR)
    await live(store, (5.9 - up_h - down_h) * HOUR)
    assert [at.hour for at in runs] == hours


@in_virtual_time
async def test_a_pause_during_a_run_is_made_up_for() -> None:
    schedule("hourly", slow, 0.2, every=HOUR)
    async with await open_node() as node:
        await asyncio.sleep(1.1 * HOUR)
        await node.handle("schedule:hourly").pause()
        await asyncio.sleep(3.2 * HOUR)
        await node.handle("schedule:hourly").resume()
        await asyncio.sleep(60)
    assert [at.hour for at in runs] == [1, 4]


@in_virtual_time
async def test_a_run_that_never_ends_does_not_fill_the_journal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(schedules, "WATCHED_TIMES_MAX", 5)
    schedule("hourly", slow, 99.5, every=HOUR)
    async with await open_node() as node:
        await asyncio.sleep(100 * HOUR)
        assert len(await node.handle("schedule:hourly").journal()) < 20
        await asyncio.sleep(0.9 * HOUR)
    assert len(runs) == 1


@pytest.mark.parametrize("hint", [datetime, pydantic.AwareDatetime, Annotated[datetime, msgspec.Meta(tz=True)], date])
@in_virtual_time
async def test_a_run_gets_its_time_with_the_zone_or_its_local_date(hint: Any) -> None:
    async def takes(ctx: Context, at: Any) -> None:
        runs.append(at)

    takes.__annotations__["at"] = hint
    schedule("daily", workflow("schedules-takes")(takes), cron="0 0 * * *", zone="Europe/Berlin", missed="latest")
    await live(InMemoryStore.open(), DAY)
    assert runs[0] == date(2025, 1, 2) if hint is date else (runs[0].day, runs[0].tzinfo.key) == (2, "Europe/Berlin")


@pytest.mark.parametrize(("days", "weekdays"), [("sat-sun", [6, 7]), ("MON-SUN", range(1, 8)), ("wed,6-0", [3, 6, 7])])
@in_virtual_time
async def test_a_range_may_end_on_sunday(days: str, weekdays: Any) -> None:
    schedule("daily", report, cron=f"0 6 * * {days}")
    await live(InMemoryStore.open(), 7 * DAY)
    assert sorted(at.isoweekday() for at in runs) == [*weekdays]


@pytest.mark.parametrize(
    ("zone", "cron", "time"),
    [
        ("Australia/Lord_Howe", "0 */3 * * *", "2026-10-04T03:00+11:00"),
        ("Pacific/Chatham", "*/50 3 * * *", "2026-09-27T03:50+13:45"),
    ],
)
def test_no_time_is_passed_over_where_clocks_do_not_jump_by_the_hour(zone: str, cron: str, time: str) -> None:
    at = int(datetime.fromisoformat(time).timestamp())
    assert next(Timetable(cron, zone=zone).after(at - 2 * HOUR)) == at


@in_virtual_time
async def test_a_retry_does_not_revive_an_ended_schedule() -> None:
    schedule("daily", slow, 48, cron="0 6 * * *")
    async with await open_node() as node:
        await asyncio.sleep(7 * HOUR)
        schedule("daily", None)
        await node.handle(run := "daily/2025-01-01T06:00+00:00").cancel()
        await asyncio.sleep(1)
        with pytest.raises(WorkflowError, match="has been ended"):
            await node.handle("schedule:daily").retry()
        REGISTRY.schedules.clear()
        retried = await node.retry(status="CANCELLED")
        assert retried == [run]
        assert [*retried.refused] == ["schedule:daily"]


@in_virtual_time
async def test_a_process_without_the_zone_lists_the_schedule_and_leaves_it_alive(caplog: pytest.LogCaptureFixture) -> None:
    def unknown(zone: str) -> None:
        raise ZoneInfoNotFoundError(zone)

    schedule("daily", report, cron="0 6 * * *", zone="Europe/Berlin")
    await live(store := InMemoryStore.open(), DAY)
    with pytest.MonkeyPatch.context() as bare:
        bare.setattr(schedules, "ZoneInfo", unknown)
        async with await open_node(store) as node:
            await asyncio.sleep(7 * HOUR)
            assert [(each.status, each.next_at) for each in await node.schedules()] == [(Status.WAITING, None)]
    await live(store, HOUR)
    assert [at.day for at in runs] == [1, 2]
    assert "Install tzdata" in caplog.text


@in_virtual_time
async def test_a_schedule_outlives_its_workflow_until_a_new_plan_comes(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule("daily", slow, 1, cron="0 6 * * *")
    monkeypatch.delitem(REGISTRY.workflows, slow.name)
    await live(store := InMemoryStore.open(), DAY)
    schedule("daily", report, cron="0 6 * * *")
    await live(store, DAY)
    assert [at.day for at in runs] == [2]


@in_virtual_time
async def test_a_failed_run_is_logged_as_an_error_and_the_schedule_continues(caplog: pytest.LogCaptureFixture) -> None:
    @workflow("schedules-fails")
    async def fails(ctx: Context) -> None:
        raise OSError("the printer is on fire")

    schedule("daily", fails, cron="0 6 * * *")
    await live(InMemoryStore.open(), 2 * DAY)
    assert [each.levelname for each in caplog.records if "on fire" in each.getMessage()] == ["ERROR"] * 2


def test_no_crash_loses_or_doubles_a_run() -> None:
    async def record() -> list[Any]:
        async with await open_node(log=(log := held())):
            await asyncio.sleep(1.5 * HOUR)
        return log.durable

    async def recover(batches: list[Any]) -> list[tuple[str, Status]]:
        (store := InMemoryStore.open()).write([write for batch in batches for write in batch])
        async with await open_node(store) as node:
            await asyncio.sleep(HOUR)
            return sorted((each.workflow_id[-11:-6], each.status) for each in await node.list(workflow=report.name))

    schedule("hourly", report, every=HOUR)
    batches = testing.run(record())
    for count in range(1, len(batches)):
        found = testing.run(recover(batches[:count]), start=datetime(2025, 1, 1, 1, 30, tzinfo=UTC))
        assert found == [("01:00", Status.COMPLETED), ("02:00", Status.COMPLETED)]


@in_virtual_time
async def test_a_store_can_stay_without_schedules() -> None:
    schedule("hourly", report, every=HOUR)
    await live(InMemoryStore.open(), DAY, declare_schedules=False)
    assert not runs


UNDECLARED = """
import asyncio, sys, durable, durable.testing

@durable.workflow("schedules-report")
async def report(ctx, at) -> None:
    await ctx.side_effect("print", lambda: print(at))

async def main():
    async with durable.open("memory:") as node:
        await (await node.submit(report, "unused:"))
    print([name for name in sys.modules if name.endswith(("cronsim", ".schedules", ".limit", ".call_admission"))])
    async with durable.open(sys.argv[1]):
        await asyncio.sleep(86_400)

durable.testing.run(main())
"""


def test_a_stored_schedule_is_listed_and_runs_without_its_declaration(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    async def declare() -> None:
        async with durable.open(tmp_path / "db"):
            await asyncio.sleep(5)

    schedule("daily", report, cron="0 6 * * *", zone="Europe/Berlin")
    testing.run(declare())
    assert main(["schedules", "--store", str(tmp_path / "db")]) == 0
    assert "daily schedules-report 0 6 * * * (Europe/Berlin) WAITING 2025-01-01 05:00" in " ".join(capsys.readouterr().out.split())
    assert output_of(UNDECLARED, tmp_path / "db").split() == ["unused:", "[]", "2025-01-01T06:00:00+01:00"]
    for is_marked in (True, False):
        assert main(["schedules", "--store", str(tmp_path / "db")]) == 0
        assert ("no longer declared" in capsys.readouterr().out) == is_marked
        testing.run(declare())


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        ({}, "give either"),
        ({"cron": "* * * * *", "every": 5}, "give either"),
        ({"cron": "0 0 6 * * *"}, "five fields"),
        ({"cron": "0 25 * * *"}, "bad hour"),
        ({"cron": "0 0 30 2 *"}, "bad day"),
        ({"cron": "0 6 * * fri-mon"}, "with a comma"),
        ({"cron": "1," * 500 + "2 6 * * *"}, "it has 1,009 characters, and the limit is 1,000"),
        ({"cron": "0 6 * * *", "zone": "Berlin"}, "zone is 'Berlin'"),
        ({"every": 0.5}, "whole number"),
        ({"every": "5m"}, "not a duration"),
        ({"every": DAY, "zone": "Europe/Berlin"}, "use cron"),
        ({"every": 5, "missed": "skip"}, "missed is"),
        ({"every": 5, "overlap": True}, "overlap is"),
        ({"every": 5, "workflow": slow}, "takes an input"),
        ({"every": 5, "workflow": note}, "not a workflow"),
        ({"every": 5, "name": ""}, "printable"),
    ],
)
def test_a_mistake_is_refused_where_it_is_declared(mistake: dict[str, Any], words: str) -> None:
    with pytest.raises((ValueError, WorkflowError), match=words):
        schedule(**{"name": "daily", "workflow": report, **mistake})
    assert not REGISTRY.schedules


@in_virtual_time
async def test_a_delayed_execution_is_parked_keeps_its_time_and_can_be_cancelled() -> None:
    async with await open_node(store := InMemoryStore.open()) as node:
        await node.submit(slow, 0, "delay", delay=timedelta(days=3))
        await node.submit(slow, 0, "at", at=datetime(2025, 1, 9, tzinfo=UTC))
        await node.submit(slow, 0, "past", at=datetime(1960, 1, 1, tzinfo=UTC))
        await node.submit(slow, 0, "cancelled", delay=2 * DAY)
        await asyncio.sleep(DAY)
        assert node.counts["in_memory"] == 0
    async with await open_node(store) as node:
        await node.submit(slow, 0, "delay", delay=timedelta(days=3))
        await node.handle("cancelled").cancel()
        await node.handle("at")
        testing.check_replay(slow, await node.export("at"))
        for mistake in ({"at": datetime(2030, 1, 1)}, {"at": 5}, {"delay": 1e30}, {"delay": 1, "at": datetime.now(UTC)}):
            with pytest.raises(ValueError, match=r"it must be|not both"):
                await node.submit(slow, 0, **mistake)
    assert [at.day for at in runs] == [1, 4, 9]


def test_listing_schedules_does_not_make_a_process_a_better_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(REGISTRY, "workflows", {})
    before = own_card()
    REGISTRY.workflows[keep_time.name] = keep_time  # as importing its module does
    assert not own_card().is_candidate
    assert before.covers(own_card())
