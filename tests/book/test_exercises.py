"""Exercises without a page: what their checks say of right and of wrong answers, and what is said of code that fails.

`RIGHT` and `WRONG` hold answers that readers may give. A check accepts every right one, not only `solution.py`, and says of a wrong
one what happened.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from bookmaker import REPOSITORY, contents
from bookstitch.cell import MODULE, PRINTED_CHARS_MAX, Verdict, judged
from bookstitch.directives.exercise import start_and_solution
from bookstitch.directives.programs import importing_from, tried
from bookstitch.stage import answer

pytestmark = pytest.mark.slow

LIVE = REPOSITORY / "book" / "live"
NAMES = sorted(path.parent.name for path in LIVE.glob("exercises/*/check.py"))
CHAPTERS = "\n".join((REPOSITORY / f"{name}.md").read_text("utf8") for part in contents().values() for name in part)

RIGHT: dict[str, list[str]] = {}
WRONG: dict[str, dict[str, str]] = {}  # for each exercise: a part of what is said, and the answer

RIGHT["charge_once"] = [
    """\
import uuid

async def advance(order, row, bank):
    if "key" not in row:
        row["key"] = str(uuid.uuid4())
    if row["status"] == "new":
        await bank.charge(order, 4200, row["key"])
        row["status"] = "paid"
""",
    """\
async def advance(order, row, bank):
    if row["status"] == "new":
        row["status"] = "charging"
    elif row["status"] == "charging":
        await bank.charge(order, 4200, key=f"charge {order}")
        row["status"] = "paid"
""",
]
WRONG["charge_once"] = {
    "Killed after 0.05 s, the shop believes that `order-7` is paid": """\
async def advance(order, row, bank):
    if row["status"] == "new":
        row["status"] = "paid"
        await bank.charge(order, 4200)
""",
    "the shop charges `order-7` again": """\
import uuid

async def advance(order, row, bank):
    if row["status"] == "new":
        await bank.charge(order, 4200, key=str(uuid.uuid4()))
        row["status"] = "paid"
""",
    "`order-8` never pays": """\
async def advance(order, row, bank):
    if row["status"] == "new":
        await bank.charge(order, 4200, key="the-key")
        row["status"] = "paid"
""",
    "Even if nobody kills it, the shop believes": """\
async def advance(order, row, bank):
    if row["status"] == "new":
        bank.charge(order, 4200, key=order)
        row["status"] = "paid"
""",
    "the status of `order-7` is `new`": """\
async def advance(order, row, bank):
    await bank.charge(order, 4200, key=order)
""",
    "has to wait for the bank": """\
def advance(order, row, bank):
    bank.charge(order, 4200, key=order)
""",
}


SHOP = """\
import asyncio, random, time
from datetime import UTC, date, datetime, timedelta
import durable
from durable import Context, OutcomeUnknown, RetryPolicy
from shop import LorryFull, card_reader, charge, has_receipt, mail, refund, remind, ship
from travel import book_flight, book_hotel, cancel_flight, cancel_hotel

"""

ORDER = f"{SHOP}@durable.workflow\nasync def process_order(ctx: Context, order: str) -> str:\n"
GIVE_BACK = """
@durable.function
async def give_back(result=None):
    if result is not None:
        await refund(result)
"""
RIGHT["refund"] = [
    f"""{ORDER}
    async with ctx.saga() as saga:
        await saga.call(charge, order, undo=give_back)
        return await ctx.call(ship, order)
{GIVE_BACK}""",
    f"""{ORDER}
    payment = await ctx.call(charge, order)
    try:
        return await ctx.call(ship, order)
    except LorryFull:
        await ctx.call(refund, payment)
        return "sorry"
""",
    f"""{ORDER}
    parcel = await ctx.call(ship, order)
    return await ctx.call(charge, order) + parcel
""",
]
WRONG["refund"] = {
    "keeps the customer's money. The order ends as FAILED durable.errors.NotAllowedHere: refund(…) was called directly": f"""{ORDER}
    payment = await ctx.call(charge, order)
    try:
        return await ctx.call(ship, order)
    except Exception:
        await refund(payment)
        raise
""",
    "Nothing stands in the way of `order-7`, and it is not both paid and shipped": f"""{ORDER}
    payment = await ctx.call(charge, order)
    try:
        return await ctx.call(ship, order)
    finally:
        await ctx.call(refund, payment)
""",
    "keeps the customer's money. The order ends as FAILED shop.LorryFull": f"""{ORDER}
    payment = await ctx.call(charge, order)
    try:
        return await ctx.call(ship, order)
    except TimeoutError:
        return await ctx.call(refund, payment)
