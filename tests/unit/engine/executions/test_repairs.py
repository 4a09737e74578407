"""One verb repairs an execution: it passes over only what the operator names, and is refused if it can mend nothing."""

import asyncio
import itertools
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
from support.billing import ALERT, SERVICES, busy, check_for_bug, family, invoice, sale, wary
from support.memory_nodes import in_virtual_time

import durable
from durable import Context, RetryPolicy, Status, WorkflowError
from durable.client.requests import RepairsOf
from durable.storage import InMemoryStore
from durable.testing import check_replay, lives, virtual
from durable.workflows.registry import REGISTRY


@pytest.fixture(autouse=True)
def fresh_services():
    SERVICES.__init__()


async def settle():
    await asyncio.sleep(3600)


@asynccontextmanager
async def after_outage(workflow, *input, broken, stop=None):
    """Run an execution while these actions fail, and perhaps ``stop`` it. Then mend them."""
    SERVICES.broken.update(broken)
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(workflow, *input, workflow_id="order")
        await asyncio.sleep(30)
        if stop:
            await getattr(handle, stop)()
        await settle()
        SERVICES.broken.clear()
        yield runtime, handle


async def ending(handle):
    await settle()
    return await handle.status()


async def refusal(handle, **options):
    """Return why a retry is refused, and check that it has changed nothing."""
    before = await handle.metadata(), await handle.journal()
    with pytest.raises(WorkflowError) as refused:
        await handle.retry(**options)
    await settle()
    assert (await handle.metadata(), await handle.journal()) == before
    return str(refused.value)


async def repairs(runtime, workflow_id="order"):
    return await runtime._desk.ask(RepairsOf(workflow_id, []))


async def failure_ids(runtime):
    await settle()
    return [each.workflow_id for each in await runtime.latest(20, status="failed")]


# --- despite


@pytest.mark.parametrize(
    ("way", "broken", "names", "later_actions"),
    [
        ("", "charge", [ALERT], ["alert", "ship"]),
        ("hides", "charge", [ALERT], ["alert", "ship"]),
        ("", "code", [ALERT], ["alert", "ship"]),
        ("locks", "charge", [ALERT, "billing-unlock"], ["alert", "unlock", "ship", "unlock"]),
        ("locks", "code", [ALERT, "billing-unlock"], ["alert", "unlock", "ship", "unlock"]),
        ("starts", "charge", ["billing-notify", ALERT], ["pack", "alert", "ship"]),
    ],
)
@in_virtual_time
async def test_retry_names_the_later_steps_and_passes_over_them_once_all_are_named(way, broken, names, later_actions):
    async with after_outage(invoice, way, broken=[broken]) as (runtime, handle):
        assert f"despite={names}" in await refusal(handle)
        assert (await repairs(runtime)).later_steps == names
        assert f"({names[0]})" in await refusal(handle, despite=names[1:], force=True)
        await handle.retry(despite=names)
        assert await handle == "shipped"
        check_replay(invoice, await runtime.export("order"))
        assert await handle.state() == {}
    assert SERVICES.done() == ["charge", *later_actions]


@in_virtual_time
async def test_each_failed_repair_keeps_the_key_of_the_charge_and_gives_the_alert_a_new_one():
    async with after_outage(invoice, broken=["charge"]) as (_, handle):
        for broken in {"charge"}, {"ship"}, set():
            SERVICES.broken = broken
            await handle.retry(despite=ALERT)
            await settle()
        assert await handle == "shipped"
    assert SERVICES.done() == ["charge", "alert", "alert", "ship", "alert"]


@in_virtual_time
async def test_alert_that_has_failed_too_is_passed_over():
    async with after_outage(invoice, broken=["charge", "alert"]) as (_, handle):
        await handle.retry(despite=ALERT)
        assert await handle == "shipped"
    assert SERVICES.requests == ["charge", "alert", "charge", "ship"]


@in_virtual_time
async def test_failed_step_keeps_its_key_even_if_it_is_named():
    async with after_outage(invoice, broken=["charge"]) as (_, handle):
        await handle.retry(despite=["billing-charge", ALERT])
        assert await handle == "shipped"
    assert SERVICES.done() == ["charge", "alert", "ship"]


