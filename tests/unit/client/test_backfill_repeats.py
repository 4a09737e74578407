"""A backfill warns if it repeats work, and only then. Virtual time begins on 1 January 2025."""

import asyncio
import logging
from datetime import UTC, date, datetime

import pytest
from support.memory_nodes import own_schedules

import durable
from durable.testing import run

DAY = 86_400
NIGHTLY = "30 2 * * *"
FAILING_DAYS: set[date] = set()


@durable.workflow("repeats-bill")
async def bill(ctx: durable.Context, day: date) -> None:
    if day in FAILING_DAYS:
        raise ConnectionError("the bank is down")


def january(day, hour=0, minute=0):
    return datetime(2025, 1, day, hour, minute, tzinfo=UTC)


@pytest.fixture
def warnings_of(caplog, monkeypatch):
    own_schedules(monkeypatch)
    FAILING_DAYS.clear()

    def warnings_of(story, cron=NIGHTLY):
        async def main():
            async with durable.open("memory:") as runtime:
                await runtime.schedule("billing", bill, cron=cron)
                assert await story(runtime)

        run(main())
        return [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]

    return warnings_of


async def miss(runtime, days):
    await runtime.handle("schedule:billing").pause()
    await asyncio.sleep(days * DAY)
    await runtime.handle("schedule:billing").resume()
    await asyncio.sleep(60)


async def purge_and_forget(runtime):
    """Do what a retention with a long `keep_failed` does, without its hourly sweeps."""
    for run_of_bill in await runtime.list(workflow=bill.name, status="COMPLETED"):
        await runtime.handle(run_of_bill.workflow_id).forget()
    await asyncio.sleep(9 * DAY)
    await runtime.purge(older_than=365 * DAY)


def test_purged_runs_are_counted_and_a_missed_one_among_them_is_not(warnings_of):
    async def story(runtime):
        await asyncio.sleep(2 * DAY)
        await miss(runtime, 2)
        await runtime.purge(0)
        await asyncio.sleep(7200)
        return await runtime.backfill("billing", january(1))

    [warning] = warnings_of(story)
    assert "in 3 of its runs, beginning with 'billing/2025-01-01T02:30+00:00': those times have run before" in warning


def test_a_run_that_was_purged_too_lately_to_start_is_no_repeat(warnings_of):
    async def story(runtime):
        await asyncio.sleep(2 * DAY)
        await runtime.purge(0)
        return await runtime.backfill("billing", datetime(2024, 12, 31, tzinfo=UTC))

    assert warnings_of(story) == []


@pytest.mark.parametrize("failing_days", [[], [1]], ids=["all completed", "an old failure is kept"])
def test_a_purge_that_the_store_has_forgotten_is_guessed(warnings_of, failing_days):
    FAILING_DAYS.update(date(2025, 1, day) for day in failing_days)

    async def story(runtime):
        await asyncio.sleep(5 * DAY)
        await purge_and_forget(runtime)
        return await runtime.backfill("billing", january(2), january(4))

    [warning] = warnings_of(story)
    assert "in 2 of its runs" in warning
    assert "too long ago to tell" in warning


def test_a_monthly_schedule_of_which_nothing_is_left_is_warned_of(warnings_of):
    async def story(runtime):
        await asyncio.sleep(DAY)
        await purge_and_forget(runtime)
        return await runtime.backfill("billing", january(1))

    [warning] = warnings_of(story, cron="30 2 1 * *")
    assert "in 1 of its runs" in warning


@pytest.mark.parametrize("days_before", [0, 3], ids=["the very first times", "later times"])
@pytest.mark.parametrize("missed_days", [2, 12])
def test_missed_times_get_no_warning_however_old_they_are(warnings_of, days_before, missed_days):
    async def story(runtime):
        await asyncio.sleep(days_before * DAY)
        await miss(runtime, missed_days)
        await asyncio.sleep(10 * DAY)
        for _ in range(5):  # as a restart of the program does
            await runtime.schedule("billing", bill, cron=NIGHTLY)
        return await runtime.backfill("billing", datetime(2024, 12, 1, tzinfo=UTC))

    assert warnings_of(story) == []


@pytest.mark.parametrize("change", [{"cron": "0 3 * * *"}, {"cron": NIGHTLY, "zone": "America/New_York"}, {"every": DAY}], ids=str)
@pytest.mark.parametrize("until_day", [2, 4], ids=["one day", "three days"])
def test_days_that_ran_under_another_timetable_are_warned_of(warnings_of, change, until_day):
    async def story(runtime):
        await asyncio.sleep(5 * DAY)
        await runtime.schedule("billing", bill, **change)
        return await runtime.backfill("billing", january(2), january(until_day, 23))

    [warning] = warnings_of(story)
    assert "'billing/2025-01-02T02:30+00:00' has run for another time" in warning


def test_a_span_that_holds_only_the_new_time_of_a_day_is_warned_of(warnings_of):
    async def story(runtime):
        await asyncio.sleep(5 * DAY)
        await runtime.schedule("billing", bill, cron="0 3 * * *")
        return await runtime.backfill("billing", january(2, 3), january(2, 3))

    assert len(warnings_of(story)) == 1


def test_times_that_were_missed_after_a_change_get_no_warning(warnings_of):
    async def story(runtime):
        await asyncio.sleep(5 * DAY)
        await runtime.schedule("billing", bill, cron="0 3 * * *")
        await asyncio.sleep(60)
        await miss(runtime, 3)
        return await runtime.backfill("billing", january(6))

    assert warnings_of(story) == []


def test_triggered_runs_and_failed_ones_are_no_repeats(warnings_of):
    FAILING_DAYS.update(date(2025, 1, day) for day in (1, 2))

    async def story(runtime):
        await asyncio.sleep(3 * DAY)
        await miss(runtime, 12)
        await runtime.trigger("billing", at=january(5, 12))
        await runtime.trigger("billing", at=january(9, 12))
        await runtime.trigger("billing")
        return await runtime.backfill("billing", january(1))

    assert warnings_of(story) == []
