"""A workflow awaits or cancels an execution that is not its child, waits for a child's clean-up, and refuses a question."""

import asyncio
import itertools
import runpy
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.deployments import until

import durable
from durable import EntryType, Status
from durable.journal import keys
from durable.testing import Send, check_replay, crash_everywhere, run

NUMBERS = itertools.count()


@durable.workflow("others-job")
async def job(ctx) -> int:
    try:
        match order := await ctx.receive("go"):
            case "again":
                ctx.continue_as_new()
            case "fail":
                raise LookupError("as told")
        return order
    except asyncio.CancelledError:
        await ctx.sleep(0.2)
        ctx.state["clean"] = True
        raise


@durable.workflow("others-waiter")
async def waiter(ctx, ids: list[str]) -> list[str]:
    outcomes = await asyncio.gather(*(ctx.result_of(each, int) for each in ids), return_exceptions=True)
    return [f"{type(each).__name__}: {each}" for each in outcomes]


@durable.workflow("others-strict")
async def strict(ctx, other: str) -> int:
    return await ctx.result_of(other)


@durable.workflow("others-canceller")
async def canceller(ctx, other: str) -> str:
    try:
        await ctx.cancel(other)
        return f"returned {await ctx.result_of(other)}"
    except durable.WorkflowError as error:
        return f"{type(error).__name__}: {error}"


def in_memory(work):
    async def main():
        async with durable.open("memory:", durable.NodeConfig(park_after=0.1)) as runtime, asyncio.timeout(100_000):
            return await work(runtime)

    return run(main())


def waiter_rows(runtime):
    return [key for key, _ in runtime._engine.storage.scan(b"") if b"awaited by" in key or key[2:3] == keys.OUTBOX]


def test_every_kind_of_end_reaches_a_waiter_across_a_restart(deploy):
    store = deploy()
    ids = ["early", "returns", "continues", "fails", "cancelled", "terminated", "purged"]
    for each in ids:
        store.client.submit(job, workflow_id=each)
    for each in ("early", "purged"):
        store.client.handle(each).send("go", 1)
        store.client.handle(each).result(60)
    store.client.handle("purged").forget()
    store.client.submit(waiter, [*ids, "unknown", "returns"], "waiter")
    until(lambda: sum(entry.completed for entry in store.client.handle("waiter").journal()) == 3)
    store.restart()
    handle = store.client.handle
    for each, order in ("returns", 2), ("continues", "again"), ("continues", 3), ("fails", "fail"):
        handle(each).send("go", order)
    handle("cancelled").cancel()
    handle("terminated").terminate()
    assert handle("waiter").result(60) == [
        "int: 1",
        "int: 2",
        "int: 3",
        "WorkflowFailed: 'fails' failed: LookupError: as told",
        "WorkflowCancelled: 'cancelled' was cancelled",
        "WorkflowCancelled: 'terminated' was cancelled",
        "WorkflowNotFound: 'purged' has finished and was purged, so there is no result to wait for",
        "WorkflowNotFound: there is no execution with the id 'unknown', so there is no result to wait for",
        "int: 2",
    ]
    assert check_replay(waiter, store.client.export("waiter")).operations == 9


def test_no_waiter_misses_an_end_that_comes_at_the_same_moment(store):
    async def work(client):
        async def pair(number):
            other = await client.submit(job, workflow_id=f"race-{number}")
            watching, _ = await asyncio.gather(client.submit(strict, other.workflow_id), other.send("go", number))
            return await watching.result()

        return await asyncio.gather(*map(pair, range(20)))

    assert store.run(work) == list(range(20))


@pytest.mark.feature("awaiting and cancelling another execution")
def test_workflow_cancels_an_unrelated_execution_and_waits_for_its_clean_up(store):
    running = store.client.submit(job, workflow_id="stranger")
    done = store.client.submit(job, workflow_id="done")
    done.send("go", 5)
    done.result(60)
    until(running.journal)
    assert [store.client.submit(canceller, each).result(60) for each in ("stranger", "done", "nobody")] == [
        "WorkflowCancelled: 'stranger' was cancelled",
        "returned 5",
        "WorkflowNotFound: there is no execution with the id 'nobody', so nothing was cancelled",
    ]
    assert running.state() == {"clean": True}


