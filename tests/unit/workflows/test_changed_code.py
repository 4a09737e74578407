"""Replay ignores how a call or a timer is spelled, stops where it has changed, and names the exception that led there."""

import asyncio
import dataclasses
from collections import namedtuple
from contextlib import suppress
from datetime import timedelta
from decimal import Decimal
from functools import partial
from typing import Any

import attrs
import msgspec
import pydantic
import pytest
from support.memory_nodes import open_node

import durable
from durable.journal.entries import CANCEL_FOLLOWS, PASSED_OVER, REFUSED, Command, Completion, EntryType, Start
from durable.testing import run
from durable.workflows import changing_values
from durable.workflows.replayer import replay

pytestmark = pytest.mark.usefixtures("own_registrations")
LARGE = "x" * 70_000


@durable.function("changed-charge")
async def charge(order: Any, currency: str = "EUR", *extras: str, tip: int = 0, **labels: str) -> None:
    pass


@durable.function("changed-refund")
async def refund(order: Any = None) -> None:
    pass


@durable.workflow("changed-child")
async def child(ctx, order: Any) -> None:
    pass


def define(body):
    @durable.workflow("changed")
    async def changed(ctx):
        began = ctx.now()
        with suppress(TimeoutError):
            await body(ctx)
        took_s = (ctx.now() - began).total_seconds()
        await ctx.receive("end")
        return took_s

    return changed


def deploy(old_body, new_body):
    """Begin an execution, restart with the new code after 100 s, and return for how many seconds the body has run in all."""

    async def main():
        store = durable.InMemoryStore.open()
        async with await open_node(store) as runtime:
            await runtime.submit(define(old_body), workflow_id="w")
            await asyncio.sleep(100)
        define(new_body)
        async with await open_node(store) as runtime:
            await runtime.handle("w").send("end", None)
            return round(await runtime.handle("w"))

    return run(main())


# --- timers


async def timeout_around(ctx, seconds, step):
    async with asyncio.timeout(seconds):
        await step(ctx)


async def timer_in_a_saga(ctx, seconds):
    async with ctx.saga():
        await ctx.sleep(seconds)


async def call_then_sleep(ctx, seconds):
    await ctx.call(charge, 1)
    await ctx.sleep(seconds)


async def sleep_in_turn(ctx, *lengths):
    for seconds in lengths:
        await ctx.sleep(seconds)


TIMERS = {
    "sleep": lambda ctx, seconds: ctx.sleep(seconds),
    "sleep_until": lambda ctx, seconds: ctx.sleep_until(ctx.now() + timedelta(seconds=seconds)),
    "receive": lambda ctx, seconds: ctx.receive("never", timeout=seconds),
    "question": lambda ctx, seconds: ctx.receive_question("never", timeout=seconds),
    "task": lambda ctx, seconds: asyncio.create_task(asyncio.sleep(seconds)),
    "saga": timer_in_a_saga,
    "timeout": lambda ctx, seconds: timeout_around(ctx, seconds, lambda ctx: call_then_sleep(ctx, 1000)),
    "side by side": lambda ctx, seconds: asyncio.gather(ctx.sleep(seconds), ctx.sleep(seconds / 8), ctx.sleep(seconds)),
    "beside tasks": lambda ctx, seconds: asyncio.gather(*(call_then_sleep(ctx, seconds) for _ in range(5))),
    "one has fired": lambda ctx, seconds: sleep_in_turn(ctx, seconds / 8, seconds * 7 / 8),
}


@pytest.mark.parametrize("new_seconds", [200, 800])
@pytest.mark.parametrize("timer", TIMERS)
def test_a_recorded_timer_keeps_its_deadline(timer, new_seconds):
    assert deploy(partial(TIMERS[timer], seconds=400), partial(TIMERS[timer], seconds=new_seconds)) == 400


def test_a_timer_that_is_not_recorded_yet_has_the_new_length():
    assert deploy(lambda ctx: sleep_in_turn(ctx, 400, 400), lambda ctx: sleep_in_turn(ctx, 800, 800)) == 1200


