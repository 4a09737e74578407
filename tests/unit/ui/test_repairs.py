"""No message or button advises a second charge after a failed refund, and the page can repair detached children."""

import asyncio
from contextlib import asynccontextmanager, suppress

import httpx
import pytest
from support.memory_nodes import asynchronous

import durable
import durable.ui
from durable import Context
from durable.testing import run

BANK = {"is_up": False}


@durable.function("repairs-charge")
async def charge() -> None:
    pass


@durable.function("repairs-refund")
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


@pytest.mark.parametrize("way", ["fails", "has a task group", "raises another error"])
def test_the_refusal_after_a_failed_refund_advises_only_to_undo_the_step_by_hand(story, way):
    [refusal] = story(order, way, retries=1)
    assert "Undo that step by hand. Do not start the execution again or fork it" in refusal


def test_a_refund_whose_error_is_hidden_is_named_before_any_other_advice(story):
    [refusal] = story(order, "hides the error", retries=1)
    assert "Nothing was changed. The call repairs-refund did not succeed" in refusal


@pytest.mark.parametrize("retries", [0, 1])
@pytest.mark.parametrize(
    "way", ["fails", "raises another error", "is a parent", "is a grandparent", "is a parent that fails later"]
)
@asynchronous
async def test_the_page_offers_no_new_start_and_no_fork(story, tmp_path, way, retries):
    story(order, way, retries=retries)
    async with page_of(tmp_path) as page:
        text = (await page.get("/execution?id=order-7")).text
    assert "Undo that step by hand" in text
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
        refusal = await page.post("/retry", data={"all": "yes"})
        assert "0 retried, 3 refused" in refusal.text
        assert 'name="all" value="detached"' in refusal.text
        assert (await page.post("/retry", data={"all": "detached"})).headers["location"].endswith("done=3")
