"""A form acts once, on the state that its page has shown, and the notice reports the outcome."""

import asyncio
from contextlib import suppress
from decimal import Decimal
from unittest.mock import Mock

import pytest
from support.memory_nodes import in_virtual_time, own_schedules
from support.ui_tabs import BANK, LEDGER, Tab, bill, charge, fail, fork_as_release_13, loan, long_error, note

import durable
from durable import Context, Status


@pytest.fixture(autouse=True)
def empty_ledger(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    LEDGER.clear()


@durable.workflow("actions-no-stock")
async def no_stock(ctx: Context) -> None:
    await ctx.call(note, "charge")
    raise LookupError("no stock")


@durable.workflow("actions-side-by-side")
async def side_by_side(ctx: Context) -> list[bool]:
    return list(await asyncio.gather(ctx.receive("approval", bool), ctx.receive("approval", bool)))


@durable.workflow("actions-items")
async def items(ctx: Context, has_steps_between: bool) -> int:
    for number in range(100):
        with suppress(TimeoutError):
            await ctx.receive("approval", bool, timeout=100)
            return number
        if has_steps_between:
            await ctx.call(note, "skipped")
    return -1


@durable.workflow("actions-counter")
async def counter(ctx: Context) -> None:
    await ctx.call(note, str(await ctx.receive("coin", Decimal)))
    ctx.continue_as_new()


@durable.function("actions-refund")
async def refund() -> None:
    LEDGER.append("refund")


@durable.workflow("actions-refunds")
async def refunds(ctx: Context) -> None:
    try:
        await ctx.call(charge, "order")
    except ConnectionError:
        await ctx.call(refund)
        raise


@durable.workflow("actions-saga")
async def saga_order(ctx: Context) -> None:
    async with ctx.saga() as saga:
        await saga.call(note, "charge", undo=refund)
        await ctx.receive("address")


@durable.workflow("actions-completes")
async def completes(ctx: Context) -> None:
    await ctx.call(note, "charge")


async def page_of(runtime, workflow_id: str = "order") -> Tab:
    await asyncio.sleep(60)
    return await Tab(runtime).open(f"/execution?id={workflow_id}")


async def twice(tab: Tab, request: dict) -> None:
    for _ in range(2):
        await tab.open(**request)
        await asyncio.sleep(60)


@pytest.mark.parametrize("workflow", [loan, side_by_side])
@in_virtual_time
async def test_resent_answer_counts_once_and_the_next_question_can_be_answered(workflow) -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(workflow, workflow_id="order")
        tab = await page_of(runtime)
        await twice(tab, tab.filled("Send", value="true"))
        assert "answered already" in tab.said
        assert await handle.status() is Status.WAITING
        assert (await (await page_of(runtime)).press("Send", value="true")).said == "The message was received."
        assert await handle == [True, True]


@pytest.mark.parametrize("is_paused", [False, True])
@in_virtual_time
async def test_second_operator_learns_the_first_answer_and_keeps_her_text(is_paused: bool) -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(loan, workflow_id="order")
        first, second = await page_of(runtime), await page_of(runtime)
        if is_paused:
            await handle.pause()
        await first.press("Send", value="false")
        assert "Its answer is false" in (await second.press("Send", value="true")).said
        await handle.resume()
        await asyncio.sleep(60)
        assert await handle.status() is Status.WAITING
        await second.press("Send it as a further message")
        assert await handle == [False, True]


@in_virtual_time
async def test_answers_through_two_servers_at_once_count_once() -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(loan, workflow_id="order")
        first, second = await page_of(runtime), await page_of(runtime)
        await asyncio.gather(first.press("Send", value="false"), second.press("Send", value="true"))
        await asyncio.sleep(60)
        assert await handle.status() is Status.WAITING


@pytest.mark.parametrize("has_steps_between", [False, True])
@in_virtual_time
async def test_late_answer_is_confirmed_only_if_the_workflow_has_done_other_work(has_steps_between: bool) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(items, has_steps_between, "order")
        tab = await page_of(runtime)
        await asyncio.sleep(100)
        await tab.press("Send", value="true")
        assert ("has moved on" in tab.said) == has_steps_between
        assert tab.is_green != has_steps_between


@in_virtual_time
async def test_answer_counts_once_across_continue_as_new_and_keeps_its_digits() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(counter, workflow_id="order")
        tab = await page_of(runtime)
        await twice(tab, tab.filled("Send", value="0.10"))
        assert "answered already" in tab.said
        assert LEDGER == ["0.10"]


@pytest.mark.parametrize(("text", "reason"), [('"yes"', "set aside"), ("yes", "not JSON")])
@in_virtual_time
async def test_wrong_message_is_refused_with_her_text_and_can_be_corrected(text: str, reason: str) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(loan, workflow_id="order")
        tab = await page_of(runtime)
        assert reason in (await tab.press("Send", value=text)).said
        assert tab.page.select_one("[name=value]")["value"] == text
        assert (await tab.press("Send", value="true")).is_green


@in_virtual_time
async def test_message_that_no_step_takes_is_amber_stays_in_sight_and_counts_once() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(loan, workflow_id="order")
        tab = await page_of(runtime)
        tab.page.select_one(".card").decompose()
        request = tab.filled("Send", channel="aproval", value="true")
        assert not (await tab.open(**request)).is_green
        assert "Nothing was sent" in (await tab.open(**request)).said
        assert (await page_of(runtime)).text("#recorded") == "No step has received the message true in the channel aproval ."


@in_virtual_time
async def test_stale_retry_does_not_revive_a_terminated_order_and_a_fresh_page_asks_first() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "order")
        stale = await page_of(runtime)
        await runtime.handle("order").retry()
        await runtime.handle("order").terminate("fraud")
        assert "is cancelled now" in (await stale.press("Retry$")).said
        assert "was terminated" in (await page_of(runtime)).text("details#retry")