OTHER_TIMERS = {
    "timeout around an open sleep": (
        lambda ctx: ctx.sleep(400),
        lambda ctx: timeout_around(ctx, 9000, lambda ctx: ctx.sleep(400)),
    ),
    "timeout around a loop of sleeps": (
        lambda ctx: sleep_in_turn(ctx, 60, 60),
        lambda ctx: timeout_around(ctx, 9000, lambda ctx: sleep_in_turn(ctx, 60, 60)),
    ),
    "timeout around a new call": (
        lambda ctx: ctx.sleep(400),
        lambda ctx: timeout_around(ctx, 9000, lambda ctx: call_then_sleep(ctx, 400)),
    ),
    "timeout removed": (
        lambda ctx: timeout_around(ctx, 9000, lambda ctx: ctx.sleep(400)),
        lambda ctx: ctx.sleep(400),
    ),
    "earlier sleep removed": (lambda ctx: sleep_in_turn(ctx, 10, 400), lambda ctx: ctx.sleep(400)),
    "racers swapped": (
        lambda ctx: ctx.first(remind=ctx.sleep(400), expire=ctx.sleep(9000)),
        lambda ctx: ctx.first(expire=ctx.sleep(9000), remind=ctx.sleep(400)),
    ),
    "racers swapped and changed": (
        lambda ctx: ctx.first(remind=ctx.sleep(400), expire=ctx.sleep(9000)),
        lambda ctx: ctx.first(expire=ctx.sleep(8000), remind=ctx.sleep(500)),
    ),
}


@pytest.mark.parametrize("edit", OTHER_TIMERS)
def test_another_timer_does_not_take_the_place_of_the_recorded_one(edit):
    with pytest.raises(durable.NonDeterminismError):
        deploy(*OTHER_TIMERS[edit])


def test_the_log_says_once_that_an_open_timer_keeps_its_deadline(caplog):
    changing_values._warn_once_of_kept_deadline.cache_clear()
    for _ in range(2):
        deploy(lambda ctx: ctx.sleep(400), lambda ctx: ctx.sleep(800))
    assert caplog.text.count("they keep their deadlines") == 1


# --- arguments


def charging(*args, **kwargs):
    return lambda ctx: ctx.call(charge, *args, **kwargs)


@pytest.mark.parametrize("order", [7, (1, Decimal("2.50")), LARGE], ids=["number", "marked", "digest"])
@pytest.mark.parametrize(
    "spellings",
    [
        lambda order: (charging(order, "USD"), charging(order, currency="USD")),
        lambda order: (charging(order, "USD"), charging(currency="USD", order=order)),
        lambda order: (charging(order), charging(order, "EUR")),
        lambda order: (charging(order, tip=0), charging(order, currency="EUR")),
        lambda order: (charging(order, "USD", "bag"), charging(order, "USD", "bag", tip=0)),
        lambda order: (charging(order, shop="a", till="b"), charging(order, till="b", shop="a")),
    ],
    ids=["mixed", "keywords", "default", "two defaults", "*args", "**kwargs"],
)
def test_arguments_are_compared_by_parameter(spellings, order):
    one, other = spellings(order)
    assert deploy(one, other) == 0
    assert deploy(other, one) == 0


@pytest.mark.parametrize(
    ("one", "other"),
    [
        pytest.param(charging(7), charging(order=8), id="value"),
        pytest.param(charging("a", "b"), charging(currency="a", order="b"), id="swapped"),
        pytest.param(charging(7), charging(7, "USD"), id="not the default"),
        pytest.param(charging(7), charging(7, tip=1), id="keyword"),
        pytest.param(charging(7, "EUR"), charging(7, "EUR", "bag"), id="more *args"),
        pytest.param(charging(7, "EUR", "a", "b"), charging(7, "EUR", "b", "a", tip=0), id="order of *args"),
        pytest.param(charging(7, shop="a"), charging(7, till="a"), id="**kwargs"),
        pytest.param(charging({"a": 1, "b": 2}), charging(order={"b": 2, "a": 1}), id="order of a dictionary"),
        pytest.param(charging(LARGE), charging(order=LARGE + "y"), id="digest"),
    ],
)
def test_a_changed_argument_stops_the_execution(one, other):
    for old, new in (one, other), (other, one):
        with pytest.raises(durable.NonDeterminismError, match="an argument changed"):
            deploy(old, new)


