"""Steps, values, children, messages, questions and an operator's verbs; and the listings of the manual's page of patterns."""

import asyncio
import runpy
import uuid
from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.deployments import PATIENCE_S, until

import durable
from durable import Context, RetryPolicy, Status, WorkflowCancelled, WorkflowFailed, current_call

SEEN = defaultdict(list)
"""What the bodies of each execution have done."""
MENDED = set()
"""The executions for which `act("broken")` works."""


def note(what):
    SEEN[current_call().workflow_id].append(what)


@durable.function("peers-act")
async def act(how: str) -> str:
    call = current_call()
    note(how)
    if how == "hangs" or (how == "hangs once" and call.attempt == 1):
        try:
            await asyncio.Event().wait()
        finally:
            note("stopped")
    while how == "waits" and call.workflow_id not in MENDED:
        await asyncio.sleep(0.01)
    if how == "down" or (how == "flaky" and call.attempt < 3):
        raise ConnectionError(f"attempt {call.attempt}")
    if how == "broken" and call.workflow_id not in MENDED:
        raise ValueError("no such card")
    return how


@durable.workflow("peers-acts")
async def acts(ctx: Context, hows: list[str]) -> list[str]:
    return [await ctx.call(act, how) for how in hows]


@durable.workflow("peers-listens")
async def listens(ctx: Context, count: int) -> list[int]:
    return [await ctx.receive("numbers", int) for _ in range(count)]


@pytest.fixture
def name():
    """A workflow id that no other test has."""
    return uuid.uuid4().hex


@pytest.fixture
def start(store, name):
    """Register ``body`` as a workflow, if it is not one, and submit it under `name`."""

    def submit(body, *given, **options):
        workflow = body if isinstance(body, durable.Workflow) else durable.workflow(f"peers-{name}")(body)
        return store.client.submit(workflow, *given, workflow_id=name, **options)

    return submit


def cause_of(handle):
    with pytest.raises(WorkflowFailed) as failed:
        handle.result(PATIENCE_S)
    return failed.value.__cause__


def ends_cancelled(handle):
    with pytest.raises(WorkflowCancelled):
        handle.result(PATIENCE_S)


# --- steps

QUICKLY = {"initial_delay": 0.01, "jitter": 0}


@pytest.mark.feature("retries and timeouts")
def test_a_step_is_retried_until_it_succeeds(start, name):
    async def body(ctx):
        return await ctx.call(act, "flaky", retry=RetryPolicy(max_attempts=5, **QUICKLY))

    assert start(body).result(PATIENCE_S) == "flaky"
    assert SEEN[name] == ["flaky"] * 3


def test_the_last_attempts_error_reaches_the_caller(start):
    async def body(ctx):
        await ctx.call(act, "down", retry=RetryPolicy(max_attempts=2, **QUICKLY))

    cause = cause_of(start(body))
    assert type(cause) is ConnectionError
    assert str(cause) == "attempt 2"


@pytest.mark.parametrize("retry", [None, RetryPolicy(no_retry=(ConnectionError,), **QUICKLY)], ids=["no policy", "final error"])
def test_a_step_is_tried_once(start, name, retry):
    async def body(ctx):
        await ctx.call(act, "down", retry=retry)

    assert isinstance(cause_of(start(body)), ConnectionError)
    assert SEEN[name] == ["down"]


def test_a_timeout_applies_to_each_attempt(start, name):
    async def body(ctx):
        return await ctx.call(act, "hangs once", timeout=0.3, retry=RetryPolicy(max_attempts=50, **QUICKLY))

    assert start(body).result(PATIENCE_S) == "hangs once"
    assert SEEN[name][:3] == ["hangs once", "stopped", "hangs once"]


def test_a_cancel_stops_a_running_step(start, name):
    handle = start(acts, ["hangs", "never"])
    until(lambda: SEEN[name])
    handle.cancel()
    ends_cancelled(handle)
    assert until(lambda: SEEN[name][1:]) == ["stopped"]


def test_a_shielded_step_finishes_despite_a_cancel(start, name):
    async def body(ctx):
        saving = ctx.call(act, "waits")
        try:
            await asyncio.shield(saving)
        finally:
            ctx.state["cancelled"] = True
            ctx.state["saved"] = await saving

    handle = start(body)
    until(lambda: SEEN[name])
    handle.cancel()
    until(handle.state)
    MENDED.add(name)
    ends_cancelled(handle)
    assert handle.state()["saved"] == "waits"


