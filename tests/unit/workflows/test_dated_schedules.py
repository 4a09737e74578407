"""A schedule whose workflow takes a date runs each day once. Virtual time begins on Wednesday, 1 January 2025, at midnight UTC."""

import asyncio
from datetime import UTC, date, datetime, timedelta

import msgspec
import pytest
from support.memory_nodes import in_virtual_time, open_node, own_schedules

import durable
from durable import testing
from durable.cli import main
from durable.journal.codec import MISSING
from durable.storage import InMemoryStore
from durable.workflows.schedules import Bookmark, declaration

HOUR = 3_600
DAY = 86_400
BILLED: list[date] = []
EARLY = {"cron": "30 2 * * *"}
LATE = {"cron": "0 23 * * *"}
MOVES = [
    (EARLY, LATE),
    (LATE, {"every": DAY}),
    (EARLY, {**EARLY, "zone": "America/New_York"}),
    ({**LATE, "zone": "America/Los_Angeles"}, {**EARLY, "zone": "Europe/Berlin"}),
    ({**LATE, "zone": "Pacific/Pago_Pago"}, {"cron": "0 0 * * *", "zone": "Pacific/Kiritimati"}),
]
MOVES += [(new, old) for old, new in MOVES]


@durable.function("dated-charge")
async def charge(day: date) -> None:
    BILLED.append(day)


@durable.workflow("dated-bill")
async def bill(ctx: durable.Context, day: date) -> None:
    await ctx.call(charge, day)
    await ctx.sleep(HOUR)


@pytest.fixture(autouse=True)
def _fresh(monkeypatch):
    own_schedules(monkeypatch)
    BILLED.clear()


def assert_each_day_once(at_least):
    assert [BILLED[0] + timedelta(days) for days in range(len(BILLED))] == BILLED
    assert len(BILLED) >= at_least


def test_a_declaration_without_missed_is_refused_with_the_edit():
    with pytest.raises(durable.WorkflowError, match=r"'billing'.*takes a date.*missed=\"all\""):
        durable.schedule("billing", bill, **EARLY)


def test_a_date_that_is_given_as_the_input_needs_no_missed():
    durable.schedule("billing", bill, date(2025, 1, 1), **EARLY)


def test_a_client_without_the_code_leaves_the_refusal_to_the_owner():
    plan = declaration("billing", "dated-elsewhere", MISSING, None, DAY, "UTC", None, "skip", needs_code=False)
    assert plan.lacks_missed
    assert plan.missed == "latest", "which an owner of 0.12 can read"


def test_the_command_needs_missed(tmp_path, capsys):
    with durable.open(tmp_path) as runtime:
        runtime.list()
    command = ["schedule", "billing", bill.name, "--cron", "0 0 29 2 *", "--store", str(tmp_path)]
    assert main(command) != 0
    assert "--missed all" in capsys.readouterr().err
    assert main([*command, "--missed", "all"]) == 0


@pytest.mark.parametrize("missed", ["all", "latest", "none"])
@pytest.mark.parametrize("hour", [3, 12, 23], ids=lambda hour: f"at {hour}")
@pytest.mark.parametrize(("old", "new"), MOVES, ids=str)
def test_a_move_neither_doubles_nor_drops_a_day(old, new, hour, missed):
    async def story():
        async with await open_node() as node:
            await node.schedule("billing", bill, missed=missed, **old)
            await asyncio.sleep(2 * DAY + hour * HOUR)
            await node.schedule("billing", bill, missed=missed, **new)
            await asyncio.sleep(5 * DAY)

    testing.run(story(), start=datetime(2025, 3, 28, tzinfo=UTC))  # Berlin's clocks skip 02:30 on the day of the move
    assert_each_day_once(at_least=5)


@pytest.mark.parametrize(("old", "new"), MOVES, ids=str)
@in_virtual_time
async def test_a_move_that_is_taken_back_keeps_each_day_once(old, new):
    async with await open_node() as node:
        for times, for_s in (old, 2.5 * DAY), (new, 60), (old, 2 * HOUR), (new, 5 * DAY):
            await node.schedule("billing", bill, missed="latest", **times)
            await asyncio.sleep(for_s)
    assert_each_day_once(at_least=5)


@pytest.mark.parametrize(("old", "new"), MOVES, ids=str)
@in_virtual_time
async def test_moves_that_are_deployed_during_a_pause_keep_each_day_once(old, new):
    store = InMemoryStore.open()
    for times, action in (old, None), (old, "pause"), (new, None), (old, None), (new, "resume"), (new, None), (new, None):
        durable.schedule("billing", bill, missed="all", **times)
        async with await open_node(store) as node:
            await asyncio.sleep(1)
            if action:
                await getattr(node.handle("schedule:billing"), action)()
            await asyncio.sleep(1.3 * DAY)
    assert_each_day_once(at_least=7)


