"""An id that is used again, send-with-start, labels, a timeout for a whole execution, and schedules that a client makes."""

import asyncio
import json
import runpy
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from uuid import uuid4

import pytest
from support.deployments import PATIENCE_S, until

import durable
from durable import Context, NodeConfig, Status
from durable.cli import main
from durable.client.requests import Declare, Submit
from durable.journal.codec import encode_value
from durable.workflows.schedules import Declaration, Timetable

RECIPES = runpy.run_path(str(Path(__file__).parents[2] / "book/examples/one_at_a_time.py"), run_name="one_at_a_time")
SEEN: dict[str, list] = {}


@durable.function("ids-note")
async def note(value: object) -> None:
    SEEN.setdefault(durable.current_call().workflow_id, []).append(value)


@durable.workflow("ids-echo")
async def echo(ctx: Context, value: int) -> int:
    await ctx.call(note, value)
    return value


@durable.workflow("ids-one")
async def takes_one(ctx: Context, value: int = 0) -> list[int]:
    await ctx.call(note, message := await ctx.receive("in", int))
    return [value, message]


@durable.workflow("ids-late")
async def reads_then_waits(ctx: Context, value: int) -> list[int]:
    message = await ctx.receive("in", int)
    ctx.state["read"] = message
    await ctx.receive("go")
    return [value, message]


@durable.workflow("ids-waits")
async def waits(ctx: Context) -> None:
    try:
        await ctx.receive("go")
    finally:
        await ctx.call(note, "cleaned up")


@durable.workflow("ids-daily")
async def daily(ctx: Context, day: date) -> str:
    await ctx.call(note, str(day))
    return str(day)


def new_id() -> str:
    return uuid4().hex


def test_an_id_is_free_after_the_end_and_after_a_purge(store):
    client = store.client
    name = new_id()
    assert client.submit(echo, 1, name).result(PATIENCE_S) == 1
    assert client.submit(echo, 2, name, again=True, key="second").result(PATIENCE_S) == 2
    assert client.submit(echo, 2, name, again=True, key="second").result(PATIENCE_S) == 2
    client.handle(name).forget()
    client.submit(echo, 2, name, again=True, key="second")
    with pytest.raises(durable.WorkflowAlreadyExists, match="purged"):
        client.submit(echo, 3, name)
    assert client.submit(echo, 3, name, again=True).result(PATIENCE_S) == 3
    assert client.submit(echo, 2, name, again=True, key="second").result(PATIENCE_S) == 3
    assert SEEN[name] == [1, 2, 3]
    with pytest.raises(durable.WorkflowAlreadyExists, match="ids-echo"):
        client.submit(takes_one, 1, name, again=True)


@pytest.mark.feature("using an id again, and send-with-start")
def test_a_message_goes_with_the_start_or_to_the_run_under_way(store):
    client = store.client
    name = new_id()
    assert client.submit(takes_one, 1, name, send=("in", 5), key="k").result(PATIENCE_S) == [1, 5]
    client.submit(takes_one, 1, name, send=("in", 5), key="k")
    with pytest.raises(durable.MailRefused, match="again=True"):
        client.submit(takes_one, 1, name, send=("in", 6))
    running = client.submit(takes_one, 2, name, again=True)
    client.submit(takes_one, 3, name, again=True, send=("in", 7))
    assert running.result(PATIENCE_S) == [2, 7]
    assert SEEN[name] == [5, 7]


def test_a_message_that_a_run_leaves_unread_starts_the_next(store):
    handle = store.client.submit(reads_then_waits, 1, name := new_id(), again=True, send=("in", 10))
    until(lambda: handle.state() == {"read": 10})
    store.client.submit(reads_then_waits, 2, name, again=True, send=("in", 20), labels={"run": "second"})
    handle.send("go")
    until(lambda: handle.state() == {"read": 20})
    handle.send("go")
    assert handle.result(PATIENCE_S) == [2, 20]
    assert handle.metadata().run == 1
    assert handle.metadata().labels == {"run": "second"}


def test_rival_callers_deliver_each_message_once(store):
    name = new_id()

    async def rivals(client):
        async def caller(numbers):
            for number in numbers:
                handle = await client.submit(takes_one, 0, name, again=True, send=("in", number), key=str(number))
            await handle.result()

        await asyncio.gather(*(caller(range(first, 20, 2)) for first in (0, 0, 1, 1)))

    store.run(rivals)
    assert sorted(SEEN[name]) == list(range(20))


def test_a_worker_uses_ids_again_too(store):
    async def twice(worker):
        names = [new_id() for _ in range(8)]  # some are its own, and some another's
        for value in (1, 2):
            handles = await asyncio.gather(*(worker.submit(echo, value, name, again=value > 1) for name in names))
            assert await asyncio.gather(*handles) == [value] * 8

    store.on_workers_loop(twice)


