"""A backfill repeats no work: it leaves out what has run, or is refused. Virtual time begins on 1 January 2025."""

import asyncio
from datetime import UTC, date, datetime

import pytest
from support.memory_nodes import in_virtual_time, open_node, own_schedules

import durable
from durable.journal import keys
from durable.storage import InMemoryStore

DAY = 86_400
NIGHTLY = "30 2 * * *"
BILLED: list[int] = []
"""The day of the month of each run."""


@durable.function("repeats-charge")
async def charge(day: int) -> None:
    BILLED.append(day)


@durable.workflow("repeats-bill")
async def bill(ctx: durable.Context, day: date) -> None:
    await ctx.call(charge, day.day)


@durable.workflow("repeats-report")
async def report(ctx: durable.Context, at: datetime) -> None:
    await ctx.call(charge, at.day)


@durable.workflow("repeats-poll")
async def poll(ctx: durable.Context) -> None:
    await ctx.call(charge, ctx.now().day)


@durable.workflow("repeats-in-two-runs")
async def in_two_runs(ctx: durable.Context, day: date) -> None:
    if day != date.min:
        await ctx.call(charge, day.day)
        ctx.continue_as_new(date.min)


@pytest.fixture(autouse=True)
def _fresh(monkeypatch):
    own_schedules(monkeypatch)
    BILLED.clear()


def january(day, hour=0, minute=0):
    return datetime(2025, 1, day, hour, minute, tzinfo=UTC)


async def billing(workflow=bill, store=None, **settings):
    node = await open_node(store or InMemoryStore.open())
    await node.schedule("billing", workflow, **{"cron": NIGHTLY, "missed": "latest", **settings})
    return node


async def miss(node, days):
    await node.handle("schedule:billing").pause()
    await asyncio.sleep(days * DAY)
    await node.handle("schedule:billing").resume()
    await asyncio.sleep(60)


async def purge_and_forget(node):
    """Purge every run, and let the tombstones expire."""
    await node.purge(0)
    await asyncio.sleep(9 * DAY)
    await node.purge(older_than=365 * DAY)


async def backfilled(node, since, until=None):
    """Return the days that a backfill runs."""
    BILLED.clear()
    await node.backfill("billing", since, until)
    await asyncio.sleep(1)
    return sorted(BILLED)


@pytest.mark.parametrize("zone", ["UTC", "Europe/London"])
@pytest.mark.parametrize("workflow", [bill, report, in_two_runs], ids=lambda each: each.name)
@in_virtual_time
async def test_of_days_that_were_purged_long_ago_only_the_missed_ones_run(workflow, zone):
    async with await billing(workflow, zone=zone) as node:
        await asyncio.sleep(2 * DAY)
        await miss(node, 3)
        await purge_and_forget(node)
        assert await backfilled(node, january(1)) == [3, 4]


@pytest.mark.parametrize("workflow", [bill, report], ids=lambda each: each.name)
@in_virtual_time
async def test_a_second_backfill_of_days_before_the_schedule_runs_nothing(workflow):
    span = datetime(2024, 12, 30, tzinfo=UTC), january(1)
    async with await billing(workflow, zone="Europe/Berlin") as node:
        assert await backfilled(node, *span) == [30, 31]
        assert await backfilled(node, *span) == []
        await purge_and_forget(node)
        assert await backfilled(node, *span) == []


@in_virtual_time
async def test_purged_days_are_remembered_after_the_schedule_itself_was_purged():
    async with await billing() as node:
        await asyncio.sleep(2 * DAY)
        await node.schedule("billing", None)
        await asyncio.sleep(1)
        await purge_and_forget(node)
        await node.schedule("billing", bill, cron=NIGHTLY, missed="all")
        assert await backfilled(node, january(1), january(4)) == [3]


@in_virtual_time
async def test_trigger_repeats_a_purged_day():
    async with await billing() as node:
        await asyncio.sleep(DAY / 2)
        await node.purge(0)
        await asyncio.sleep(7200)
        await (await node.trigger("billing", at=january(1, 2, 30)))
        assert BILLED == [1, 1]