@in_virtual_time
async def test_resent_restart_charges_once() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(no_stock, workflow_id="order")
        tab = await page_of(runtime)
        await twice(tab, tab.filled("Retry from the start"))
        assert LEDGER == ["charge"] * 2


@in_virtual_time
async def test_second_fork_has_to_be_confirmed() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(completes, workflow_id="order")
        first, second = await page_of(runtime), await page_of(runtime)
        await twice(first, first.filled("Fork"))
        assert "forked already" in (await second.press("Fork")).said
        assert LEDGER == ["charge"] * 2
        await twice(second, second.filled("Fork again"))
        assert LEDGER == ["charge"] * 3


@pytest.mark.parametrize("way", ["its page", "ticked", "all"])
@in_virtual_time
async def test_forked_order_is_not_retried_unasked(way: str) -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "order")
        await fork_as_release_13(runtime, "order")
        tab = await page_of(runtime)
        if way == "its page":
            await tab.press("Retry$")
        elif way == "ticked":
            (await tab.open("/?tab=failed")).tick_all()
            await tab.press("Retry selected")
        else:
            await tab.open("/retry")
        assert "fork" in tab.said
        await asyncio.sleep(60)
        assert LEDGER == ["order"]


@in_virtual_time
async def test_form_for_any_channel_does_not_repeat_a_colleagues_answer_unasked() -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(loan, workflow_id="order")
        tab = await page_of(runtime)
        tab.page.select_one(".card").decompose()
        await handle.send("approval", True)
        await asyncio.sleep(60)
        assert "Nothing was sent" in (await tab.press("Send", channel="approval", value="true")).said
        assert (await tab.press("Send it as a further message")).is_green


@pytest.mark.parametrize("address", ["/schedules", "/execution?id=schedule:eu"])
@in_virtual_time
async def test_second_run_by_hand_has_to_be_confirmed(address: str) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.schedule("eu", bill, "Europe", cron="0 0 29 2 *")
        first, second = await Tab(runtime).open(address), await Tab(runtime).open(address)
        await twice(first, first.filled("Run now"))
        assert "was started by hand 2 min ago" in (await second.press("Run now")).said
        assert LEDGER == ["Europe"]
        await twice(second, second.filled("Run once more"))
        assert LEDGER == ["Europe"] * 2
        assert (await (await first.open(address)).press("Run now")).is_green


@in_virtual_time
async def test_schedule_links_to_its_own_runs() -> None:
    async with durable.open("memory:") as runtime:
        for name in "bill", "rebill", "bill/eu":
            await runtime.schedule(name, bill, cron="0 0 29 2 *")
        own, *_ = [await runtime.trigger(name) for name in ("bill", "rebill", "bill/eu")]
        tab = await page_of(runtime, "schedule:bill")
        assert (await tab.follow("list")).text("a.id") == own.workflow_id


@pytest.mark.parametrize("button", ["Cancel", "Terminate"])
@in_virtual_time
async def test_stop_of_an_order_that_has_completed_is_refused(button: str) -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(saga_order, workflow_id="order")
        tab = await page_of(runtime)
        await handle.send("address", "12 Mill Lane")
        await handle
        assert "is completed now. Nothing was done" in (await tab.press(button)).said


@in_virtual_time
async def test_second_pause_has_nothing_to_do() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(loan, workflow_id="order")
        tab = await page_of(runtime)
        await twice(tab, tab.filled("Pause"))
        assert tab.said.startswith("Nothing was done")


@in_virtual_time
async def test_no_plain_retry_is_offered_after_a_refund_and_the_page_says_why() -> None:
    async with durable.open("memory:") as runtime:
        BANK["is_up"] = False
        await runtime.submit(refunds, workflow_id="order")
        tab = await page_of(runtime)
        assert tab.text("#actions button") == "Retry despite later steps Retry from the start Delete"
        assert "A payment or a refund is not" in tab.text("#retry")
        assert "did more after the failure (actions-refund)" in tab.text(".why")
        assert LEDGER == ["refund"]


@pytest.mark.parametrize(("stop", "buttons"), [("cancel", "Retry from the start Delete"), ("terminate", "Continue Delete")])
@in_virtual_time
async def test_stopped_saga_offers_only_the_repairs_that_would_be_accepted(stop: str, buttons: str) -> None:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(saga_order, workflow_id="order")
        await asyncio.sleep(60)
        await getattr(handle, stop)()
        tab = await page_of(runtime)
        assert tab.text("#actions button") == buttons
        assert not tab.page.select("form[action*='do/fork']")


@in_virtual_time
async def test_form_that_the_store_has_not_answered_can_be_sent_again(monkeypatch: pytest.MonkeyPatch) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(loan, workflow_id="order")
        tab = await page_of(runtime)
        with monkeypatch.context() as patch:
            patch.setattr(runtime, "handle", Mock(side_effect=durable.ClusterError("no node answers")))
            assert "Nothing was done" in (await tab.press("Send", value="true")).said
        assert (await tab.press("Send it again")).said == "The message was received."


@in_virtual_time
async def test_long_error_is_folded_with_a_mark() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(long_error, workflow_id="order")
        tab = await page_of(runtime)
        assert tab.text(".error .message") == "ValueError line line line line…"
        assert tab.text(".error details").endswith("the end")