""",
    "gets back more than he has paid": f"""{ORDER}
    async with ctx.saga() as saga:
        payment = await saga.call(charge, order, undo=give_back)
        try:
            return await ctx.call(ship, order)
        except LorryFull:
            await ctx.call(refund, payment)
            raise
{GIVE_BACK}""",
}

RIGHT["find_the_kill"] = [
    'link = "https://book.example/01-introduction.html#two-shops?seed=1&do=1450k.6900k&at=9000&v=0123abcd"',
    'link = "#two-shops?do=5000k"',
]
WRONG["find_the_kill"] = {
    "holds no kill": 'link = "#two-shops?seed=1&at=7900"',
    "This link holds no kill": 'link = "paste the address here"',
    "no function runs again, and `ship` runs once": 'link = "#two-shops?seed=1&do=2600k&at=4000"',
    "cannot play this link: 'k' is not a trail": 'link = "#two-shops?seed=1&do=k"',
}

QUESTION = f"{SHOP}@durable.workflow\nasync def question(ctx: Context, customer: str) -> None:\n"
MAILS = """
    await ctx.call(mail, customer, f"Your question has the number {number}.")
    await ctx.sleep(3600)
    await ctx.call(mail, customer, f"Here is the answer to {number}, asked at {asked}.")
"""
RIGHT["replayable"] = [
    f"""{SHOP}
@durable.function
def draw() -> tuple[int, datetime]:
    return random.randrange(1_000_000), datetime.now(UTC)

@durable.workflow
async def question(ctx: Context, customer: str) -> None:
    number, asked = await ctx.call(draw)
{MAILS}""",
    f"""{QUESTION}
    number = await ctx.side_effect("number", lambda: random.randrange(1_000_000))
    asked = await ctx.side_effect("asked", time.time)
{MAILS}""",
    f"{QUESTION}    number, asked = ctx.uuid4().int, ctx.now().isoformat()\n{MAILS}",
]
WRONG["replayable"] = {
    "asks for something else.\nrecorded:  CALL mail": f"{QUESTION}    number, asked = random.randrange(10**6), ctx.now()\n{MAILS}",
    "asks for something else.": f"{QUESTION}    number, asked = ctx.random.randrange(10**6), datetime.now()\n{MAILS}",
    "asks for something else": f"""
def draw():
    return random.random()

{QUESTION}    number, asked = draw(), ctx.now()
{MAILS}""",
    "went well by luck: line 11: date.today() differs": f"""{QUESTION}
    number, asked = ctx.random.randrange(10**6), date.today()
{MAILS}""",
    "Ada and Ben get the same number: 7": f"{QUESTION}    number, asked = 7, ctx.now()\n{MAILS}",
    "two mails with the number": f"{QUESTION}    await ctx.call(mail, customer, 'soon')",
}

REST = """
    await ctx.sleep(86_400)
    return await ctx.call(ship, order)
"""
RIGHT["discount"] = [
    f"""{ORDER}
    if ctx.patched("cheaper"):
        await ctx.call(charge, order, 3780)
    else:
        await ctx.call(charge, order, 4200)
{REST}""",
    f"""{ORDER}
    began = ctx.now()
    await ctx.call(charge, order, 3780 if began > datetime(2025, 6, 1, tzinfo=UTC) else 4200)
{REST}""",
]
WRONG["discount"] = {
    "The order that is at the bank does not fit the new code.\nrecorded:  CALL charge": f"""{ORDER}
    await ctx.call(charge, order, 3780)
{REST}""",
    "does not fit the new code": f"""{ORDER}
    await ctx.call(charge, order, 4200 if ctx.patched("old") else 3780)
{REST}""",
    "The order that waits for the goods does not fit": f"""{ORDER}
    payment = await ctx.call(charge, order, 4200)
    await ctx.call(refund, payment)
{REST}""",
    "A new one costs 42.00, and should cost 37.80": f"{ORDER}    await ctx.call(charge, order, 4200)\n{REST}",
}

TRIP = f"{SHOP}@durable.workflow\nasync def book_trip(ctx: Context, traveller: str) -> None:\n"
RIGHT["trip"] = [
    f"""{TRIP}
    try:
        await ctx.call(book_hotel, traveller)
        await ctx.call(book_flight, traveller)
    except Exception:
        await ctx.call(cancel_hotel, traveller)
        await ctx.call(cancel_flight, traveller)
""",
    f"""{TRIP}
    both = [ctx.call(book_flight, traveller), ctx.call(book_hotel, traveller)]
    if any(await asyncio.gather(*both, return_exceptions=True)):
        await asyncio.gather(ctx.call(cancel_flight, traveller), ctx.call(cancel_hotel, traveller))