@durable.workflow("others-parent")
async def parent(ctx, how: tuple[str, bool]) -> str:
    child = ctx.start(job, workflow_id=f"{ctx.workflow_id}/child", detached=how[1])

    async def wait():
        await child

    task = asyncio.create_task(wait())
    await ctx.sleep(0.1)
    with suppress(TimeoutError):
        match how[0].removesuffix(", then wait"):
            case "cancel":
                child.cancel()
            case "cancel with a message":
                child.cancel("enough")
            case "cancel a task":
                task.cancel("enough")
            case "cancel a gather":  # with a message, only the caller's frame tells this from the author's cancel
                asyncio.gather(child).cancel("enough")
            case "wait_for":
                await asyncio.wait_for(child, 0.1)
            case "timeout":
                async with asyncio.timeout(0.1):
                    await asyncio.gather(child)
            case "first":
                await ctx.first(child=child, late=ctx.sleep(0.1))
    if how[0].endswith("wait"):
        await child.cancel_and_wait()
        ctx.state["waited"] = ctx.now().timestamp()
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    return "cancelled" if child.cancelled() else type(child.exception()).__name__


@pytest.mark.parametrize(
    "how", ["cancel", "cancel with a message", "cancel a task", "cancel a gather", "wait_for", "timeout", "first", "return"]
)
def test_only_its_own_cancel_stops_a_detached_child(how):
    async def work(runtime):
        await (await runtime.submit(parent, (how, True), "p")).result()
        await asyncio.sleep(10)
        return (await runtime.handle("p/child").metadata()).status

    assert in_memory(work) is (Status.CANCELLED if how in ("cancel", "cancel with a message") else Status.WAITING)


@pytest.mark.parametrize("detached", [False, True])
@pytest.mark.parametrize(("how", "seen"), [("wait", "WorkflowCancelled"), ("wait_for, then wait", "cancelled")])
def test_a_parent_waits_until_its_cancelled_child_has_cleaned_up(store, how, seen, detached):
    handle = store.client.submit(parent, (how, detached), f"parent-{next(NUMBERS)}")
    assert handle.result(60) == seen
    child = store.client.handle(f"{handle.workflow_id}/child")
    assert child.state() == {"clean": True}
    assert child.metadata().status == Status.CANCELLED
    assert handle.state()["waited"] * 1000 >= child.metadata().updated_at - 1


def test_a_waiter_that_gives_up_leaves_nothing_behind():
    @durable.workflow("others-impatient")
    async def impatient(ctx) -> None:
        for _ in range(3):
            await ctx.first(other=ctx.result_of("other"), late=ctx.sleep(60))
        await ctx.result_of("other")

    async def work(runtime):
        other = await runtime.submit(job, workflow_id="other")
        handles = [await runtime.submit(impatient) for _ in range(2)]
        await asyncio.sleep(1000)
        assert len(waiter_rows(runtime)) == 2
        await handles[0].cancel()
        await handles[1].terminate()
        await asyncio.sleep(1)
        assert waiter_rows(runtime) == []
        assert (await other.metadata()).status == Status.WAITING

    in_memory(work)


def test_a_fork_a_pause_and_a_retry_of_the_waiter_get_the_result():
    async def work(runtime):
        other = await runtime.submit(job, workflow_id="other")
        first = await runtime.submit(strict, "other")
        paused = await runtime.submit(strict, "other")
        await asyncio.sleep(1)
        fork = await first.fork(1, force=True)
        await paused.pause()
        await other.send("go", "fail")
        await asyncio.sleep(1)
        await paused.resume()
        for each in (first, fork, paused):
            with pytest.raises(durable.WorkflowFailed, match="as told"):
                await each.result()
        await other.retry(from_start=True)
        await first.retry()
        await asyncio.sleep(1)
        await other.send("go", 7)
        assert await first.result() == 7
        await asyncio.sleep(1)
        assert waiter_rows(runtime) == []

    in_memory(work)


def test_a_waiter_hears_of_a_timeout_and_of_each_run_under_a_reused_id():
    async def work(runtime):
        await runtime.submit(job, workflow_id="slow", timeout=60)
        [outcome] = await (await runtime.submit(waiter, ["slow"])).result()
        assert outcome.startswith(("WorkflowFailed", "WorkflowCancelled"))
        for number in range(2):
            other = await runtime.submit(job, workflow_id="reused", again=True)
            watching = await runtime.submit(strict, "reused")
            await asyncio.sleep(1)
            await other.send("go", number)
            assert await watching.result() == number

    in_memory(work)