@in_virtual_time
async def test_branch_that_only_went_on_is_neither_named_nor_repeated():
    async with after_outage(busy, broken=["charge"]) as (runtime, handle):
        assert (await repairs(runtime)).later_steps == [ALERT]
        await handle.retry(despite=[ALERT, "billing-pack"])
        await handle
    assert SERVICES.done() == ["charge", "pack", "alert"]


@pytest.mark.parametrize("broken", ["charge", "code"])
@in_virtual_time
async def test_branch_that_went_on_between_two_later_steps_is_kept(broken):
    @durable.workflow("repairs-interleaved")
    async def interleaved(ctx: Context) -> None:
        async def collect() -> None:
            try:
                await ctx.call("billing-charge")
                check_for_bug()
            except Exception:
                await ctx.call(ALERT)
                await ctx.sleep(20)
                await ctx.call("billing-unlock")
                raise

        async def prepare() -> None:
            await ctx.sleep(10)
            await ctx.call("billing-pack")

        await asyncio.gather(collect(), prepare())

    async with after_outage(interleaved, broken=[broken]) as (runtime, handle):
        assert (await repairs(runtime)).later_steps == [ALERT, "billing-unlock"]
        await handle.retry(despite=[ALERT, "billing-unlock"])
        await handle
    assert SERVICES.done() == ["charge", "alert", "pack", "unlock"]


@in_virtual_time
async def test_step_with_once_is_passed_over_only_by_force():
    @durable.function("repairs-return-deposit", once=True)
    async def return_deposit() -> None: ...

    @durable.workflow("repairs-rental")
    async def rental(ctx: Context) -> None:
        try:
            await ctx.call("billing-charge")
        finally:
            await ctx.call(return_deposit)

    async with after_outage(rental, broken=["charge"]) as (_, handle):
        assert "once=True" in await refusal(handle, despite=return_deposit.name)
        await handle.retry(despite=return_deposit.name, force=True)
        await handle


@in_virtual_time
async def test_expired_receive_waits_again_only_if_its_channel_is_named():
    async with after_outage(invoice, "waits", broken=[]) as (_, handle):
        assert f"despite=['approval', '{ALERT}']" in await refusal(handle, despite=ALERT)
        await handle.retry(despite=["approval", ALERT])
        await asyncio.sleep(59)
        await handle.send("approval", True)
        assert await handle == "shipped"
    assert SERVICES.done() == ["charge", "alert", "ship"]


@in_virtual_time
async def test_cancelled_execution_continues_despite_its_clean_up():
    @durable.workflow("repairs-locked")
    async def locked(ctx: Context) -> None:
        try:
            await ctx.receive("go")
        finally:
            await ctx.call("billing-unlock")

    async with after_outage(locked, broken=[], stop="cancel") as (_, handle):
        assert "after it was cancelled (billing-unlock)" in await refusal(handle)
        await handle.retry(despite="billing-unlock")
        await handle.send("go")
        await handle
    assert SERVICES.done() == ["unlock", "unlock"]


@in_virtual_time
async def test_marker_does_not_repeat_the_name_of_a_channel_or_a_key():
    async with durable.open("memory:") as runtime:
        await runtime.submit(sale, "waits", workflow_id="support")
        await settle()
        SERVICES.broken.add("charge")
        handle = await runtime.submit(invoice, "tells")
        await settle()
        await handle.retry(despite=[ALERT, "a-private-channel"])
        names = [entry.name for entry in await handle.journal()]
        assert not any(each.patches for each in await runtime.versions())
    assert names[1:4] == ["(passed over) STATE", "(passed over) SEND", f"(passed over) {ALERT}"]


@pytest.mark.parametrize(("way", "broken"), [("", "ship"), ("", "code"), ("raises later", "code")])
@in_virtual_time
async def test_compensation_is_never_passed_over(way, broken):
    async with after_outage(sale, way, broken=[broken]) as (runtime, handle):
        assert "despite" not in await refusal(handle, despite=["billing-refund", ALERT], force=True)
        assert (await repairs(runtime)).later_steps == []


