"""The operator vouches for each step that has followed a failure, and a second form never covers more than the first."""

import asyncio

import pytest
from support.memory_nodes import in_virtual_time
from support.ui_incidents import invoice, night, parent, saga_order
from support.ui_tabs import BANK, LEDGER, Tab, fork_as_release_13

import durable
from durable import Status


@pytest.fixture(autouse=True)
def outage() -> None:
    LEDGER.clear()
    BANK["is_up"] = False


async def end_outage() -> None:
    await asyncio.sleep(60)
    BANK["is_up"] = True
    LEDGER.clear()


async def charged() -> list[str]:
    await asyncio.sleep(60)
    return sorted(LEDGER)


@in_virtual_time
async def test_one_execution_is_retried_only_when_every_step_is_ticked() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(invoice, "refunds", "order")
        await end_outage()
        tab = await Tab(runtime).open("/execution?id=order")
        assert not tab.page.select("[checked]")
        tab.tick("incidents-mark-failed")
        assert (await tab.press("Retry despite")).said.startswith("That was refused")
        await tab.follow("Back")
        tab.tick("incidents-mark-failed")
        tab.tick("tabs-note")
        assert (await tab.press("Retry despite")).is_green
        assert await charged() == ["order"]


@in_virtual_time
async def test_compensation_is_not_offered() -> None:
    async with durable.open("memory:") as runtime:
        BANK["is_up"] = True
        await runtime.submit(saga_order, "fails", "order")
        await asyncio.sleep(60)
        assert "Retry despite" not in (await Tab(runtime).open("/execution?id=order")).text()
        assert not (await (await Tab(runtime).open("/retry")).press("Retry 1")).page.select("main form")


@pytest.mark.parametrize("way", ["ticked", "all"])
@in_virtual_time
async def test_bulk_retry_offers_the_steps_and_leaves_a_refund_and_a_later_failure_alone(way: str) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit_many(invoice, {"a": "", "b": "", "refunded": "refunds"})
        await asyncio.sleep(60)
        tab = await Tab(runtime).open("/?tab=failed" if way == "ticked" else "/retry")
        tab.tick_all()
        await tab.press("Retry (selected|3)")
        assert tab.text("label") == "incidents-mark-failed tabs-note"
        assert not tab.page.select("[checked]")
        await runtime.submit(invoice, "", "later")
        await end_outage()
        tab.tick("incidents-mark-failed")
        await tab.press("Retry despite")
        if way == "all":
            await tab.press("Retry 3")
        assert tab.said.startswith("2 retried, 1 refused")
        assert sorted(tab.text("a.id").split()) == ["a", "b", "refunded"]
        assert await charged() == ["a", "b"]


@pytest.mark.parametrize("way", ["ticked", "all"])
@in_virtual_time
async def test_resent_follow_up_does_not_retry_what_has_failed_again(way: str) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(invoice, "", "order")
        await asyncio.sleep(60)
        tab = await Tab(runtime).open("/?tab=failed" if way == "ticked" else "/retry")
        tab.tick_all()
        (await tab.press("Retry (selected|1)")).tick("incidents-mark-failed")
        if way == "all":
            await tab.press("Retry despite")
        request = tab.filled("Retry (despite|1)")
        assert (await tab.open(**request)).is_green
        await end_outage()
        assert (await tab.open(**request)).said.startswith("Nothing was retried")
        assert await charged() == []


@in_virtual_time
async def test_detached_children_that_fail_after_the_count_stay_out() -> None:
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(night))
        await asyncio.sleep(60)
        await runtime.handle("child-0").send("go", None)
        await asyncio.sleep(60)
        tab = await (await Tab(runtime).open("/retry")).press("Retry 1")
        await runtime.handle("child-1").send("go", None)
        await end_outage()
        await (await tab.press("Retry detached")).press("Retry 1")
        assert await charged() == ["child-0"]


@pytest.mark.parametrize("way", ["ticked", "all"])
@in_virtual_time
async def test_child_of_a_forked_parent_is_left_out(way: str) -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(parent, workflow_id="order")
        await end_outage()
        await fork_as_release_13(runtime, "order")
        await asyncio.sleep(60)
        tab = await Tab(runtime).open(f"/{'retry' * (way == 'all')}?tab=failed&workflow=tabs-sell")
        if way == "ticked":
            tab.tick_all()
            await tab.press("Retry selected")
        assert "fork" in tab.said
        assert await runtime.handle("order").status() is Status.FAILED


@durable.workflow("despite-late-parent")
async def late_parent(ctx: durable.Context) -> None:
    try:
        await ctx.start(invoice, "", workflow_id="child")
    finally:
        await ctx.sleep(20)


@in_virtual_time
async def test_parent_that_a_retry_has_added_does_not_widen_the_span() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(late_parent, workflow_id="parent")
        await asyncio.sleep(5)
        tab = await Tab(runtime).open("/retry")
        await runtime.submit(invoice, "", "unseen")
        await end_outage()
        (await tab.press("Retry 1")).tick("incidents-mark-failed")
        await (await tab.press("Retry despite")).press("Retry 1")
        assert await charged() == ["child"]