# --- fields


def struct(defaults, **options):
    return msgspec.defstruct("Order", [(name, Any, default) for name, default in defaults.items()], **options)


def dataclass(defaults, **options):
    fields = [(name, Any, dataclasses.field(default_factory=lambda value=value: value)) for name, value in defaults.items()]
    return dataclasses.make_dataclass("Order", fields, **options)


RECORDS = {
    "dataclass": dataclass,
    "slots": partial(dataclass, slots=True),
    "pydantic dataclass": lambda defaults: pydantic.dataclasses.dataclass(dataclass(defaults)),
    "Struct": struct,
    "renamed": partial(struct, rename="camel"),
    "omit_defaults": partial(struct, omit_defaults=True),
    "array_like": partial(struct, array_like=True, tag=True),
    "attrs": lambda defaults: attrs.make_class("Order", {name: attrs.field(default=value) for name, value in defaults.items()}),
    "NamedTuple": lambda defaults: namedtuple("Order", defaults, defaults=defaults.values()),
    "pydantic": lambda defaults: pydantic.create_model("Order", **{name: (Any, value) for name, value in defaults.items()}),
}
OLD_FIELDS = {"item": "", "tax": 19}
NEW_FIELDS = {**OLD_FIELDS, "is_gift": False}


@dataclasses.dataclass
class Basket:
    orders: Any


def passing_on(order):
    async def body(ctx):
        ctx.state["order"] = order
        await ctx.start(child, order)
        async with ctx.saga() as saga:
            await saga.call(charge, order, undo=refund)

    return body


USES = {
    "argument": charging,
    "nested": lambda order: charging(Basket({"first": [order]})),
    "beside a set": lambda order: charging([order, {1}]),
    "digest": lambda order: charging([LARGE, order]),
    "state, child and saga": passing_on,
}


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("record", RECORDS)
def test_a_new_field_at_its_default_stops_nothing(record, use):
    old_order, new_order = (RECORDS[record](fields)(item="tea") for fields in (OLD_FIELDS, NEW_FIELDS))
    assert deploy(USES[use](old_order), USES[use](new_order)) == 0


@pytest.mark.parametrize("change", [{"is_gift": True}, {"tax": 21}, {"item": ""}], ids=str)
@pytest.mark.parametrize("use", ["argument", "digest"])
@pytest.mark.parametrize("record", RECORDS)
def test_a_changed_field_stops_the_execution(record, use, change):
    old_order = RECORDS[record](OLD_FIELDS)(item="tea")
    new_order = RECORDS[record](NEW_FIELDS)(**{"item": "tea", **change})
    with pytest.raises(durable.NonDeterminismError):
        deploy(USES[use](old_order), USES[use](new_order))


def test_a_new_key_of_a_dictionary_is_not_taken_for_a_field():
    order = dataclass(NEW_FIELDS)(item="tea")
    with pytest.raises(durable.NonDeterminismError):
        deploy(charging([order, {"tax": 19}]), charging([order, {"tax": 19, "is_gift": False}]))


@pytest.mark.parametrize("record", RECORDS)
def test_a_declared_input_gains_a_field_and_is_submitted_again(record):
    def release(fields):
        order_class = RECORDS[record](fields)
        basket_class = pydantic.create_model("Basket", order=(order_class, ...)) if record == "dataclass" else dict

        @durable.function("changed-pack")
        async def pack(order: order_class, basket: basket_class) -> None:
            pass

        @durable.workflow("changed-input")
        async def sell(ctx, order: order_class) -> str:
            await ctx.call(pack, order, basket_class(order=order))
            return await ctx.receive("end")

        return sell, order_class(item="tea")

    async def main():
        store = durable.InMemoryStore.open()
        async with await open_node(store) as runtime:
            await runtime.submit(*release(OLD_FIELDS), "w")
            await asyncio.sleep(100)
        sell, order = release(NEW_FIELDS)
        async with await open_node(store) as runtime:
            handle = await runtime.submit(sell, order, "w")
            await handle.send("end", "sold")
            return await handle

    assert run(main()) == "sold"