@pytest.mark.parametrize(
    ("options", "error"), [({"despite": invoice}, TypeError), ({"despite": "a", "from_start": True}, ValueError)]
)
@in_virtual_time
async def test_despite_takes_only_names_and_no_new_start(options, error):
    async with after_outage(invoice, broken=["charge"]) as (runtime, handle):
        for retry in handle.retry, runtime.retry:
            with pytest.raises(error, match="despite"):
                await retry(**options)


@in_virtual_time
async def test_bulk_retry_refuses_the_order_that_has_also_refunded():
    async with after_outage(invoice, "refunds", broken=["ship"]) as (runtime, _):
        SERVICES.broken.add("ship")
        await runtime.submit(invoice, workflow_id="other")
        await settle()
        SERVICES.broken.clear()
        retried = await runtime.retry(despite=ALERT)
    assert retried == ["other"]
    assert "(billing-refund)" in str(retried.refused["order"])


# --- a retry that can mend nothing


@in_virtual_time
async def test_retry_before_the_fix_is_refused():
    async with after_outage(invoice, broken=["code"]) as (_, handle):
        SERVICES.broken.add("code")
        assert "would fail again at once, with KeyError" in await refusal(handle, despite=ALERT)


@in_virtual_time
async def test_steps_after_an_error_of_its_own_code_are_named_even_without_that_code(monkeypatch):
    store = InMemoryStore.open()
    SERVICES.broken.add("code")
    async with await durable.NodeRuntime.make(durable.NodeStorage.make(store)) as node:
        handle = await node.submit(invoice, workflow_id="order")
        await settle()
        with monkeypatch.context() as without_code:
            without_code.delitem(REGISTRY.workflows, invoice.name)
            assert f"({ALERT})" in await refusal(handle)
            await handle.retry(despite=ALERT)
    SERVICES.broken.clear()
    async with await durable.NodeRuntime.make(durable.NodeStorage.make(store)) as node:
        assert await node.handle("order") == "shipped"
    assert SERVICES.done() == ["charge", "alert", "ship"]


@in_virtual_time
async def test_fix_that_does_not_fit_the_journal_never_names_an_earlier_step():
    @durable.workflow("repairs-hotfix")
    async def hotfix(ctx: Context) -> None:
        if "code" not in SERVICES.broken:
            await ctx.call("billing-pack")
        await ctx.call("billing-charge")
        check_for_bug()

    async with after_outage(hotfix, broken=["code"]) as (runtime, handle):
        assert "would diverge" in await refusal(handle, despite="billing-charge")
        assert (await repairs(runtime)).later_steps == []


@pytest.mark.parametrize("children", [[("sale", "")], [("family", [("sale", "")])]], ids=["child", "grandchild"])
@in_virtual_time
async def test_parent_of_a_child_that_has_rolled_back_is_refused_until_the_child_is_repaired(children):
    async with after_outage(family, children, broken=["ship"]) as (runtime, handle):
        assert "did more after the failure (billing-refund)" in await refusal(handle)
        assert "billing-refund" in (await repairs(runtime)).retry
        [child] = await runtime.list(workflow=sale.name)
        await runtime.handle(child.workflow_id).retry(from_start=True)
        await handle.retry()
        assert await ending(handle) is Status.COMPLETED
    assert SERVICES.done() == ["charge", "ship", "refund", "charge", "ship"]


@in_virtual_time
async def test_child_that_refuses_repeats_its_error_while_its_siblings_are_retried():
    async with after_outage(family, [("sale", "")] * 20 + [("invoice", "")], broken=["ship"]) as (runtime, handle):
        assert (await repairs(runtime)).later_steps == [ALERT]
        await handle.retry(despite=ALERT)
        assert await ending(runtime.handle("order/20")) is Status.COMPLETED
        assert "no answer to ship" in (await handle.metadata()).error.message


@in_virtual_time
async def test_names_reach_the_children():
    async with after_outage(wary, "raises", broken=["charge"]) as (runtime, handle):
        assert (await repairs(runtime)).later_steps == [ALERT, "billing-unlock"]
        assert f"({ALERT})" in await refusal(handle, despite="billing-unlock")
        await handle.retry(despite=[ALERT, "billing-unlock"])
        await handle
    assert SERVICES.done() == ["charge", "alert", "unlock", "ship"]