""",
]
RIGHT["trip"].append(f"""{TRIP}
    async with ctx.saga() as saga:
        for book, cancel in (book_flight, cancel_flight), (book_hotel, cancel_hotel):
            await saga.call(book, traveller, undo=cancel)
""")
WRONG["trip"] = {
    "Cleo: the hotel books a room, and its answer is lost. In the end there is a hotel alone": f"""{TRIP}
    async with ctx.saga() as saga:
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await ctx.call(book_hotel, traveller)
""",
    "Ben: `book_hotel` fails every time, and is still being retried after an hour. NoRoom": f"""{TRIP}
    async with ctx.saga() as saga:
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await saga.call(book_hotel, traveller, undo=book_hotel)
""",
    "Dan: the airline books a seat, and its answer is lost. In the end there is a flight alone": f"""{TRIP}
    await ctx.call(book_flight, traveller)
    try:
        await ctx.call(book_hotel, traveller)
    except Exception:
        await ctx.call(cancel_flight, traveller)
        await ctx.call(cancel_hotel, traveller)
""",
    "Ada: nothing fails, and she has neither flight nor hotel": f"""{TRIP}
    try:
        await ctx.call(book_flight, traveller)
        await ctx.call(book_hotel, traveller)
    finally:
        await ctx.call(cancel_flight, traveller)
        await ctx.call(cancel_hotel, traveller)
""",
}

SHIP_ALL = f"{SHOP}@durable.workflow\nasync def ship_all(ctx: Context, orders: list[str]) -> list[str]:\n"
RIGHT["one_fsync"] = [
    f"""{SHIP_ALL}
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(ctx.call(ship, order)) for order in orders]
    return [task.result() for task in tasks]
""",
    f"""{SHIP_ALL}
    calls = [ctx.call(ship, order) for order in orders]
    return [await call for call in calls]
""",
]
WRONG["one_fsync"] = {
    "That took 11 fsyncs": f"""{SHIP_ALL}
    parcels = []
    for at in range(0, 100, 10):
        parcels += await asyncio.gather(*(ctx.call(ship, order) for order in orders[at : at + 10]))
    return parcels
""",
    "That took 101 fsyncs": f"""{SHIP_ALL}
    return [await asyncio.create_task(ctx.call(ship, order)) for order in orders]
""",
    "There are 100 orders, and 1 of them have left": f"""{SHOP}
@durable.function
async def ship_many(orders: list[str]) -> list[str]:
    return [await ship(order) for order in orders]

@durable.workflow
async def ship_all(ctx: Context, orders: list[str]) -> list[str]:
    return await ctx.call(ship_many, orders)
""",
}

APPROVAL = f"{SHOP}@durable.workflow\nasync def approval(ctx: Context, order: str) -> bool:\n"
RIGHT["reminders"] = [
    f"""{APPROVAL}
    while True:
        match await ctx.first(answer=ctx.receive("answer", bool), day=ctx.sleep(timedelta(days=1))):
            case ("answer", yes):
                return yes
        await ctx.call(remind, order)
""",
    f"""{APPROVAL}
    while True:
        await ctx.call(remind, order)
        try:
            async with asyncio.timeout(86_400):
                return await ctx.receive("answer", bool)
        except TimeoutError:
            pass
""",
    f"""{APPROVAL}
    while True:
        await ctx.call(remind, order)
        await ctx.sleep(86_400)
        try:
            return await ctx.receive("answer", bool, timeout=0)
        except TimeoutError:
            pass
""",
]
WRONG["reminders"] = {
    "and the workflow returns `False`": f"""{APPROVAL}
    for _ in range(3):
        await ctx.call(remind, order)
        try:
            return await ctx.receive("answer", bool, timeout=86_400)
        except TimeoutError:
            pass
    return False
""",
    "the workflow still waits": f"""{APPROVAL}
    while True:
        await ctx.call(remind, order)
        await ctx.sleep(86_400)
""",
    "reminded on day 0, 0.5, 1, 1.5": f"""{APPROVAL}
    while True:
        await ctx.call(remind, order)
        try:
            return await ctx.receive("answer", bool, timeout=43_200)
        except TimeoutError:
            pass
""",
    "reminded never": f'{APPROVAL}    return await ctx.receive("answer", bool)',
}

CHARGE = """{}
@durable.function({})
async def charge(cents: int) -> None:
    await card_reader(cents)

@durable.workflow
async def checkout(ctx: Context, cents: int) -> None:
"""
ONCE = CHARGE.format(SHOP, "once=True")
RIGHT["card_reader"] = [
    f"""{ONCE}
    while True:
        try:
            return await ctx.call(charge, cents)
        except OutcomeUnknown:
            if await ctx.call(has_receipt):
                return None
