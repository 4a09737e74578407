"""The page finishes a failed rollback, advises no second charge, and can repair detached children."""

import asyncio
from contextlib import asynccontextmanager, suppress

import httpx
import pytest
from support import ui_incidents, ui_tabs
from support.memory_nodes import asynchronous, in_virtual_time
from support.ui_tabs import Tab

import durable
import durable.ui
from durable import Context
from durable.testing import run

BANK = {"is_up": False}


@durable.function("repairs-charge")
async def charge() -> None:
    pass


@durable.function("repairs-refund", retry=durable.RetryPolicy(max_attempts=1))
async def refund() -> None:
    await asyncio.sleep(10)
    if not BANK["is_up"]:
        raise ConnectionError("the bank is down")


@durable.workflow("repairs-order")
async def order(ctx: Context, way: str) -> None:
    async def buy() -> None:
        async with ctx.saga() as saga:
            await saga.call(charge, undo=refund)
            await ctx.receive("stock", timeout=60)

    if way == "is a parent":
        await ctx.start(order, "fails")
    if way == "is a grandparent":
        await ctx.start(order, "is a parent")
    if way == "is a parent that fails later":
        with suppress(durable.WorkflowFailed):
            await ctx.start(order, "fails")
        raise LookupError("one order has failed")
    if way == "has a task group":
        async with asyncio.TaskGroup() as group:
            group.create_task(buy())
    try:
        await buy()
    except durable.SagaRollbackFailed:
        if way == "raises another error":
            raise LookupError("a person is needed")  # noqa: B904
        if way == "hides the error":
            raise LookupError("a person is needed") from None
        raise


@durable.workflow("repairs-refunds")
async def refunds(ctx: Context) -> None:
    await ctx.call(refund)


@durable.workflow("repairs-waits")
async def waits(ctx: Context) -> None:
    await ctx.receive("stock")


@durable.workflow("repairs-night")
async def night(ctx: Context) -> None:
    for number in range(3):
        ctx.start(refunds, workflow_id=f"child-{number}", detached=True)


@pytest.fixture
def story(tmp_path):
    """Run a workflow in virtual time, and retry it. Return the refusals."""

    def story(workflow, *input, retries=0, bank_is_up=False):
        async def main():
            refusals = []
            async with durable.open(tmp_path) as runtime:
                handle = await runtime.submit(workflow, *input, workflow_id="order-7")
                await asyncio.sleep(3600)
                for _ in range(retries):
                    try:
                        await handle.retry()
                    except durable.WorkflowError as refusal:
                        refusals.append(str(refusal))
                    await asyncio.sleep(3600)
            return refusals

        BANK["is_up"] = bank_is_up
        return run(main())

    return story


@asynccontextmanager
async def page_of(folder):
    async with durable.open(folder, durable.NodeConfig(drain=0)) as runtime:
        transport = httpx.ASGITransport(durable.ui.app(runtime, allow=lambda request: True))
        async with httpx.AsyncClient(transport=transport, base_url="http://shop", headers={"Origin": "http://shop"}) as page:
            yield page


@pytest.mark.parametrize("way", ["fails", "has a task group", "raises another error", "hides the error", "is a grandparent"])
@asynchronous
async def test_the_retry_button_finishes_the_rollback_and_then_the_page_offers_a_new_start(story, tmp_path, way):
    story(order, way)
    BANK["is_up"] = True
    async with page_of(tmp_path) as page:
        assert "Finish the rollback" in (await page.get("/execution?id=order-7")).text
        assert (await page.post("/do/retry?id=order-7")).status_code == 303
    story(order, way, bank_is_up=True)
    async with page_of(tmp_path) as page:
        text = (await page.get("/execution?id=order-7")).text
    assert "A compensation has failed" not in text
    assert "Last attempt" not in text
    assert "do/restart" in text


@asynchronous
async def test_the_page_offers_no_fork_of_an_open_execution(story, tmp_path):
    story(waits)
    async with page_of(tmp_path) as page:
        assert "do/fork" not in (await page.get("/execution?id=order-7")).text


@pytest.mark.parametrize("retries", [0, 1])
@pytest.mark.parametrize(
    "way", ["fails", "raises another error", "is a parent", "is a grandparent", "is a parent that fails later"]
)
@asynchronous
async def test_the_page_offers_no_new_start_and_no_fork(story, tmp_path, way, retries):
    story(order, way, retries=retries)
    async with page_of(tmp_path) as page:
        text = (await page.get("/execution?id=order-7")).text
    assert "A compensation has failed" in text
    assert "do/restart" not in text
    assert "do/fork" not in text


@asynchronous
async def test_a_new_start_is_still_offered_after_a_refund_that_has_succeeded(story, tmp_path):
    [refusal] = story(order, "fails", retries=1, bank_is_up=True)
    assert "Retry it from the start" in refusal
    async with page_of(tmp_path) as page:
        assert "do/restart" in (await page.get("/execution?id=order-7")).text


@asynchronous
async def test_retry_all_offers_a_button_for_the_detached_children_that_it_refuses(story, tmp_path):
    story(night)
    async with page_of(tmp_path) as page:
        assert (await page.get("/execution?id=order-7")).text.count("on its own") == 3
    async with durable.open(tmp_path, durable.NodeConfig(drain=0)) as runtime:
        tab = await Tab(runtime).open("/retry")
        assert (await tab.press("Retry 3")).said.startswith("0 retried, 3 refused")
        await tab.press("Retry detached children")
        assert (await tab.press("Retry 3")).said == "Retried 3 executions."


@pytest.fixture
def ledger():
    """The ledger of the shop in `ui_incidents`, whose bank is down."""
    ui_tabs.BANK["is_up"] = False
    ui_tabs.LEDGER.clear()
    return ui_tabs.LEDGER


@pytest.mark.parametrize("way", ["its page", "the failures"])
@in_virtual_time
async def test_failed_rollback_of_a_completed_order_is_finished(ledger, way):
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(ui_incidents.saga_order, "completes", "order")
        await asyncio.sleep(60)
        ui_tabs.BANK["is_up"] = True
        if way == "its page":
            await (await Tab(runtime).open("/execution?id=order")).press("Finish the rollback")
        else:
            tab = await Tab(runtime).open("/retry")
            for button in "Retry 1", "Retry detached children too", "Retry 1":
                assert ledger == ["charge"]
                await tab.press(button)
        await asyncio.sleep(60)
        assert ledger == ["charge", "refund"]
        assert await handle.status() is durable.Status.COMPLETED


@in_virtual_time
async def test_stale_button_for_a_rollback_does_not_continue_a_cancelled_parent(ledger):
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(ui_incidents.saga_parent, "waits", "order")
        await asyncio.sleep(60)
        await handle.cancel()
        await asyncio.sleep(60)
        stale = await Tab(runtime).open("/execution?id=order")
        ui_tabs.BANK["is_up"] = True
        await runtime.handle("order-child").retry()
        await asyncio.sleep(60)
        assert "Nothing was done" in (await stale.press("Finish the rollback")).said
        assert await handle.status() is durable.Status.CANCELLED