@in_virtual_time
async def test_a_resumed_schedule_does_not_repeat_the_purged_runs_of_a_backfill():
    async with await billing(missed="all") as node:
        await node.handle("schedule:billing").pause()
        await asyncio.sleep(2 * DAY)
        await backfilled(node, january(1))
        await node.purge(0)
        await asyncio.sleep(DAY)
        await node.handle("schedule:billing").resume()
        await asyncio.sleep(60)
        assert sorted(BILLED) == [1, 2, 3]


@in_virtual_time
async def test_the_very_first_days_can_be_backfilled_however_old_they_are():
    async with await billing() as node:
        await miss(node, 3)
        await purge_and_forget(node)
        assert await backfilled(node, january(1)) == [1, 2]


@pytest.mark.parametrize(
    ("workflow", "settings"), [(poll, {}), (report, {"cron": None, "every": DAY + 1})], ids=["no input", "seconds"]
)
@in_virtual_time
async def test_runs_that_leave_no_trace_are_refused_once_the_store_has_forgotten_them(workflow, settings):
    async with await billing(workflow, store := InMemoryStore.open(), **settings) as node:
        await asyncio.sleep(3 * DAY)
        await purge_and_forget(node)
        assert not [key for key, _ in store.scan(b"") if key.endswith(keys.SERVED)]
        with pytest.raises(durable.WorkflowError, match=r"too long ago to tell: 3 from 'billing/2025-01-01"):
            await node.backfill("billing", january(1))


@in_virtual_time
async def test_runs_that_leave_no_trace_can_be_backfilled_after_the_oldest_that_is_kept():
    async with await billing(poll) as node:
        await asyncio.sleep(DAY)
        await miss(node, 3)
        await asyncio.sleep(10 * DAY)
        assert len(await backfilled(node, january(1))) == 2


@pytest.mark.parametrize("is_purged", [False, True], ids=["kept", "purged"])
@pytest.mark.parametrize("workflow", [bill, report], ids=lambda each: each.name)
@pytest.mark.parametrize("change", [{"cron": "0 3 * * *"}, {"cron": NIGHTLY, "zone": "America/New_York"}, {"every": DAY}], ids=str)
@in_virtual_time
async def test_days_that_ran_under_another_timetable_are_refused_before_anything_starts(change, workflow, is_purged):
    async with await billing(workflow) as node:
        await asyncio.sleep(5 * DAY)
        await node.schedule("billing", workflow, missed="latest", **change)
        await (purge_and_forget(node) if is_purged else asyncio.sleep(1))
        with pytest.raises(durable.WorkflowError, match=r"other times than .* from 'billing/2025-01-01T02:30\+00:00'"):
            await node.backfill("billing", datetime(2024, 12, 20, tzinfo=UTC), january(4))
        assert [each for each in await node.list() if each.workflow_id.startswith("billing/2024")] == []


@in_virtual_time
async def test_a_span_that_holds_only_the_new_time_of_a_backfilled_day_is_refused():
    async with await billing() as node:
        await backfilled(node, datetime(2024, 12, 31, tzinfo=UTC))
        await node.schedule("billing", bill, cron="0 3 * * *", missed="latest")
        with pytest.raises(durable.WorkflowError, match="other times than"):
            await node.backfill("billing", datetime(2024, 12, 31, 3, tzinfo=UTC))


@in_virtual_time
async def test_days_that_were_missed_after_a_move_can_be_backfilled():
    async with await billing() as node:
        await asyncio.sleep(5 * DAY)
        await node.schedule("billing", bill, cron="0 3 * * *", missed="latest")
        await asyncio.sleep(60)
        await miss(node, 3)
        assert await backfilled(node, january(6)) == [6, 7]


@in_virtual_time
async def test_days_that_a_paused_schedule_will_run_under_their_old_ids_are_refused():
    async with await billing(missed="all") as node:
        await node.handle("schedule:billing").pause()
        await asyncio.sleep(2 * DAY)
        await node.schedule("billing", bill, cron="0 3 * * *", missed="all")
        with pytest.raises(durable.WorkflowError, match="Resume it"):
            await node.backfill("billing", january(1))


@in_virtual_time
async def test_a_few_triggered_times_do_not_count_as_another_timetable():
    async with await billing(report) as node:
        await miss(node, 4)
        await (await node.trigger("billing", at=january(2, 12)))
        await (await node.trigger("billing"))
        assert await backfilled(node, january(1)) == [1, 2, 3]