""",
    f"""{SHOP}
@durable.function
async def charge(cents: int) -> None:
    if not await has_receipt():
        await card_reader(cents)

@durable.workflow
async def checkout(ctx: Context, cents: int) -> None:
    await ctx.call(charge, cents)
""",
]
WRONG["card_reader"] = {
    "and nobody looks": f"{ONCE}    await ctx.call(charge, cents)",
    "The next one charged it again": f"{CHARGE.format(SHOP, 'retry=RetryPolicy(max_attempts=1)')}    await ctx.call(charge, cents)",
    "and there is no receipt": f"""{ONCE}
    try:
        await ctx.call(charge, cents)
    except OutcomeUnknown:
        pass
""",
    "The next one charged it again.": f"""{ONCE}
    try:
        await ctx.call(charge, cents)
    except OutcomeUnknown:
        await ctx.call(charge, cents)
""",
    "there are 0 receipts": f"{ONCE}    await ctx.call(has_receipt)",
}

GREATER = "def greater(a, b):\n    "
RIGHT["greater_claim"] = [
    "from durable.cluster.membership.member import supersedes as greater",
    f"""{GREATER}
    for field in ("boot", "incarnation", "status"):
        if getattr(a, field) != getattr(b, field):
            return getattr(a, field) > getattr(b, field)
    return a.address.host < b.address.host
""",
]
WRONG["greater_claim"] = {
    "Each keeps what it heard last": f"{GREATER}return True",
    "Each keeps what it heard first": f"{GREATER}return (a.boot, a.incarnation) > (b.boot, b.incarnation)",
    "SUSPECT, 10.0.0.3` and then `boot 0, incarnation 1, ALIVE": f"""{GREATER}
    return a.boot > b.boot or a.incarnation > b.incarnation or a.status > b.status
""",
    "0, ALIVE, 10.0.0.3` and then `boot 0, incarnation 0, ALIVE, 10.0.0.9`. Another": f"""{GREATER}
    return (a.boot, a.incarnation, a.status) > (b.boot, b.incarnation, b.status)
""",
    "should lose: the member itself has refuted the earlier claims": f"""{GREATER}
    return (a.boot, a.status, a.incarnation, a.address) > (b.boot, b.status, b.incarnation, b.address)
""",
    "should lose: a restart outranks everything said about earlier lives": f"""{GREATER}
    return (a.incarnation, a.boot, a.status, a.address) > (b.incarnation, b.boot, b.status, b.address)
""",
    "`greater` returns `None`": f"{GREATER}a.boot > b.boot",
    "Line 2, `return a > b`: TypeError: '>' not supported": f"{GREATER}return a > b",
}

RIGHT["find_the_cut"] = [
    'link = "https://book.example/04-cluster-protocol.html#dead-or-slow?seed=1&do=3000s.20000s&at=21000&v=0123abcd"',
    'link = "#dead-or-slow?seed=7&do=500000s.520000s"',
]
WRONG["find_the_cut"] = {
    "This link holds no cut": 'link = "#two-shops?seed=1&do=1450k&at=7900"',
    "cannot play this link: 's' is not a trail": 'link = "#dead-or-slow?seed=1&do=s"',
    "node-1 does not reach it, and asks helpers that do": 'link = "#dead-or-slow?seed=1&do=3000w.60000w&at=70000"',
    "it speaks again before anybody has missed it": 'link = "#dead-or-slow?seed=1&do=3000s.5000s&at=16000"',
    "is suspected after 11.8 s, and buried after 24.8 s": 'link = "#dead-or-slow?seed=1&do=3000s&at=14000"',
    "more than one cut, or pauses node-3": 'link = "#dead-or-slow?seed=1&do=3000p.14000p&at=14100"',
}

TUNING = "from durable.cluster.membership.tuning import Tuning\n\ntuning = "
RIGHT["timeouts"] = [
    f"{TUNING}Tuning(interval_s=0.1, suspect_timeout_s=2)",
    f"{TUNING}Tuning(interval_s=0.2, suspect_timeout_s=1.5, helpers=2)",
]
WRONG["timeouts"] = {
    "suspects it, and still gives it time to answer": f"{TUNING}Tuning(interval_s=0.1, suspect_timeout_s=5.0)",
    "has not missed it yet": f"{TUNING}Tuning(interval_s=4.0, suspect_timeout_s=1.0)",
    "node-3 freezes for 1 s. After 0.": f"{TUNING}Tuning(interval_s=0.1, suspect_timeout_s=0.5)",
    "every 0.01 s. That is more than ten questions a second": f"{TUNING}Tuning(interval_s=0.01, suspect_timeout_s=1.5)",
    "`tuning` is `(0.3, 1.0)`. It should be a `Tuning`": f"{TUNING}0.3, 1.0",
    "Line 3, `tuning = Tuning(interval_s=0)`: ValueError: interval_s is 0": f"{TUNING}Tuning(interval_s=0)",
}

OWNER = "from durable.cluster.routing.ring import HashRing, hash_of\n\ndef owner(key, nodes):\n    "
RIGHT["few_keys"] = [
    f"""{OWNER}
    places = sorted((hash_of(f"{{node}} {{number}}"), node) for node in nodes for number in range(10))
    return next((node for place, node in places if place >= hash_of(key)), places[0][1])