def test_a_result_of_another_type_and_a_wait_for_oneself_are_errors_in_the_workflow():
    @durable.workflow("others-word")
    async def word(ctx) -> str:
        return "seven"

    async def work(runtime):
        await runtime.submit(word, workflow_id="word")
        [outcome] = await (await runtime.submit(waiter, ["word"])).result()
        assert outcome == "EncodingError: the result of 'word' does not fit the type that the workflow expects"
        with pytest.raises(durable.WorkflowFailed, match="cannot wait for its own result"):
            await (await runtime.submit(strict, "me", "me")).result()

    in_memory(work)


@pytest.mark.slow
def test_awaiting_and_cancelling_survive_a_crash_at_every_point():
    @durable.workflow("others-everything")
    async def everything(ctx) -> list[str]:
        one, two = (ctx.start(job, workflow_id=each, detached=True) for each in ("one", "two"))
        result = ctx.result_of("one")
        await one.send("go", await ctx.receive("go"))
        return [str(await result), await canceller(ctx, two.workflow_id)]

    report = crash_everywhere(everything, sends=[Send("go", 4, 1.0)])
    assert report.ok, report


@durable.workflow("others-till")
async def till(ctx) -> int:
    while True:
        question = await ctx.receive_question("withdraw", int)
        if question.value <= 100:
            question.reply("paid")
            return question.value
        question.refuse("that is more than 100")


def test_a_refused_question_raises_in_the_asker_and_the_workflow_goes_on(store):
    handle = store.client.submit(till)
    for _ in range(2):
        with pytest.raises(durable.QuestionRefused, match=r"^that is more than 100$"):
            handle.ask("withdraw", 500, key="large", timeout=60)
    assert handle.ask("withdraw", 50, timeout=60) == "paid"
    assert handle.result(60) == 50
    assert [entry.entry_type for entry in handle.journal()] == [EntryType.RECEIVE, EntryType.REPLY] * 2


# --- the listings of the manual


@pytest.fixture(scope="module")
def patterns():
    return SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / "book/examples/patterns.py"), run_name="patterns"))


@pytest.mark.parametrize("failures", [2, 4])
def test_a_child_is_retried_until_its_attempts_are_used_up(store, patterns, failures):
    attempts = []

    @durable.workflow(f"others-flaky-{next(NUMBERS)}")
    async def flaky(ctx) -> str:
        await ctx.side_effect("count", lambda: attempts.append(ctx.workflow_id))
        if len(attempts) <= failures:
            raise LookupError("not yet")
        return "at last"

    handle = store.client.submit(patterns.persist, flaky.name)
    with pytest.raises(durable.WorkflowFailed, match="not yet") if failures == 4 else nullcontext():
        assert handle.result(60) == "at last"
    assert len(set(attempts)) == min(failures + 1, 4)


def test_event_reaches_both_early_and_late_waiters(store, patterns):
    launch = store.client.submit(patterns.event, workflow_id="launch")
    early = [store.client.submit(patterns.preorder, "launch") for _ in range(10)]
    until(early[0].journal)
    launch.send("happened", "Monday")
    launch.result(60)
    assert {each.result(60) for each in (*early, store.client.submit(patterns.preorder, "launch"))} == {"shipped on Monday"}


def test_a_broadcast_reaches_every_receiver_and_names_those_that_refuse(store, patterns):
    receivers = [store.client.submit(patterns.event) for _ in range(5)]
    ids = [each.workflow_id for each in receivers]
    assert store.client.submit(patterns.broadcast, (["gone", *ids], "news")).result(60) == ["gone"]
    assert {each.result(60) for each in receivers} == {"news"}


def test_a_refund_stops_an_order_unless_it_has_finished(store, patterns):
    waiting = store.client.submit(patterns.event)
    done = store.client.submit(patterns.event)
    done.send("happened", "shipped")
    done.result(60)
    refunds = [store.client.submit(patterns.refund, each.workflow_id).result(60) for each in (waiting, done)]
    assert refunds == ["stopped in time", "too late: shipped"]