@in_virtual_time
async def test_an_overtaken_day_is_missed_too_if_a_long_outage_follows():
    async with await open_node(store := InMemoryStore.open()) as node:
        await node.schedule("billing", bill, missed="latest", **LATE)
        await asyncio.sleep(DAY - 60)  # the run of 1 January is under way
        await node.schedule("billing", bill, missed="latest", **EARLY, zone="Asia/Tokyo")
        await asyncio.sleep(1)
    await asyncio.sleep(20 * DAY)
    async with await open_node(store):
        await asyncio.sleep(3 * HOUR)
    assert [day.day for day in BILLED] == [1, 22]


@in_virtual_time
async def test_a_schedule_that_is_ended_and_made_again_does_not_repeat_its_last_day():
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **EARLY)
        await asyncio.sleep(1.5 * DAY)
        await node.schedule("billing", None)
        await node.schedule("billing", bill, missed="all", **LATE)
        await asyncio.sleep(2 * DAY)
    assert [day.day for day in BILLED] == [1, 2, 3]


@pytest.mark.parametrize(("cron", "days"), [("0 6 * * thu", [1, 9]), ("0 6 * * sat", [1, 4]), ("0 23 * * wed", [1, 8])])
@in_virtual_time
async def test_a_change_of_the_weekday_makes_up_for_nothing(cron, days):
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", cron="0 6 * * wed")
        await asyncio.sleep(2.5 * DAY)
        await node.schedule("billing", bill, missed="all", cron=cron)
        await asyncio.sleep(7 * DAY)
    assert [day.day for day in BILLED] == days


@in_virtual_time
async def test_a_schedule_with_several_times_a_day_keeps_all_of_them():
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", cron="0 6,18 * * *")
        await asyncio.sleep(2 * DAY)
    assert [day.day for day in BILLED] == [1, 1, 2, 2]


@pytest.mark.parametrize("is_purged", [False, True])
@in_virtual_time
async def test_an_overtaken_day_that_was_triggered_early_is_not_repeated(is_purged):
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **LATE)
        await asyncio.sleep(1.25 * DAY)
        await (await node.trigger("billing", at=datetime(2025, 1, 2, 23, tzinfo=UTC)))
        if is_purged:
            await node.purge(0)
        await asyncio.sleep(2 * HOUR)
        await node.schedule("billing", bill, missed="all", **EARLY)
        await asyncio.sleep(DAY)
    assert [day.day for day in BILLED] == [1, 2, 3]


def test_a_move_that_0_12_has_recorded_starts_no_overtaken_day():
    plan = declaration("billing", bill, MISSING, EARLY["cron"], None, "UTC", "all", "skip")
    noon_s = int(datetime(2025, 1, 2, 12, tzinfo=UTC).timestamp())
    stored = {"plan": msgspec.to_builtins(plan), "done_until": noon_s - 13 * HOUR, "earlier": [[LATE, noon_s]]}
    bookmark = msgspec.convert(stored, Bookmark).with_plan(plan, noon_s + HOUR)
    assert bookmark.next_run(noon_s + HOUR)[1] == "2025-01-03T02:30+00:00"


@pytest.mark.parametrize("is_backfilled", [False, True])
@in_virtual_time
async def test_a_move_before_the_first_run_keeps_the_first_day_once(is_backfilled):
    await asyncio.sleep(12 * HOUR)
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **EARLY)
        if is_backfilled:
            await node.backfill("billing", since=datetime(2025, 1, 1, tzinfo=UTC))
        await asyncio.sleep(60)
        await node.schedule("billing", bill, missed="all", **LATE)
        await asyncio.sleep(2 * DAY)
    assert [day.day for day in BILLED] == [1, 2]


@pytest.mark.parametrize("paused_s", [8 * HOUR, 3 * DAY + 8 * HOUR])
@in_virtual_time
async def test_a_move_during_a_pause_starts_nothing_at_the_resume_if_missed_is_none(paused_s):
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="none", **LATE)
        await asyncio.sleep(DAY + HOUR)
        await node.handle("schedule:billing").pause()
        await node.schedule("billing", bill, missed="none", **EARLY)
        await asyncio.sleep(paused_s)
        await node.handle("schedule:billing").resume()
        await asyncio.sleep(HOUR)
        await node.schedule("billing", bill, missed="none", **EARLY)  # as at a restart
        await asyncio.sleep(HOUR)
    assert [day.day for day in BILLED] == [1]