""",
    f"""{OWNER}
    ring = HashRing(20)
    ring.hold(set(nodes))
    return ring.get_node(key)
""",
    f"""{OWNER}
    home = 0
    for number in range(1, len(nodes)):  # each newcomer takes its share
        if hash_of(f"{{key}} {{number}}") % (number + 1) == 0:
            home = number
    return nodes[home]
""",
]
WRONG["few_keys"] = {
    "of 1,000 orders get another owner": f"{OWNER}return nodes[hash_of(key) // 7 % len(nodes)]",
    "node-5 owns 0 of 1,000 orders": f"{OWNER}return nodes[hash_of(key) % 4]",
    "`hash` and `random` differ from process to process": f"{OWNER}return max(nodes, key=lambda node: hash(node + key))",
    "`owner` returns `None` for `order-1`": f"{OWNER}max(nodes, key=lambda node: hash_of(node + key))",
    "Line 4, `return nodes[hash_of(key)]`: IndexError": f"{OWNER}return nodes[hash_of(key)]",
}

RIGHT["neighbour"] = [
    'neighbour = "mail-15"',
    """\
from durable.cluster.routing.ring import hash_of

number = 0
while hash_of(f"customer of order-7, {number}") >> 56 != hash_of("order-7") >> 56:
    number += 1
neighbour = f"customer of order-7, {number}"
""",
]
WRONG["neighbour"] = {
    "In a cluster of 3 nodes, `order-7` lives on node-1, and `order-8` on": 'neighbour = "order-8"',
    "In a cluster of 16 nodes": 'neighbour = "order-26"',
    "`neighbour` is `'order-7'`. It should be the id of another workflow": 'neighbour = "order-7"',
    "`neighbour` is `264`": "neighbour = 264",
}

RESULT = "from durable.errors import NotOwner, Unreachable\n\ndef result(order, ring, ask):\n    "
RIGHT["old_ring"] = [
    f"""{RESULT}
    node = ring.get_node(order)
    try:
        return ask(node, order)
    except NotOwner as error:
        ring.add_node(error.owner)
    except Unreachable:
        ring.remove_node(node)
    return result(order, ring, ask)
""",
    f"""{RESULT}
    first, second, _ = ring.get_nodes(order)
    try:
        try:
            return ask(first, order)
        except Unreachable:
            return ask(second, order)
    except NotOwner as error:
        return ask(error.owner, order)
""",
]
WRONG["old_ring"] = {
    "node-2 has left, and your code asks nobody else": f"""{RESULT}
    try:
        return ask(ring.get_node(order), order)
    except NotOwner as error:
        return ask(error.owner, order)
""",
    "says that node-6 is the owner, and your code does not ask there": f"""{RESULT}
    first, second, _ = ring.get_nodes(order)
    try:
        return ask(first, order)
    except Unreachable:
        return ask(second, order)
""",
    "Your code has asked node-2, node-2, node-2 for": f"""{RESULT}
    while True:
        try:
            return ask(ring.get_node(order), order)
        except Exception:
            continue
""",
    "Your code has asked node-1, node-2, node-3 for": f"""{RESULT}
    for node in [*ring.nodes, "node-6"]:
        try:
            return ask(node, order)
        except (NotOwner, Unreachable):
            pass
""",
    "`result` returns `None` for `order-1`": f"{RESULT}ask(ring.get_node(order), order)",
}

TRIP_WITH_CAR = f"""{SHOP}
from functools import partial
from travel import book_car, cancel_car, pay

@durable.workflow
async def book_trip(ctx: Context, traveller: str) -> None:
    async with ctx.saga() as saga:
        for book, cancel in (book_flight, cancel_flight), (book_hotel, cancel_hotel):
            await saga.call(book, traveller, undo=cancel)
"""
GIVE_BACK_CAR = """
@durable.function
async def give_back_car(result=None):
    if result is not None:
        await cancel_car(result)
"""
RIGHT["third_booking"] = [
    f"""{TRIP_WITH_CAR}
        car = await ctx.call(book_car, traveller)
        try:
            await ctx.call(pay, traveller)
        except Exception:
            await ctx.call(cancel_car, car)
            raise