def test_a_race_cancels_the_loser(start, name):
    async def body(ctx):
        return (await ctx.first(slow=ctx.call(act, "hangs"), fast=ctx.receive("go"))).name

    handle = start(body)
    until(lambda: SEEN[name])
    handle.send("go")
    assert handle.result(PATIENCE_S) == "fast"
    until(lambda: "stopped" in SEEN[name])


def test_one_failure_stops_a_group_of_steps(start, name):
    async def body(ctx):
        async def fail():
            await ctx.receive("go")
            await ctx.call(act, "broken")

        async with asyncio.TaskGroup() as group:
            group.create_task(acts(ctx, ["hangs"]))
            group.create_task(fail())

    handle = start(body)
    until(lambda: SEEN[name])
    handle.send("go")
    assert [type(each) for each in cause_of(handle).exceptions] == [ValueError]
    until(lambda: "stopped" in SEEN[name])


def test_many_sleeps_run_side_by_side(start):
    async def body(ctx):
        began = ctx.now()
        await asyncio.gather(*(ctx.sleep(0.2) for _ in range(500)))
        return (ctx.now() - began).total_seconds()

    assert 0.2 <= start(body).result(PATIENCE_S) < 100  # one after another, they take that long


# --- values


@dataclass
class Invoice:
    total: Decimal
    due: datetime
    scan: bytes


@durable.function("peers-copy")
async def copied(invoice: Invoice) -> Invoice:
    return invoice


@durable.workflow("peers-invoice")
async def invoiced(ctx: Context, invoice: Invoice) -> Invoice:
    return await ctx.call(copied, invoice)


@pytest.mark.parametrize("scan", [b"", bytes(range(256)), b"\0\xff" * 1_000_000], ids=["typed", "binary", "2 MB"])
def test_a_value_comes_back_as_it_was(start, scan):
    invoice = Invoice(Decimal("19.90"), datetime(2030, 1, 31, tzinfo=UTC), scan)
    assert start(invoiced, invoice).result(PATIENCE_S) == invoice


def test_a_value_that_cannot_be_recorded_is_refused(store, start, name):
    async def body(ctx):
        await ctx.side_effect("lock", asyncio.Lock)

    with pytest.raises(durable.EncodingError):
        start(acts, [object()])
    assert isinstance(cause_of(start(body)), durable.EncodingError)


# --- children


@pytest.mark.feature("child workflows")
def test_a_child_gets_messages_and_returns_a_result(start):
    async def body(ctx):
        child = ctx.start(listens, 2)
        await child.send("numbers", 1)
        await child.send("numbers", 2)
        return await child

    assert start(body).result(PATIENCE_S) == [1, 2]


def test_a_childs_error_reaches_its_parent(start):
    async def body(ctx):
        try:
            await ctx.start(acts, ["broken"])
        except WorkflowFailed as error:
            return repr(error.__cause__)

    assert start(body).result(PATIENCE_S) == "ValueError('no such card')"


def test_a_child_cannot_take_another_executions_id(store, start, name):
    async def body(ctx):
        await ctx.start(acts, [], workflow_id=f"{name}-taken")

    other = store.client.submit(listens, 1, f"{name}-taken")
    other.send("numbers", 1)
    assert isinstance(cause_of(start(body)), durable.WorkflowAlreadyExists)
    assert other.result(PATIENCE_S) == [1]


def test_a_parent_learns_that_its_child_was_terminated(store, start, name):
    async def body(ctx):
        try:
            await ctx.start(acts, ["hangs"], workflow_id=f"{name}-child")
        except WorkflowCancelled:
            return "gone"

    handle = start(body)
    until(lambda: SEEN[f"{name}-child"])
    store.client.handle(f"{name}-child").terminate("by hand")
    assert handle.result(PATIENCE_S) == "gone"


def test_a_detached_child_outlives_its_parent(store, start, name):
    async def body(ctx):
        child = ctx.start(listens, 2, workflow_id=f"{name}-child", detached=True)
        await child.send("numbers", 1)

    start(body).result(PATIENCE_S)
    store.client.handle(f"{name}-child").send("numbers", 2)
    assert store.client.handle(f"{name}-child").result(PATIENCE_S) == [1, 2]