def test_debouncing_recipe_indexes_only_the_last_edit(store):
    handle = store.client.submit(RECIPES["reindex"], 0.05, name := new_id(), again=True)
    handle.pause()  # so that the edits come in quick succession on any machine
    for text in ("a", "ab", f"abc{name}"):
        store.client.submit(RECIPES["reindex"], 0.05, name, again=True, send=("edit", text))
    handle.resume()
    handle.result(PATIENCE_S)
    store.client.submit(RECIPES["reindex"], 0.05, name, again=True, send=("edit", f"later{name}")).result(PATIENCE_S)
    assert RECIPES["DONE"][-2:] == [f"indexed 'abc{name}'", f"indexed 'later{name}'"]
    assert "indexed 'ab'" not in RECIPES["DONE"]


def test_keyed_object_recipe_counts_every_concurrent_message(store):
    name = new_id()

    async def add(client):
        handles = [client.submit(RECIPES["account"], workflow_id=name, again=True, send=("add", 1)) for _ in range(110)]
        return await (await asyncio.gather(*handles))[0].ask("add", 0)

    assert store.run(add) == 110


def test_recipe_for_moving_a_start_publishes_once_at_the_new_time(store):
    name = new_id()
    now = datetime.now(UTC)
    store.client.submit(RECIPES["publish"], name, name, send=("at", now + timedelta(days=1)))
    store.client.submit(RECIPES["publish"], name, name, send=("at", now)).result(PATIENCE_S)
    assert RECIPES["DONE"].count(f"published {name}") == 1


@pytest.mark.feature("labels")
def test_executions_are_found_by_their_labels(store):
    client = store.client
    shop = new_id()
    for number in range(6):
        client.submit(echo, number, f"{shop}-{number}", labels={"shop": shop, "parity": str(number % 2)}).result(PATIENCE_S)
    odd = {"shop": shop, "parity": "1"}
    assert [one.workflow_id[-1] for one in client.latest(labels=odd)] == ["5", "3", "1"]
    first = client.list(labels=odd, limit=2)
    found = [*first, *client.list(labels=odd, after=first.more)]
    assert sorted(one.workflow_id[-1] for one in found) == ["1", "3", "5"]
    assert all(one.labels == odd for one in found)
    assert not client.list(labels={"shop": shop, "other": ""})


@pytest.mark.feature("a timeout for a whole execution")
def test_an_execution_that_takes_too_long_cleans_up_and_fails(store):
    handle = store.client.submit(waits, timeout=0.2)
    with pytest.raises(durable.WorkflowFailed, match=r"timed out: its timeout is 0\.2 s") as failed:
        handle.result(PATIENCE_S)
    assert isinstance(failed.value.__cause__, TimeoutError)
    assert SEEN[handle.workflow_id] == ["cleaned up"]


@pytest.mark.feature("schedules made at run time, trigger and backfill")
def test_client_can_create_change_trigger_and_end_a_schedule(store):
    client = store.client
    name = new_id()

    def listed():
        return next(each for each in client.schedules() if each.name == name)

    client.schedule(name, daily, cron="0 0 29 2 *", missed="latest")
    client.handle(listed().workflow_id).pause()
    client.schedule(name, daily, cron="0 0 * * *", zone="Asia/Tokyo", missed="latest")
    assert listed().when == "0 0 * * * (Asia/Tokyo)"
    assert listed().status == Status.PAUSED
    days = datetime(2020, 1, 1, 15, tzinfo=UTC), datetime(2020, 1, 3, 15, tzinfo=UTC)
    assert client.trigger(name, days[0]).result(PATIENCE_S) == "2020-01-02"
    runs = client.backfill(name, *days)
    assert [each.result(PATIENCE_S) for each in runs] == ["2020-01-02", "2020-01-03", "2020-01-04"]
    assert SEEN[f"{name}/2020-01-02T00:00+09:00"] == ["2020-01-02"]
    assert client.trigger(name).workflow_id != client.trigger(name).workflow_id
    client.schedule(name, None)
    until(lambda: listed().status.finished)
    with pytest.raises(durable.WorkflowError, match="has ended"):
        client.trigger(name)
    with pytest.raises(durable.WorkflowNotFound, match="no schedule named 'nobody'"):
        client.trigger("nobody")


def test_the_owner_refuses_a_dated_schedule_without_missed_from_a_client_without_the_code(store):
    name = new_id()
    plan = Declaration(name, daily.name, 0, "", None, Timetable("0 0 29 2 *"), "latest", "skip", lacks_missed=True)
    with pytest.raises(durable.WorkflowError, match="--missed all"):
        store.run(lambda client: client._desk.ask(Declare(f"schedule:{name}", encode_value(plan), True)))
    assert name not in [each.name for each in store.client.schedules()]