""",
    f"""{SHOP}
from travel import book_car, cancel_car, pay

@durable.workflow
async def book_trip(ctx: Context, traveller: str) -> None:
    async with ctx.saga() as saga:
        await saga.call(book_car, traveller, undo=give_back_car)
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await saga.call(book_hotel, traveller, undo=cancel_hotel)
        await ctx.call(pay, traveller)
{GIVE_BACK_CAR}""",
]
WRONG["third_booking"] = {
    "declare `result=None`": f"""{TRIP_WITH_CAR}
        await saga.call(book_car, traveller, undo=cancel_car)
""",
    "Does it cope when there is nothing to undo?": f"""{TRIP_WITH_CAR}
        await saga.call(book_car, traveller, undo=give_back)
        await ctx.call(pay, traveller)

@durable.function
async def give_back(result=None):
    await cancel_car(result)
""",
    "Eve: `give_back` fails every time, and is still being retried after an hour. RuntimeError: no number": f"""{TRIP_WITH_CAR}
        await saga.call(book_car, traveller, undo=give_back)
        await ctx.call(pay, traveller)

@durable.function
async def give_back(result=None):
    if result is None:
        raise RuntimeError("no number")
    await cancel_car(result)
""",
    "`cancel_car` is called, but not with the number of a booking": f"""{TRIP_WITH_CAR}
        await saga.call(book_car, traveller, undo=partial(cancel_car, number=traveller))
        await ctx.call(pay, traveller)
""",
    "Eve: there is no car left. What is booked in the end: payment.": f"""{TRIP_WITH_CAR}
        await ctx.call(pay, traveller)
        await saga.call(book_car, traveller, undo=give_back_car)
{GIVE_BACK_CAR}""",
    "Finn: the bank declines his card. What is booked in the end: car.": f"""{TRIP_WITH_CAR}
        await ctx.call(book_car, traveller)
        await ctx.call(pay, traveller)
""",
    "Write `await ctx.call(book_car, …)`": f"""{TRIP_WITH_CAR}
        await book_car(traveller)
        await ctx.call(pay, traveller)
""",
}


LOAD_ALL = """\
import asyncio
import durable
from durable import Context
from warehouse import load

{}
@durable.workflow
async def load_all(ctx: Context, orders: list[str]) -> None:
    async def load_one(order: str) -> None:
        async with gates:
            await ctx.call(load, order)

"""
LOAD = LOAD_ALL.format("")
RIGHT["three_gates"] = [
    f"""{LOAD}
    waiting = iter(orders)

    async def gate() -> None:
        for order in waiting:
            await ctx.call(load, order)

    await asyncio.gather(gate(), gate(), gate())
""",
    f"""{LOAD}
    busy = set()
    for order in orders:
        if len(busy) == 3:
            _, busy = await asyncio.wait(busy, return_when=asyncio.FIRST_COMPLETED)
        busy.add(asyncio.create_task(ctx.call(load, order)))
    await asyncio.wait(busy)
""",
]
WRONG["three_gates"] = {
    "`order-4` comes to the gates while order-1, order-2, order-3 are still there": f"""{LOAD}
    gates, calls = asyncio.Semaphore(3), []
    for order in orders:
        async with gates:
            calls.append(ctx.call(load, order))
    await asyncio.gather(*calls)
""",
    "Loading takes 7 minutes.": f"""{LOAD}
    for at in range(0, len(orders), 3):
        await asyncio.gather(*(ctx.call(load, order) for order in orders[at : at + 3]))
""",
    "`order-1` is not loaded. The workflow ends as COMPLETED": f"""{LOAD}
    gates = asyncio.Semaphore(3)
    asyncio.gather(*map(load_one, orders))
""",
    "belongs to one process": f"""{LOAD_ALL.format("gates = asyncio.Semaphore(3)")}
    await asyncio.gather(*map(load_one, orders))
""",
}


GOODS = """
    await ctx.receive("goods", str)
    await ctx.sleep(3600)
"""
RIGHT["called_off"] = [
    f"""{ORDER}
    async def packed() -> None:
        await ctx.receive("goods", str)
        await ctx.sleep(3600)

    match await ctx.first(cancel=ctx.receive("cancel", str), packed=packed()):
        case "packed", _:
            return await ctx.call(ship, order)
    return "cancelled"
""",
    f"""{ORDER}
    cancel = asyncio.create_task(ctx.receive("cancel", str))
    {GOODS}
    if cancel.done():
        raise LookupError("nobody wants it any more")
    return await ctx.call(ship, order)