def test_a_parent_cancels_its_child_and_goes_on(store, start, name):
    async def body(ctx):
        child = ctx.start(listens, 2, workflow_id=f"{name}-child")
        await child.send("numbers", 1)
        child.cancel()
        return await ctx.call(act, "instead")

    assert start(body).result(PATIENCE_S) == "instead"
    ends_cancelled(store.client.handle(f"{name}-child"))


@durable.workflow("peers-tree")
async def tree(ctx: Context, depth: int) -> None:
    await (ctx.start(tree, depth - 1, workflow_id=f"{ctx.workflow_id}-") if depth else ctx.call(act, "hangs"))


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
def test_stopping_a_parent_cancels_all_its_descendants(store, start, name, verb):
    root = start(tree, 2)
    until(lambda: SEEN[f"{name}--"])
    getattr(root, verb)()
    for each in name, f"{name}-", f"{name}--":
        ends_cancelled(store.client.handle(each))
    until(lambda: "stopped" in SEEN[f"{name}--"])


# --- messages and questions


@pytest.mark.feature("messages")
def test_messages_arrive_in_order_and_once_for_each_key(start):
    handle = start(listens, 3)  # the first message follows the submit at once
    for number in 1, 1, 2, 1, 3:
        handle.send("numbers", number, key=f"key-{number}")
    assert handle.result(PATIENCE_S) == [1, 2, 3]


def test_a_workflows_messages_keep_their_order_without_being_awaited(store, start, name):
    async def body(ctx):
        await asyncio.gather(*[ctx.send(f"{name}-receiver", "numbers", number) for number in range(30)])

    receiver = store.client.submit(listens, 30, f"{name}-receiver")
    receiver.pause()
    start(body).result(PATIENCE_S)
    receiver.resume()
    assert receiver.result(PATIENCE_S) == list(range(30))


def test_a_message_of_the_wrong_type_stops_nothing(start):
    handle = start(listens, 1)
    handle.send("numbers", "seven")
    handle.send("numbers", 7)
    assert handle.result(PATIENCE_S) == [7]


def test_a_message_before_the_deadline_counts_even_if_it_is_read_after_it(start):
    async def body(ctx):
        await ctx.receive("go")
        return await ctx.receive("answer", str, timeout=0.01)

    handle = start(body)
    handle.pause()
    handle.send("answer", "yes")
    handle.send("go")
    handle.resume()
    assert handle.result(PATIENCE_S) == "yes"


def test_a_callback_from_outside_resumes_a_workflow(store, start, name):
    async def body(ctx):
        await ctx.call(act, token := str(ctx.uuid4()))
        return await ctx.receive(token, str)

    handle = start(body)
    store.client.handle(name).send(until(lambda: SEEN[name])[0], "approved")
    assert handle.result(PATIENCE_S) == "approved"


@durable.workflow("peers-sums")
async def sums(ctx: Context, total: int) -> int:
    if number := await ctx.receive("numbers", int):
        ctx.continue_as_new(total + number)
    return total


def test_messages_are_carried_into_the_next_run(start):
    handle = start(sums, 0)
    handle.pause()
    for number in 1, 2, 3, 0:
        handle.send("numbers", number)
    handle.resume()
    assert handle.result(PATIENCE_S) == 6
    assert handle.metadata().run == 3


@durable.workflow("peers-counter")
async def counter(ctx: Context) -> None:
    while True:
        question = await ctx.receive_question("add", int)
        await ctx.call(act, "saves")
        ctx.state["total"] = ctx.state.get("total", 0) + question.value
        question.reply(ctx.state["total"])


@pytest.mark.feature("questions and keyed state")
def test_a_question_runs_steps_and_changes_state_that_can_be_read(start, name):
    handle = start(counter)
    assert [handle.ask("add", number, timeout=PATIENCE_S) for number in (2, 3)] == [2, 5]
    assert handle.state() == {"total": 5}
    assert SEEN[name] == ["saves"] * 2


def test_a_question_with_a_key_is_answered_once(start):
    handle = start(counter)
    assert [handle.ask("add", 2, key="same", timeout=PATIENCE_S) for _ in range(2)] == [2, 2]


