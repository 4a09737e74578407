"""A bulk retry acts on exactly the failures that it has counted, and the chart leads to them."""

import asyncio

import pytest
from support.memory_nodes import in_virtual_time
from support.ui_tabs import BANK, LEDGER, Tab, fail, sell

import durable
from durable.ui import chart

HOUR_S = 3600


@pytest.fixture(autouse=True)
def empty_ledger() -> None:
    LEDGER.clear()


@durable.workflow("bulk-checkout")
async def checkout(ctx: durable.Context, sends_invoice: bool) -> None:
    try:
        await ctx.start(sell, "child", workflow_id="child")
    except durable.WorkflowFailed:
        if not sends_invoice:
            raise


async def charged() -> list[str]:
    await asyncio.sleep(60)
    return sorted(LEDGER)


@in_virtual_time
async def test_hour_error_and_text_all_apply_and_are_named() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "visa-early")
        await asyncio.sleep(5 * HOUR_S)
        await fail(runtime, "visa-late", "visa-courier", "visa declined after a ConnectionError", "cash")
        tab = await Tab(runtime).open("/?tab=failed")
        await tab.open(tab.page.select(".strip a")[-1]["href"])
        await tab.follow("ConnectionError", ".kinds a")
        await tab.press("Filter", text="visa")
        await tab.follow("Retry all")
        assert "with the error ConnectionError, with “visa” in the id, input or error, in the hour from" in tab.said
        await tab.press("Retry 1 execution")
        assert await charged() == ["visa-late"]


@in_virtual_time
async def test_failure_after_the_count_is_left_alone_and_a_resend_does_nothing() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "seen")
        tab = await Tab(runtime).open("/retry")
        await asyncio.sleep(60)
        await fail(runtime, "unseen")
        BANK["is_up"] = False
        request = tab.filled("Retry 1")
        assert (await tab.open(**request)).said == "Retried 1 execution."
        await asyncio.sleep(60)
        BANK["is_up"] = True
        assert (await tab.open(**request)).said.startswith("Nothing was retried")
        assert await charged() == []


@in_virtual_time
async def test_set_that_has_changed_is_counted_again() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a", "b")
        tab = await Tab(runtime).open("/retry")
        await runtime.handle("a").forget()
        await tab.press("Retry 2")
        assert await charged() == []
        await tab.press("Retry 1")
        assert await charged() == ["b"]


@in_virtual_time
async def test_of_two_operators_at_once_only_one_is_told_that_she_has_retried() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a", "b")
        tab = await Tab(runtime).open("/retry")
        request = tab.filled("Retry 2")

        async def press() -> bool:
            return (await tab.open(**request)).is_green

        assert sorted(await asyncio.gather(press(), press())) == [False, True]


@in_virtual_time
async def test_ticked_child_is_refused_if_its_parent_has_sent_an_invoice() -> None:
    async with durable.open("memory:") as runtime:
        BANK["is_up"] = False
        await (await runtime.submit(checkout, True))
        await fail(runtime, "plain")
        tab = await Tab(runtime).open("/?tab=failed")
        assert "child of bulk-checkout" in tab.text()
        tab.tick_all()
        assert (await tab.press("Retry selected")).said.startswith("1 retried, 1 refused")
        assert await charged() == ["plain"]


@in_virtual_time
async def test_notice_accounts_for_a_child_that_is_retried_through_its_parent() -> None:
    async with durable.open("memory:") as runtime:
        BANK["is_up"] = False
        await runtime.submit(checkout, False)
        await asyncio.sleep(60)
        BANK["is_up"] = True
        tab = await Tab(runtime).open("/retry")
        assert "1 more" in (await tab.press("Retry 2")).said
        assert await charged() == ["child"]


@in_virtual_time
async def test_ticked_row_that_has_failed_again_is_refused() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a")
        tab = await Tab(runtime).open("/?tab=failed")
        await asyncio.sleep(60)
        BANK["is_up"] = False
        await runtime.handle("a").retry()
        await asyncio.sleep(60)
        tab.tick_all()
        assert "has changed since the list was shown" in (await tab.press("Retry selected")).said


@in_virtual_time
async def test_retry_without_a_ticked_row_is_no_success() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a")
        tab = await Tab(runtime).open("/?tab=failed")
        assert not (await tab.press("Retry selected")).is_green


@in_virtual_time
async def test_chart_shows_an_outage_behind_a_flood_and_shades_the_flood(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chart, "PAGE", 5)
    async with durable.open("memory:") as runtime:
        await fail(runtime, "outage-1", "outage-2")
        await asyncio.sleep(5 * HOUR_S)
        await fail(runtime, *(f"declined-{number}" for number in range(100)))
        tab = await Tab(runtime).open("/?tab=failed")
        assert [each.text.partition(": ")[2] for each in tab.page.select("[name=hour] option")] == [
            "",
            "10 or more failed",
            "2 failed",
        ]
        assert len(tab.page.select(".uncounted")) == 1


@in_virtual_time
async def test_chart_shades_the_hours_that_it_has_not_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chart, "PAGE", 1)
    async with durable.open("memory:") as runtime:
        for number in range(10):
            await asyncio.sleep(HOUR_S)
            await fail(runtime, f"order-{number}")
        tab = await Tab(runtime).open("/?tab=failed")
        assert len(tab.page.select(".uncounted")) == chart.HOURS - chart.PAGES_MAX + 1
        assert "shaded hours" in tab.text("figcaption")


@in_virtual_time
async def test_list_of_one_error_reads_past_many_whose_names_contain_it() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "bank")
        await asyncio.sleep(60)
        await fail(runtime, *(f"courier-{number}" for number in range(120)))
        assert (await Tab(runtime).open("/?tab=failed&error=ConnectionError")).text("a.id") == "bank"


@in_virtual_time
async def test_second_confirmation_covers_a_set_that_has_shrunk_again() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a", "b", "c")
        tab = await Tab(runtime).open("/retry")
        for workflow_id in "a", "b":
            await runtime.handle(workflow_id).forget()
            await tab.press(r"Retry \d")
        assert tab.said == "Retried 1 execution."


@in_virtual_time
async def test_id_that_is_too_long_for_a_fork_is_retried() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "x" * 510)
        tab = await Tab(runtime).open("/retry")
        assert (await tab.press("Retry 1")).is_green