""",
]
WRONG["called_off"] = {
    "cancels just after the goods have come, and `order-7` is shipped all the same": f"""{ORDER}
    match await ctx.first(goods=ctx.receive("goods", str), cancel=ctx.receive("cancel", str)):
        case "goods", _:
            await ctx.sleep(3600)
            return await ctx.call(ship, order)
    return "cancelled"
""",
    "cancels half an hour before the goods come": f"""{ORDER}{GOODS}
    try:
        async with asyncio.timeout(0):  # expires before the mailbox is checked
            return await ctx.receive("cancel", str)
    except TimeoutError:
        return await ctx.call(ship, order)
""",
    "the workflow still waits": f"""{ORDER}{GOODS}
    if not await ctx.receive("cancel", str):
        return await ctx.call(ship, order)
    return "cancelled"
""",
    "Nobody cancels `order-7`, and it is not shipped": f"""{ORDER}{GOODS}
    return "cancelled"
""",
    "lacks its `await`": f"""{ORDER}{GOODS}
    if ctx.receive("cancel", str, timeout=0):
        return "cancelled"
    return await ctx.call(ship, order)
""",
}


RIGHT["commit_twice"] = [
    'link = "https://book.example/06-failover-and-recovery.html#by-hand?seed=1&do=0n.0c.0w.0o.0l.0a.0c.0a&at=0&v=0123abcd"',
    'link = "#by-hand?do=0c.0w.0n.0c.0o.0l.0w.0d.0d.0c.0d.0d.0d.0n"',
]
WRONG["commit_twice"] = {
    "holds no step": 'link = "#five-nodes?do=1400k1"',
    "plays “Copy to all”": 'link = "#by-hand?do=0c.0w.0o.0a"',
    "After 7 steps, no place has two committed entries. The figure says: node-1 commits B": 'link = "#by-hand?do=0n.0c.0w.0o.0a"',
    "after 12 steps. Each message that arrives is one": 'link = "#by-hand?do=0n.0c.0w.0w.0o.0a.0c.0a"',
    "cannot play this link: 'n' is not a trail": 'link = "#by-hand?do=n"',
}


ACCEPTS = "def accepts(node, epoch):\n"
RIGHT["accepts"] = [
    f"{ACCEPTS}    return not epoch < node.promised\n",
    f"""{ACCEPTS}
    if epoch < node.promised:
        return False
    node.promised = epoch
    return True
""",
]
WRONG["accepts"] = {
    "entry 1 is [12] and [125]. Before that, node-3 had promised `(4, 'node-2')`, and accepted `(4, 'node-1')`": f"""{ACCEPTS}
    return epoch >= node.epoch
