"""The manual's patterns hold with equal inputs, a failure and a cancel."""

import asyncio
import runpy
from contextlib import nullcontext
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.memory_nodes import in_virtual_time, open_node

import durable

EXAMPLES = Path(__file__).parents[2] / "book/examples"
LATER = datetime(2040, 1, 1, tzinfo=UTC)
INPUTS = {
    "track": "parcel",
    "track_for": 60,
    "remind": LATER,
    "album": ["cat"] * 5,
    "cart": None,
    "kiosk": None,
    "slideshow": ["cat"] * 2,
    "persist": "event",
    "event": None,
    "preorder": "launch",
}


@pytest.fixture
def patterns(own_registrations):
    """The page's program. Its `resize` takes ten seconds, fails for "broken", and notes each photo that it has finished."""
    program = SimpleNamespace(**runpy.run_path(str(EXAMPLES / "patterns.py"), run_name="patterns"), resized=[])

    async def resize(photo):
        if photo == "broken":
            raise ValueError("not a photo")
        await asyncio.sleep(10)
        program.resized.append(photo)
        return f"small-{photo}"

    program.resize.body = resize
    return program


@pytest.mark.parametrize("name", INPUTS)
@in_virtual_time
async def test_cancel_ends_a_pattern_and_all_its_work(patterns, name):
    async with await open_node() as node:
        await node.submit(patterns.event, workflow_id="launch")
        handle = await node.submit(getattr(patterns, name), INPUTS[name])
        await asyncio.sleep(1)
        await handle.cancel()
        await asyncio.sleep(100)
        assert [each.workflow_id for each in await node.list() if each.status is not durable.Status.CANCELLED] == ["launch"]
    assert patterns.resized == []


@pytest.mark.parametrize("name", ["album", "slideshow"])
@in_virtual_time
async def test_equal_photos_are_each_resized(patterns, name):
    async with await open_node() as node:
        await (await node.submit(getattr(patterns, name), ["cat"] * 5))
    assert patterns.resized == ["cat"] * 5


@pytest.mark.parametrize("name", ["album", "slideshow"])
@in_virtual_time
async def test_broken_photo_fails_the_execution_and_stops_the_others(patterns, name):
    async with await open_node() as node:
        with pytest.raises(durable.WorkflowFailed, match="not a photo"):
            await (await node.submit(getattr(patterns, name), ["broken", "cat", "cat", "cat"]))
        await asyncio.sleep(100)
    assert patterns.resized == []


@in_virtual_time
async def test_cart_keeps_equal_items(patterns):
    async with await open_node() as node:
        handle = await node.submit(patterns.cart)
        for channel in "add", "add", "checkout":
            await handle.send(channel, "reed")
        assert await handle == ["reed", "reed"]


@in_virtual_time
async def test_kiosk_refuses_a_question_that_fails_and_answers_the_others(patterns):
    async with await open_node() as node:
        handle = await node.submit(patterns.kiosk)
        equal_questions = asyncio.gather(handle.ask("resize", "cat"), handle.ask("resize", "cat"))
        with pytest.raises(durable.QuestionRefused, match="not a photo"):
            await handle.ask("resize", "broken")
        assert await equal_questions == ["small-cat", "small-cat"]


@in_virtual_time
async def test_reminder_ignores_a_time_without_a_zone(patterns):
    async with await open_node() as node:
        handle = await node.submit(patterns.remind, LATER)
        await handle.send("move", LATER.replace(tzinfo=None))
        await asyncio.sleep(1)
        assert await handle.status() is durable.Status.WAITING


@in_virtual_time
async def test_cancelled_event_fails_those_who_wait_for_it(patterns):
    async with await open_node() as node:
        launch = await node.submit(patterns.event, workflow_id="launch")
        handle = await node.submit(patterns.preorder, "launch")
        await launch.cancel()
        with pytest.raises(durable.WorkflowFailed, match="WorkflowCancelled"):
            await handle


@in_virtual_time
async def test_warehouse_refuses_a_reservation_that_its_release_has_overtaken(own_registrations):
    warehouse = runpy.run_path(str(EXAMPLES / "late_request.py"))["Warehouse"]()
    requests_on_the_network = []

    @durable.function("recipes-reserve", timeout=1)
    async def reserve(order: str) -> None:
        requests_on_the_network.append(order)
        await asyncio.Event().wait()

    release = durable.function("recipes-release")(warehouse.release)

    @durable.workflow("recipes-buy")
    async def buy(ctx: durable.Context, order: str) -> None:
        async with ctx.saga() as saga:
            await saga.call(reserve, order, undo=release)

    async with await open_node() as node:
        with pytest.raises(durable.WorkflowFailed):
            await (await node.submit(buy, "order-13"))
    with pytest.raises(LookupError):
        warehouse.reserve(*requests_on_the_network)
    assert not warehouse.reserved


@in_virtual_time
async def test_basket_delivers_the_other_items_when_one_is_cancelled(own_registrations):
    basket = runpy.run_path(str(EXAMPLES / "manual/basket.py"), run_name="basket")["basket"]
    async with await open_node() as node:
        handle = await node.submit(basket, ["violin"] * 3)
        await asyncio.sleep(0.1)
        child = next(each for each in await node.list() if each.workflow_id != handle.workflow_id)
        await node.handle(child.workflow_id).cancel()
        assert (await handle).count("violin: delivered") == 2


@pytest.mark.parametrize("zones", [(None, UTC), (UTC, None)])
@in_virtual_time
async def test_movable_start_ignores_a_time_without_a_zone(own_registrations, zones):
    publish = runpy.run_path(str(EXAMPLES / "one_at_a_time.py"), run_name="one_at_a_time")["publish"]
    async with await open_node() as node:
        for zone in zones:
            handle = await node.submit(publish, "post", "post", send=("at", LATER.replace(tzinfo=zone)))
        await asyncio.sleep(1)
        assert await handle.status() is durable.Status.WAITING


def test_script_approves_the_other_orders_when_one_has_ended_since_the_listing(own_registrations, monkeypatch):
    @durable.workflow("recipes-order")
    async def order(ctx: durable.Context) -> bool:
        return await ctx.receive("approval", bool)

    with durable.open("memory:") as runtime:
        cancelled, waiting = runtime.submit_many(order, {"order-1": None, "order-2": None})
        cancelled.cancel()
        with pytest.raises(durable.WorkflowCancelled):
            cancelled.result(timeout=20)
        client = SimpleNamespace(list=lambda **filters: [cancelled, waiting], handle=runtime.handle)
        monkeypatch.setattr(durable, "connect", lambda store: nullcontext(client))
        runpy.run_path(str(EXAMPLES / "web/approve_all.py"))
        assert waiting.result(timeout=20) is True