def test_the_owner_checks_the_schedule_of_a_client_without_the_code(store):
    def declare(workflow, input_json):
        plan = Declaration(name, workflow, 0, "", input_json, Timetable(every_s=1), "latest", "skip")
        store.run(lambda client: client._desk.ask(Declare(f"schedule:{name}", encode_value(plan), True)))

    name = new_id()
    with pytest.raises(durable.NotRegistered):
        store.client.schedule(name, "ids-misspelt", every=1)
    with pytest.raises(durable.EncodingError):
        declare("ids-echo", '"seven"')
    declare("ids-daily", None)
    [run, *_] = until(lambda: store.client.latest(text=f"{name}/", status="COMPLETED"))
    assert run.output_json == f'"{run.workflow_id.partition("/")[2][:10]}"'
    store.client.schedule(name, None)


@pytest.mark.feature("refusing a misspelt workflow name")
def test_a_misspelt_name_is_refused(store):
    with pytest.raises(durable.NotRegistered, match="ids-ehco"):
        store.client.submit("ids-ehco", 1, name := new_id())
    store.run(lambda client: client._desk.ask(Submit("ids-echo", None, b"4", name)))  # as a client without the code does
    assert store.client.handle(name).result(PATIENCE_S) == 4


@pytest.mark.feature("refusing a submit at max_pending")
def test_full_store_raises_overloaded_and_a_timeout_outlasts_a_restart(deploy):
    store = deploy(NodeConfig(max_pending=2, park_after=3_600))

    async def flood(client):
        return await asyncio.gather(*(client.submit(takes_one) for _ in range(20)), return_exceptions=True)

    answers = store.run(flood)
    accepted = [each.workflow_id for each in answers if not isinstance(each, durable.Overloaded)]
    assert 1 <= len(accepted) <= 2 * len(store.workers)
    assert sorted(one.workflow_id for one in store.client.list()) == sorted(accepted)
    for name in accepted:
        store.client.submit(takes_one, workflow_id=name, send=("in", 1)).result(PATIENCE_S)

    def has_room():
        with suppress(durable.Overloaded):
            return store.client.submit(waits, workflow_id="slow", timeout=1)

    until(has_room)
    store.restart()
    with pytest.raises(durable.WorkflowFailed, match="timed out"):
        store.client.handle("slow").result(PATIENCE_S)


def test_cli_reuses_ids_filters_by_label_and_manages_schedules(store, capsys):
    def durable_(*arguments, code=0):
        assert main([*arguments, "--seeds" if store.kind == "cluster" else "--store", store.address]) == code
        return capsys.readouterr().out

    name = new_id()
    submit = "submit", "ids-one", "--id", name, "--again", "--wait", "--label", f"shop={name}", "--timeout", "1h"
    assert [durable_(*submit, "--send", "in", value, "--key", key) for value, key in ("1a", "2b", "3a")] == [
        "[0,1]\n", "[0,2]\n", "[0,2]\n",
    ]  # fmt: skip
    assert f"shop={name}" in durable_("show", name)
    for command in ("list", "latest"):
        assert [one["workflow_id"] for one in json.loads(durable_(command, "--json", "--label", f"shop={name}"))] == [name]
    durable_("schedule", name, "ids-daily", "--cron", "0 0 29 2 *", "--missed", "latest")
    durable_("schedule", name, "ids-daily", "--cron", "0 0 1 1 *", "--missed", "latest")
    assert "0 0 1 1 *" in durable_("schedules", "--json")
    assert durable_("trigger", name, "--at", "2001-01-01T00:00Z") == f"{name}/2001-01-01T00:00+00:00\n"
    assert len(durable_("backfill", name, "--since", "2001-01-01T00:00Z", "--until", "2003-06-01T00:00Z").split()) == 3
    durable_("schedule", name, "--end")
    durable_("schedule", "nobody", "--end", code=1)
    for wrong in (["schedule", name, "ids-daily", "--cron", "x"], ["schedule", name, "--every", "5"], ["submit", "x", "--again"]):
        durable_(*wrong, code=2)


@durable.workflow("ids-careless")
async def careless(ctx: Context, child_id: str) -> None:
    ctx.start(echo, 2, child_id, detached=True)


def test_a_child_whose_id_is_taken_is_listed_as_failed_and_can_be_retried(store):
    assert store.client.submit(echo, 1, "taken-by-other-work").result(PATIENCE_S) == 1
    store.client.submit(careless, "taken-by-other-work", "careless").result(PATIENCE_S)
    [record] = until(lambda: [each for each in store.client.list(status="FAILED") if each.parent == "careless"])
    store.client.handle(record.workflow_id).retry()
    assert store.client.handle(record.workflow_id).result(PATIENCE_S) == 2


@durable.workflow("ids-large")
async def large(ctx: Context, text: str) -> None:
    pass


def test_a_list_without_a_limit_has_every_execution_although_no_frame_holds_them_all(store, monkeypatch):
    ids = [f"large-{number}" for number in range(120)]
    for handle in store.client.submit_many(large, dict.fromkeys(ids, "x" * 10_000)):
        handle.result(PATIENCE_S)
    monkeypatch.setattr("durable.net.transports.links.LINK_FRAME_BYTES_MAX", 200_000)
    listed = store.client.list(workflow=large.name)
    assert sorted(each.workflow_id for each in listed) == sorted(ids)
    assert listed.more is None