@in_virtual_time
async def test_a_backfill_refuses_a_first_day_that_a_move_has_overtaken():
    await asyncio.sleep(12 * HOUR)
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **LATE)
        await node.handle("schedule:billing").pause()
        await node.schedule("billing", bill, missed="all", **EARLY)
        with pytest.raises(durable.WorkflowError, match="yet to make up"):
            await node.backfill("billing", since=datetime(2025, 1, 1, tzinfo=UTC))


def test_a_time_in_a_gap_that_ends_at_midnight_keeps_its_date():
    async def story():
        async with await open_node() as node:
            await node.schedule("billing", bill, missed="all", cron="30 23 * * *", zone="America/Nuuk")
            await asyncio.sleep(4 * DAY)

    testing.run(story(), start=datetime(2025, 3, 28, 12, tzinfo=UTC))
    assert_each_day_once(at_least=4)


def test_a_workflow_that_lacks_its_input_is_told_of_the_type_hint():
    plan = declaration("billing", "dated-text", MISSING, None, DAY, "UTC", None, "skip", needs_code=False)

    @durable.workflow("dated-text")
    async def takes_text(ctx: durable.Context, day: str) -> None: ...

    @durable.workflow("dated-unhinted")
    async def unhinted(ctx, day): ...

    with pytest.raises(durable.WorkflowError, match="`day: date`"):
        durable.schedule("billing", unhinted, **EARLY)
    with pytest.raises(durable.WorkflowError, match="`day: date`"):
        plan.checked(1_000)


@pytest.mark.parametrize("delay_s", [60, 20 * HOUR], ids=["before its run", "after its run"])
@pytest.mark.parametrize(("old", "new", "new_time"), [(EARLY, LATE, (23, 0)), (LATE, EARLY, (2, 30))])
@in_virtual_time
async def test_a_trigger_at_the_new_time_does_not_repeat_the_day_of_a_move(old, new, new_time, delay_s):
    await asyncio.sleep(12 * HOUR)
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **old)
        await asyncio.sleep(60)
        await node.schedule("billing", bill, missed="all", **new)
        await asyncio.sleep(delay_s)
        for _ in range(2):
            await (await node.trigger("billing", at=datetime(2025, 1, 1, *new_time, tzinfo=UTC)))
            await asyncio.sleep(DAY)
    assert_each_day_once(at_least=2)


@pytest.mark.parametrize("day", [2, 3, 4, 5, 6])
@pytest.mark.parametrize("paused_days", [0, 2])
@in_virtual_time
async def test_a_trigger_does_not_repeat_a_day_that_a_paused_schedule_still_owes(day, paused_days):
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **LATE)
        await asyncio.sleep(DAY)
        await node.handle("schedule:billing").pause()
        await asyncio.sleep(2.5 * DAY)
        await node.schedule("billing", bill, missed="all", **EARLY)
        await asyncio.sleep(paused_days * DAY)
        await node.schedule("billing", bill, missed="all", **EARLY)  # as at a restart
        await (await node.trigger("billing", at=datetime(2025, 1, day, 2, 30, tzinfo=UTC)))
        await node.handle("schedule:billing").resume()
        await asyncio.sleep((3 - paused_days) * DAY)
    assert sorted(each.day for each in BILLED) == [1, 2, 3, 4, 5, 6, 7]


@in_virtual_time
async def test_a_move_during_a_pause_starts_one_day_at_the_resume_if_missed_is_latest():
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="latest", **LATE)
        await asyncio.sleep(DAY)
        await node.handle("schedule:billing").pause()
        await node.schedule("billing", bill, missed="latest", **EARLY)
        await asyncio.sleep(3.5 * DAY)
        await node.handle("schedule:billing").resume()
        await asyncio.sleep(DAY)
    assert [day.day for day in BILLED] == [1, 5, 6]


@in_virtual_time
async def test_a_day_that_a_move_in_a_long_pause_has_overtaken_counts_as_the_latest():
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="latest", cron="0 23 * * wed")
        await asyncio.sleep(7.5 * DAY)
        await node.handle("schedule:billing").pause()
        await node.schedule("billing", bill, missed="latest", cron="30 2 * * wed")
        await asyncio.sleep(3 * DAY)
        await node.handle("schedule:billing").resume()
        await asyncio.sleep(7 * DAY)
    assert [day.day for day in BILLED] == [1, 8, 15]


@in_virtual_time
async def test_a_trigger_after_a_move_knows_a_day_that_was_just_purged():
    async with await open_node() as node:
        await node.schedule("billing", bill, missed="all", **EARLY)
        await asyncio.sleep(12 * HOUR)
        await node.schedule("billing", bill, missed="all", **LATE)
        await node.purge(0)
        with pytest.raises(durable.WorkflowAlreadyExists):
            await node.trigger("billing", at=datetime(2025, 1, 1, 23, tzinfo=UTC))