@in_virtual_time
async def test_bulk_retry_of_a_child_retries_the_ancestors_that_have_failed_because_of_it():
    async with after_outage(family, [("family", [("invoice", "")] * 2)], broken=["charge"]) as (runtime, _):
        assert not await runtime.retry(workflow=invoice.name, from_start=True)
        retried = await runtime.retry(workflow=invoice.name, despite=ALERT)
        assert await failure_ids(runtime) == []
    assert retried == ["order"]
    assert not retried.refused


@in_virtual_time
async def test_bulk_retry_leaves_a_child_alone_whose_parent_has_dealt_with_it():
    async with after_outage(wary, "goes on", broken=["charge"]) as (runtime, _):
        retried = await runtime.retry(despite=ALERT)
    assert list(retried.refused) == ["order/0"]


# --- a failed rollback, however the run has ended


@pytest.mark.parametrize("through", ["order", "record", "bulk"])
@in_virtual_time
async def test_caught_failed_rollback_is_listed_until_a_retry_has_finished_it(through):
    async with after_outage(sale, "goes on", broken=["ship", "refund"]) as (runtime, handle):
        [record_id] = await failure_ids(runtime)
        assert (await repairs(runtime, record_id)).finishes_rollback
        assert "has gone on" in str((await runtime.retry()).refused[record_id])
        retries = {"order": handle.retry, "record": runtime.handle(record_id).retry, "bulk": partial(runtime.retry, detached=True)}
        retry = retries[through]
        SERVICES.broken.add("refund")
        await retry()
        assert await failure_ids(runtime) == [record_id]
        SERVICES.broken.clear()
        await retry()
        assert await failure_ids(runtime) == []
        assert (await runtime.totals()).failed == 0
        assert await handle == "not available"
        assert "is COMPLETED" in await refusal(handle)
    assert SERVICES.requests == ["charge", "ship", "refund", "alert", "refund", "refund"]
    assert SERVICES.done().count("refund") == 1


@in_virtual_time
async def test_record_of_a_failed_rollback_never_runs():
    async with after_outage(sale, "goes on", broken=["ship", "refund"]) as (runtime, _):
        record = runtime.handle(*await failure_ids(runtime))
        assert "only stands for" in await refusal(record, from_start=True, force=True)
        with pytest.raises(WorkflowError, match="has no code"):
            await record.fork(0, force=True)


@in_virtual_time
async def test_failed_rollback_of_a_run_that_has_continued_as_new_is_listed():
    async with after_outage(sale, "continues", broken=["ship", "refund"]) as (runtime, _):
        assert "undo the step by hand" in await refusal(runtime.handle(*await failure_ids(runtime)))


@in_virtual_time
async def test_finished_rollback_never_changes_the_result():
    async with after_outage(sale, "goes on", broken=["ship", "refund"]) as (_, handle):
        SERVICES.broken.add("result")
        assert "with the result that it has" in await refusal(handle)


@in_virtual_time
async def test_cancelled_order_whose_code_has_caught_the_failed_rollback_stays_cancelled():
    async with after_outage(sale, "swallows the cancel", broken=["refund"], stop="cancel") as (runtime, handle):
        assert len(await runtime.retry(detached=True)) == 1
        assert await failure_ids(runtime) == []
        assert await handle.status() is Status.CANCELLED
    assert SERVICES.requests == ["charge", "refund", "alert", "refund"]


@pytest.mark.parametrize("stop", ["cancel", "terminate"])
@pytest.mark.parametrize("children", [[("sale", "waits")], [("family", [("sale", "waits")])]], ids=["child", "grandchild"])
@in_virtual_time
async def test_cancelled_parent_stays_cancelled_while_the_rollback_of_its_child_is_finished(children, stop):
    async with after_outage(family, children, broken=["refund"], stop=stop) as (runtime, handle):
        before = await handle.metadata()
        assert (await repairs(runtime)).finishes_rollback
        for _ in range(2):
            await handle.retry(request_id="once")
            assert await failure_ids(runtime) == []
        assert await handle.metadata() == before
        assert "after it was cancelled (billing-refund)" in await refusal(handle)
    assert SERVICES.requests == ["charge", "refund", "refund"]