def test_a_question_of_the_wrong_type_is_refused(start):
    handle = start(counter)
    with pytest.raises(durable.EncodingError):
        handle.ask("add", "two", timeout=PATIENCE_S)
    assert handle.ask("add", 2, timeout=PATIENCE_S) == 2


def test_a_workflow_can_send_to_itself(start):
    async def body(ctx):
        await ctx.send(ctx.workflow_id, "numbers", 7)
        return await ctx.receive("numbers", int)

    assert start(body).result(PATIENCE_S) == 7


# --- starting and steering


def test_a_repeated_submit_starts_nothing(start, name):
    assert start(acts, ["once"]).result(PATIENCE_S) == start(acts, ["once"]).result(PATIENCE_S) == SEEN[name] == ["once"]


def test_one_of_several_rival_submits_wins(store, name):
    async def rivals(client):
        submits = [client.submit(acts, [str(number)], name) for number in range(5)]
        answers = await asyncio.gather(*submits, return_exceptions=True)
        (winner,) = (number for number, each in enumerate(answers) if not isinstance(each, durable.WorkflowAlreadyExists))
        assert await client.handle(name) == [str(winner)]

    store.run(rivals)


@pytest.mark.feature("delayed starts")
def test_a_delayed_execution_does_not_begin_early(start):
    submitted_ms = int(datetime.now(UTC).timestamp() * 1000) - 5  # the store has a clock of its own
    handle = start(acts, ["late"], delay=0.3)
    handle.result(PATIENCE_S)
    assert handle.journal()[-1].timestamp >= submitted_ms + 300


def test_a_pending_execution_is_cancelled_without_running(start, name):
    handle = start(acts, ["never"], delay=3_600)
    handle.cancel()
    ends_cancelled(handle)
    assert SEEN[name] == []


@pytest.mark.feature("retrying a failed execution")
def test_a_failed_execution_continues_where_it_failed(start, name):
    handle = start(acts, ["first", "broken"])
    assert isinstance(cause_of(handle), ValueError)
    MENDED.add(name)
    handle.retry()
    assert handle.result(PATIENCE_S) == ["first", "broken"]
    assert SEEN[name] == ["first", "broken", "broken"]


def test_a_cancelled_execution_can_be_resumed(start, name):
    handle = start(acts, ["first", "waits"])
    until(lambda: "waits" in SEEN[name])
    handle.cancel()
    ends_cancelled(handle)
    MENDED.add(name)
    handle.retry()
    assert handle.result(PATIENCE_S) == ["first", "waits"]
    assert SEEN[name].count("first") == 1


@pytest.mark.feature("forks")
def test_a_fork_repeats_only_the_later_steps_and_outlives_its_origin(start, name):
    origin = start(acts, ["one", "two"])
    origin.result(PATIENCE_S)
    fork = origin.fork(1, f"{name}-fork")
    origin.forget()
    assert fork.result(PATIENCE_S) == ["one", "two"]
    assert SEEN[f"{name}-fork"] == ["two"]
    with pytest.raises(durable.WorkflowNotFound):
        origin.status()


def test_unknown_id_raises_and_finished_execution_ignores_cancel_and_refuses_mail(store, start, name):
    for verb in "cancel", "retry", "pause", "status":
        with pytest.raises(durable.WorkflowNotFound):
            getattr(store.client.handle(name), verb)()
    handle = start(acts, [])
    handle.result(PATIENCE_S)
    handle.cancel()
    assert handle.status() is Status.COMPLETED
    with pytest.raises(durable.MailRefused):
        handle.send("numbers", 1)


def test_executions_are_listed_by_workflow_and_status(store, name):
    workflow = durable.workflow(f"peers-{name}")(acts.body)
    for how in "fine", "broken", "also fine":
        handle = store.client.submit(workflow, [how], f"{name}/{how}")
        until(lambda handle=handle: handle.status().finished)
    first = store.client.list(workflow=workflow.name, limit=2)
    assert len({each.workflow_id for each in [*first, *store.client.list(workflow=workflow.name, after=first.more)]}) == 3
    assert [each.workflow_id for each in store.client.list(workflow=workflow.name, status="FAILED")] == [f"{name}/broken"]
    assert [each.workflow_id for each in store.client.latest(workflow=workflow.name, text="NO SUCH CARD")] == [f"{name}/broken"]