""",
    "Under seed 5845, two entries are committed at one place": f"{ACCEPTS}    return epoch[0] >= node.promised[0]\n",
    "node-3 had promised `(5, 'node-1')`, and refused `(5, 'node-1')`": f"{ACCEPTS}    return epoch > node.promised\n",
    "Does every path end with a `return`?": f"{ACCEPTS}    epoch >= node.promised\n",
    "Line 2, `return epoch >= node.promised[0]`: TypeError": f"{ACCEPTS}    return epoch >= node.promised[0]\n",
}


NEEDED = "def copies_needed(self):\n    return "
RIGHT["copies_needed"] = [f"{NEEDED}self.quorum()", f"{NEEDED}round(len(self.members) / 2 + 0.6)"]
WRONG["copies_needed"] = {
    "1 of 3 disks is enough. So the customer of order-1 pays twice again": f"{NEEDED}len(self.members) // 2",
    "node-2 is dead, and order-1 is stuck: an entry must be on 3 of 3 disks": f"{NEEDED}len(self.members)",
    "all 5 nodes keep the voter set, and 2 of 5 are not a majority": f"{NEEDED}2",
    "returns `2.0`, and not a number of disks": f"{NEEDED}(len(self.members) + 1) / 2",
    "returns `None`, and not a number of disks": "def copies_needed(self):\n    len(self.members) // 2 + 1",
    "Line 2, `return len(members) // 2 + 1`: NameError": f"{NEEDED}len(members) // 2 + 1",
}


@pytest.fixture(scope="module", autouse=True)
def exercises() -> Iterator[None]:
    """The exercises of this book can be imported."""
    with importing_from(LIVE):
        yield


@pytest.mark.parametrize("name", NAMES)
def test_solution_passes_and_starter_code_fails(name: str) -> None:
    given, solution = start_and_solution(f"exercises.{name}", LIVE)
    found, passed = tried(f"exercises.{name}", given, solution, LIVE)
    assert found.outcome == "wrong"
    assert passed.outcome == "right"
    assert f"{{exercise}} exercises.{name}\n" in CHAPTERS
    assert len(RIGHT[name]) >= 2
    assert len(WRONG[name]) >= 3


@pytest.mark.parametrize(
    ("given", "solution", "said"),
    [
        ("x = 1", "x = 3", "solution.py does not pass the check: x is 3"),
        ("x = 2", "x = 2", "start.py passes the check, so there is nothing to do"),
        ("x = y", "x = 2", "which raises an error: Line 1, `x = y`: NameError: name 'y' is not defined"),
    ],
)
def test_an_exercise_that_would_mislead_is_refused(tmp_path: Path, given: str, solution: str, said: str) -> None:
    (tmp_path / "two").mkdir()
    check = "def check(code):\n    if code.x != 2:\n        raise Wrong(f'x is {code.x}')\n"
    (tmp_path / "two" / "check.py").write_text(f"from bookstitch.cell import Wrong\n{check}")
    with pytest.raises(ValueError, match=re.escape(said)):
        tried("two", given, solution, tmp_path)


@pytest.mark.parametrize(("name", "code"), [(name, code) for name in NAMES for code in RIGHT[name]])
def test_a_check_accepts_other_right_answers(name: str, code: str) -> None:
    verdict = judged(f"exercises.{name}", code)
    assert verdict.outcome == "right", verdict


@pytest.mark.parametrize(("name", "words", "code"), [(name, *each) for name in NAMES for each in WRONG[name].items()])
def test_a_check_says_what_is_wrong(name: str, words: str, code: str) -> None:
    verdict = judged(f"exercises.{name}", code)
    assert verdict.outcome != "right"
    assert words in verdict.said


# --- whatever the exercise


def judge(code: str) -> Verdict:
    return judged("exercises.charge_once", code)


@pytest.mark.parametrize(
    ("code", "said"),
    [
        ("x = 1\nx / 0", "Line 2, `x / 0`: ZeroDivisionError: division by zero"),
        ("def f(:", "Line 1, `def f(:`: SyntaxError: invalid syntax"),
        ("if True:\nx = 1", "Line 2, `x = 1`: IndentationError: expected an indented block after 'if' statement on line 1"),
        ("import sys\nsys.exit('bye')", "Line 2, `sys.exit('bye')`: SystemExit: bye"),
        ("raise KeyboardInterrupt", "Line 1, `raise KeyboardInterrupt`: KeyboardInterrupt"),
        ("def f(): f()\nf()", "Line 1, `def f(): f()`: RecursionError: maximum recursion depth exceeded"),
        ("import json\njson.loads('')", "Line 2, `json.loads('')`: JSONDecodeError: Expecting value: line 1 column 1 (char 0)"),
        ("import no_such_thing", "Line 1, `import no_such_thing`: ModuleNotFoundError: No module named 'no_such_thing'"),
        ("async def advance(order, row, bank):\n    row['x']", "Line 2, `row['x']`: KeyError: 'x'"),
        ("", "The check looks for `advance`, and your code has nothing of that name."),
        ("\0", "SyntaxError: source code string cannot contain null bytes"),
    ],
)
def test_an_error_names_the_reader_s_own_line(code: str, said: str) -> None:
    assert judge(code)[:2] == ("raised", said)


def test_an_error_inside_a_workflow_names_the_reader_s_line() -> None:
    code = "import durable\n\n@durable.workflow\nasync def process(ctx):\n    raise LookupError('<b>')\n"
    run = "from durable.testing import run\nasync def main():\n    async with durable.open('memory:') as node:\n"
    run += "        await (await node.submit(process)).result()\n"
    assert judge(f"{code}{run}run(main())\n").said == "Line 5, `raise LookupError('<b>')`: LookupError: <b>"


def test_printed_output_and_warnings_are_shown_up_to_a_limit(capfd: pytest.CaptureFixture[str]) -> None:
    assert judge("print('<b>', 1)\nimport warnings\nwarnings.warn('careful')").printed == "<b> 1\nUserWarning: careful\n"
    assert len(judge("for _ in range(99):\n    print('x' * 999)").printed) == PRINTED_CHARS_MAX
    assert capfd.readouterr() == ("", "")
    assert MODULE not in sys.modules


def test_a_page_asks_for_a_check_in_json() -> None:
    said = json.loads(answer(json.dumps({"op": "check", "exercise": "exercises.charge_once", "code": "\ud800 = 1"})))
    assert said.keys() == {"outcome", "said", "printed"}
    assert said["outcome"] == "raised"


def test_the_exercises_of_a_chapter_are_counted() -> None:
    numbers = re.findall(r"^:title: Exercise (\d)\.(\d): ", CHAPTERS, re.MULTILINE)
    assert numbers == sorted(set(numbers))
    assert len(numbers) == len(NAMES)