# --- an outage while it lasts


@in_virtual_time
async def test_cancel_by_text_searches_the_error_that_is_being_retried_only_if_asked():
    @durable.workflow("repairs-stubborn")
    async def stubborn(ctx: Context, customer: str) -> None:
        await ctx.call("billing-charge", retry=RetryPolicy())

    SERVICES.broken.add("charge")
    async with durable.open("memory:") as runtime:
        for number, customer in enumerate(["The Answer Ltd", "Ada"]):
            await runtime.submit(stubborn, customer, f"order-{number}")
        await asyncio.sleep(30)
        assert await runtime.cancel(workflow=stubborn.name, text="answer") == ["order-0"]
        assert await runtime.cancel(workflow=stubborn.name, text="answer", status="retrying") == ["order-1"]


# --- the retry policy


@pytest.mark.parametrize(
    "policy",
    [RetryPolicy(max_attempts=3, initial_delay=10, jitter=0), RetryPolicy(deadline=25, initial_delay=10, factor=1, jitter=0)],
)
@in_virtual_time
async def test_retry_gives_the_whole_policy_again_even_across_a_restart(policy):
    @durable.workflow("repairs-persistent")
    async def persistent(ctx: Context) -> None:
        await ctx.call("billing-charge", retry=policy)

    store = InMemoryStore.open()
    SERVICES.broken.add("charge")
    async with await durable.NodeRuntime.make(durable.NodeStorage.make(store)) as node:
        handle = await node.submit(persistent, workflow_id="order")
        await settle()
        first_count = len(SERVICES.requests)
        await handle.retry()
        await asyncio.sleep(5)
    async with await durable.NodeRuntime.make(durable.NodeStorage.make(store)) as node:
        assert await ending(node.handle("order")) is Status.FAILED
    assert first_count == 3
    assert len(SERVICES.requests) == 6
    assert SERVICES.done() == ["charge"]


# --- a crash at every write


def repair_with_crash(workflow, input, broken, death):
    """Fail an order and repair it. Return its failures afterwards, and how many writes that took."""
    SERVICES.__init__(broken=set(broken))
    store = InMemoryStore.open()
    witness = lives.Witness()
    nodes = []

    async def live(death):
        log = lives.MortalLog(store, witness, death, 5000)
        config = durable.NodeConfig(declare_schedules=False)
        node = await durable.NodeRuntime.make(durable.NodeStorage.make(store), config, log=log, entropy=lives.ConstantEntropy())
        nodes.append(node)
        handle = await node.submit(workflow, input, workflow_id="order")
        await settle()
        SERVICES.broken.clear()
        await handle.retry(despite=[ALERT, "billing-unlock"], request_id="repair")
        return await failure_ids(node)

    for life, each_death in enumerate([death, None]):
        loop = virtual.VirtualLoop(elapsed_s=life * 10_000)
        loop.set_exception_handler(lambda *_: None)
        with suppress(lives.Crash):
            failures = loop.run_until_complete(live(each_death))
        lives._bury(nodes.pop())
        lives._freeze(loop)
    return failures, witness.writes


@pytest.mark.parametrize(
    ("workflow", "input", "broken", "actions"),
    [
        (invoice, "locks", ["charge"], ["charge", "alert", "unlock", "ship", "unlock"]),
        (wary, "raises", ["charge"], ["charge", "alert", "unlock", "ship"]),
        (sale, "goes on", ["ship", "refund"], ["charge", "ship", "refund", "alert"]),
    ],
)
def test_repair_survives_a_crash_at_every_write(workflow, input, broken, actions):
    _, write_count = repair_with_crash(workflow, input, broken, None)
    for death in itertools.starmap(lives.Death, itertools.product(range(1, write_count + 1), (False, True))):
        failures, _ = repair_with_crash(workflow, input, broken, death)
        assert failures == [], death
        assert SERVICES.done() == actions, death