# --- the exception behind a divergence


async def in_a_saga(ctx, method, step=charge):
    async with ctx.saga() as saga:
        await saga.call(charge, 1, undo=refund)
        await ctx.call(step, getattr("tea", method)())


async def beside_a_child_step(ctx, method):
    @durable.workflow("changed-slow-child")
    async def slow_child(ctx) -> None:
        await ctx.sleep(400)

    async with ctx.saga() as saga:
        step = saga.start(slow_child, undo=refund)
        await ctx.call(charge, getattr("tea", method)())
        await step


async def before_a_handler(ctx, method):
    try:
        await ctx.call(charge, getattr("tea", method)())
    except Exception:
        await ctx.call(refund)
        raise


@pytest.mark.parametrize("body", [in_a_saga, partial(in_a_saga, step=refund), beside_a_child_step, before_a_handler])
def test_a_divergence_names_the_exception_to_which_the_code_reacts(body):
    with pytest.raises(
        durable.NonDeterminismError, match=r"attempted: .*\n.*raised AttributeError: .*'uper' \(test_changed_code.py:"
    ):
        deploy(partial(body, method="upper"), partial(body, method="uper"))


def test_a_divergence_does_not_name_a_rollback_that_is_over():
    async def body(ctx, order):
        with suppress(AttributeError):
            await in_a_saga(ctx, "uper")
        await ctx.call(charge, order)

    with pytest.raises(durable.NonDeterminismError) as caught:
        deploy(partial(body, order=1), partial(body, order=2))
    assert "AttributeError" not in str(caught.value)


# --- beside the commands that a retry has passed over

START = Start("changed", 1, b"null", 0, "3.11", b"01234567")
MARKER = Command(EntryType.PATCH, f"{PASSED_OVER}mark_failed", b"[]", 0, "")
END = Command(EntryType.RECEIVE, "end", b"[]", 0, "")


def replayed(body, *rows):
    machine = replay(define(body), START, [START, *rows], "w")
    machine.close()
    return machine


@pytest.mark.parametrize(
    ("body", "command"),
    [
        (charging(7), Command(EntryType.CALL, charge.name, b"[7]", 0, "")),
        (charging(order=7), Command(EntryType.CALL, charge.name, b"[7]", 0, "")),
        (lambda ctx: asyncio.sleep(8), Command(EntryType.SLEEP, "delay_ms", b"7000", 0, "")),
    ],
    ids=["same", "respelled", "changed timer"],
)
@pytest.mark.parametrize("is_answered_first", [False, True])
def test_an_operation_before_a_marker_keeps_its_number(body, command, is_answered_first):
    answer = Completion(1, b"null", 0)
    rows = (answer, MARKER) if is_answered_first else (MARKER, answer)
    assert list(replayed(body, MARKER, command, *rows, END).pending_operations) == [3]


def test_a_marker_may_follow_that_of_an_old_saga():
    sleep = Command(EntryType.SLEEP, "delay_ms", b"7000", 0, "")
    saga_marker = Command(EntryType.PATCH, CANCEL_FOLLOWS, b"[]", 0, "")
    machine = replayed(lambda ctx: ctx.sleep(7), sleep, saga_marker, MARKER, Completion(0, b"null", 0), END)
    assert list(machine.pending_operations) == [3]


def test_a_refusal_before_a_marker_names_its_own_entry():
    notes = []

    async def body(ctx):
        try:
            ctx.sleep("long")
        except durable.WorkflowError as error:
            notes.append(error.__notes__)

    (refusal, _), _ = replayed(body).commands
    assert refusal.name.startswith(REFUSED)
    replayed(body, refusal, MARKER, END)
    first_notes, replayed_notes = notes
    assert replayed_notes == first_notes