def test_a_worker_runs_no_more_executions_than_it_has_slots(deploy, name):
    store = deploy(durable.NodeConfig(max_concurrent_workflows=1))
    names = [f"{name}-{number}" for number in range(8)]
    handles = [store.client.submit(acts, ["waits"], each) for each in names]
    until(lambda: any(SEEN[each] for each in names))
    assert sum(each.status() is Status.RUNNING for each in handles) <= len(store.workers)
    MENDED.update(names)
    assert [each.result(PATIENCE_S) for each in handles] == [["waits"]] * 8


# --- changing code


@pytest.mark.parametrize("is_patched", [False, True])
def test_changed_code_stops_an_execution_unless_it_is_patched(store, start, name, is_patched):
    async def old(ctx):
        await ctx.call(act, "post")
        await ctx.receive("go")
        return "post"

    async def new(ctx):
        how = "email" if not is_patched or ctx.patched("email") else "post"
        await ctx.call(act, how)
        await ctx.receive("go")
        return how

    handle = start(old)
    until(lambda: len(handle.journal()) == 2)
    workflow = durable.workflow(f"peers-{name}")(new)
    handle = handle.fork(1, f"{name}-replayed", force=True)  # a fork replays the first step, as a restart would
    if is_patched:
        fresh = store.client.submit(workflow)
        for each in handle, fresh:
            each.send("go")
        assert handle.result(PATIENCE_S) == "post"
        assert fresh.result(PATIENCE_S) == "email"
    else:
        with pytest.raises(durable.NonDeterminismError):
            handle.result(PATIENCE_S)
        assert SEEN[f"{name}-replayed"] == []


# --- the page of patterns


@pytest.fixture(scope="module")
def patterns():
    return SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / "book/examples/patterns.py"), run_name="patterns"))


def test_polling_pattern_needs_only_one_journal_entry(start, name, patterns):
    handle = start(patterns.track, name)
    until(lambda: handle.journal() and handle.journal()[0].attempts)
    patterns.PARCELS[name] = "at the door"
    assert handle.result(PATIENCE_S) == "at the door"
    assert len(handle.journal()) == 1


def test_timeout_pattern_gives_up_polling(start, patterns):
    assert start(patterns.track_for, 0.2).result(PATIENCE_S) == "lost"


def test_reminder_pattern_moves_its_timer(start, patterns):
    now = datetime.now(UTC)
    handle = start(patterns.remind, now + timedelta(days=1))
    handle.send("move", now + timedelta(days=2))
    handle.send("move", now)
    assert handle.result(PATIENCE_S) == now


def test_bounded_map_pattern_runs_three_calls_at_a_time(start, name, patterns, monkeypatch):
    async def resize(photo):
        return await act.body("waits") and photo

    monkeypatch.setattr(patterns.resize, "body", resize)
    handle = start(patterns.album, photos := list("abcdefghij"))
    until(lambda: len(SEEN[name]) >= 3)
    assert len(handle.journal()) == 3
    MENDED.add(name)
    assert handle.result(PATIENCE_S) == photos


def test_no_message_is_left_unread(start, patterns):
    handle = start(patterns.cart)
    handle.pause()
    for channel, value in ("add", "oboe"), ("checkout", None), ("add", "reed"):
        handle.send(channel, value)
    handle.resume()
    assert handle.result(PATIENCE_S) == ["oboe", "reed"]


def test_a_workflow_waits_for_its_handlers(start, name, patterns, monkeypatch):
    async def resize(photo):
        return await act.body("waits")

    monkeypatch.setattr(patterns.resize, "body", resize)
    handle = start(patterns.kiosk)
    with pytest.raises(TimeoutError):
        handle.ask("resize", "cat", key="cat", timeout=0.2)
    until(lambda: SEEN[name])
    handle.send("close")
    MENDED.add(name)
    handle.result(PATIENCE_S)
    assert handle.ask("resize", "cat", key="cat", timeout=PATIENCE_S) == "waits"


def test_progress_pattern_publishes_its_states_in_order(start, patterns):
    seen = [state["last"] for state in start(patterns.slideshow, ["a", "b", "c"]).states() if state]
    assert seen == sorted(set(seen))
    assert seen[-1] == "small-c"
