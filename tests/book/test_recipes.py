"""The manual's patterns hold with equal inputs, a failure and a cancel."""

import asyncio
import json
import logging
import re
import runpy
import shutil
import subprocess
import sys
from contextlib import nullcontext, suppress
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable.testing import crash_everywhere, run

EXAMPLES = Path(__file__).parents[2] / "book/examples"
LATER = datetime(2040, 1, 1, tzinfo=UTC)
INPUTS = {
    "track": "parcel",
    "track_politely": "parcel",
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


def test_an_event_starts_each_reaction_once_wherever_the_process_crashes(patterns):
    @durable.workflow
    async def outlives_the_reactions(ctx: durable.Context) -> None:
        await ctx.start(patterns.signed_up, "ada")
        await ctx.sleep(31 * 86_400)

    crash_everywhere(outlives_the_reactions).check()


@in_virtual_time
async def test_an_event_that_comes_twice_starts_each_reaction_once(patterns):
    async with await open_node() as node:
        for _ in range(2):
            await (await node.submit(patterns.signed_up, "ada", workflow_id="event-1"))
        assert sorted(each.workflow for each in await node.list()) == ["free_month", "signed_up", "welcome"]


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


def test_a_cancel_during_the_charge_is_refunded_after_that_charge(own_registrations, capsys):
    runpy.run_path(str(EXAMPLES / "manual/cancel.py"), run_name="__main__")
    assert capsys.readouterr().out.splitlines() == [
        "the customer cancels",
        "bank: charged order-7",
        "bank: refunded whatever was paid for order-7",
        "order-7 is CANCELLED",
    ]


@pytest.fixture
def late_charge(own_registrations):
    """The page's program, with the globals that its functions really use."""
    return runpy.run_path(str(EXAMPLES / "manual/late_charge.py"), run_name="late_charge")["main"].__globals__


def test_bank_refuses_a_charge_that_arrives_after_its_refund(late_charge, capsys):
    run(late_charge["main"]())
    assert capsys.readouterr().out.splitlines() == [
        "bank: refunded 0 cents",
        "bank: refused a charge whose key is void",
        "the customer has paid 0 cents",
    ]


def test_a_bank_that_voids_no_key_keeps_the_late_charge(late_charge):
    late_charge["bank_refunds"] = lambda key: late_charge["payments"].pop(key, 0)
    run(late_charge["main"]())
    assert list(late_charge["payments"].values()) == [4200]


def test_each_of_two_cards_is_refunded_when_the_shipment_fails(own_registrations, capsys):
    program = runpy.run_path(str(EXAMPLES / "manual/two_cards.py"), run_name="two_cards")
    assert crash_everywhere(program["buy"], "order-7").check().ending.status is durable.Status.FAILED
    assert not any(program["payments"].values())
    assert capsys.readouterr().out.splitlines()[:5] == [
        "bank: charged the debit card",
        "bank: refunded the debit card",
        "bank: charged the credit card",
        "lorry: recalled any parcel",
        "bank: refunded the credit card",
    ]


class SlowShop:
    """The services of `two_cards.py` at their worst. Each request takes eight seconds, and has its effect at the end."""

    def __init__(self, program, first_card, refunds_down_s, can_ship):
        self.first_card = first_card  # "raises" or "hangs", after it has taken the money
        self.refunds_down_s = refunds_down_s
        self.can_ship = can_ship
        self.paid_cards = []
        self.parcels = []
        self.most_cards_at_once = 0
        for name in "charge", "refund", "ship", "recall":
            program[name].body = getattr(self, name)

    async def charge(self, order, card):
        await asyncio.sleep(8)
        self.paid_cards.append(card)
        self.most_cards_at_once = max(self.most_cards_at_once, len(self.paid_cards))
        if card == "debit card":
            await asyncio.sleep(3600 if self.first_card == "hangs" else 0)
            raise ConnectionError("the answer is lost")

    async def refund(self, order):
        if self.refunds_down_s > 0:
            self.refunds_down_s -= 8
            await asyncio.sleep(8)
            raise ConnectionError("refunds are down")
        self.paid_cards.clear()

    async def ship(self, order):
        await asyncio.sleep(8)
        self.parcels.append(order)
        if not self.can_ship:
            raise ConnectionError("the answer is lost")

    async def recall(self, order):
        self.parcels.clear()


@pytest.mark.parametrize("can_ship", [True, False])
@pytest.mark.parametrize("refunds_down_s", [0, 24])
@pytest.mark.parametrize("first_card", ["raises", "hangs"])
@in_virtual_time
async def test_two_cards_pay_once_for_a_parcel_wherever_a_cancel_comes(own_registrations, first_card, refunds_down_s, can_ship):
    program = runpy.run_path(str(EXAMPLES / "manual/two_cards.py"), run_name="two_cards")
    for cancel_at_s in [*range(0, 80, 2), 3600]:
        shop = SlowShop(program, first_card, refunds_down_s, can_ship)
        async with await open_node() as node:
            handle = await node.submit(program["buy"], "order-7")
            await asyncio.sleep(cancel_at_s)
            await handle.cancel()
            with suppress(durable.WorkflowCancelled, durable.WorkflowFailed):
                await handle
            await asyncio.sleep(3600)
            is_delivered = await handle.status() is durable.Status.COMPLETED
        assert shop.paid_cards == (["credit card"] if is_delivered else []), cancel_at_s
        assert shop.parcels == (["order-7"] if is_delivered else []), cancel_at_s
        assert shop.most_cards_at_once <= 1, cancel_at_s
    assert is_delivered == can_ship  # the last cancel comes after the end


def test_date_comes_back_without_a_hint_and_an_enum_only_with_one(own_registrations, capsys, request):
    request.addfinalizer(lambda: logging.disable(logging.NOTSET))
    runpy.run_path(str(EXAMPLES / "manual/invoices.py"), run_name="__main__")
    dated, loose, typed = capsys.readouterr().out.splitlines()
    assert dated == "{'due': datetime.date(2030, 5, 17), 'prices': {7: Decimal('9.90')}}"
    assert "loose_invoice: result['plan'] is a member of an enum" in loose
    assert typed == "{'due': datetime.date(2030, 5, 17), 'plan': <Plan.PRO: 'pro'>}"


@in_virtual_time
async def test_polls_under_a_limit_do_not_hold_each_other_back(patterns):
    async with await open_node() as node:
        handles = [await node.submit(patterns.track_politely, str(parcel)) for parcel in range(30)]
        await asyncio.sleep(1)
        patterns.PARCELS["29"] = "at the door"
        await handles[29].result(timeout=600)


DEPLOY_AND_ORDER = """
import importlib, sys, time
import durable

shop = importlib.import_module(sys.argv[1])
with durable.open("shop.db") as runtime:
    runtime.submit(shop.order, workflow_id=sys.argv[2])
    runtime.handle("order-7").send("address", "12 Mill Lane", key="once")
    while any(each.status.name in ("PENDING", "RUNNING") for each in runtime.list()):
        time.sleep(0.05)
"""


@pytest.mark.slow
def test_the_repair_of_diverged_orders_serves_the_old_and_the_new_ones(tmp_path):
    """The numbered steps of `when-it-breaks.md`, after the bad deploy of `deploying.md`."""

    def python(*arguments):
        return subprocess.run([sys.executable, *arguments], cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)

    def statuses():
        executions = json.loads(python("-m", "durable", "list", "--store", "shop.db", "--json").stdout)
        return {each["workflow_id"]: each["status"] for each in executions}

    page = (EXAMPLES.parent / "chapters/when-it-breaks.md").read_text("utf8")
    check_old_code, check_mended_code = (command.split() for command in re.findall(r"`(durable replay .*?)`", page))
    shutil.copytree(EXAMPLES / "manual", tmp_path, dirs_exist_ok=True)
    python("shop.py")
    python("-c", DEPLOY_AND_ORDER, "new.shop", "order-8")
    assert statuses()["order-7"] == "DIVERGED"

    assert [each["workflow_id"] for each in json.loads(python("-m", *check_old_code).stdout)] == ["order-8"]
    assert python("-m", *check_mended_code).returncode == 0
    assert python("-c", DEPLOY_AND_ORDER, "mended.shop", "order-9").stdout == "thank you\n"
    assert statuses()["order-7"] == "COMPLETED"
