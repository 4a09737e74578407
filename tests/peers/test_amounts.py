"""A `Decimal` without a type hint comes back as one, wherever it is passed, on every store."""

from decimal import Decimal

from support.deployments import until

import durable
from durable import NodeConfig, RetryPolicy
from durable.testing import check_replay

PRICE = Decimal("12.50")
PRICE_REPR = repr(PRICE)


class Declined(Exception):
    def __init__(self, details):
        super().__init__(details)
        self.details = details


@durable.function("amounts-echo")
def echo(value):
    return {"value": value, "seen": repr(value)}


@durable.function("amounts-echo-in-process", executor="process")
def echo_in_process(value):
    return {"value": value, "seen": repr(value)}


@durable.function("amounts-resume", retry=RetryPolicy(initial_delay=0.01))
async def resume():
    call = durable.current_call()
    if call.attempt == 1:
        call.heartbeat(PRICE)
        raise OSError("once more")
    await call.emit(PRICE)
    return repr(call.last_heartbeat)


@durable.function("amounts-decline")
async def decline():
    raise Declined({"limit": PRICE})


@durable.workflow("amounts-child")
async def child(ctx, row):
    return row["price"]


@durable.workflow("amounts-everywhere")
async def everywhere(ctx, price):
    if "price" not in ctx.state:
        ctx.state["price"] = price
        ctx.checkpoint(price)
        ctx.continue_as_new(price)
    amounts = [price, ctx.state["price"], ctx.last_checkpoint(), await ctx.side_effect("price", lambda: PRICE)]
    amounts += [await ctx.start(child, {"price": price}), await ctx.receive("message")]
    answers = [await ctx.call(echo, price), await ctx.call(echo, value=price), await ctx.call(echo_in_process, price)]
    amounts += [answer["value"] for answer in answers]
    try:
        await ctx.call(decline)
    except Declined as error:
        amounts.append(error.details["limit"])
    texts = [answer["seen"] for answer in answers] + [await ctx.call(resume)]
    question = await ctx.receive_question("question")
    question.reply(question.value * 2)
    return {"total": price * 3, "seen": [*map(repr, amounts), *texts]}


def test_decimal_comes_back_wherever_it_is_passed(deploy):
    store = deploy(NodeConfig(park_after=0))
    handle = store.client.submit(everywhere, PRICE)
    handle.send("message", PRICE)
    until(lambda: any(entry.name == "amounts-resume" for entry in handle.journal()))
    assert handle.ask("question", PRICE, timeout=60) == Decimal(25)
    assert handle.result(60) == {"total": Decimal("37.50"), "seen": [PRICE_REPR] * 14}
    assert [item.value for item in handle.stream()] == [PRICE]
    assert handle.metadata().input_json == '"12.50"'
    check_replay(everywhere, store.client.export(handle.workflow_id))


def test_repeated_submit_of_an_amount_is_recognised(store):
    store.client.submit(child, {"price": PRICE}, "amounts-twice")
    assert store.client.submit(child, {"price": PRICE}, "amounts-twice").result(60) == PRICE


def test_schedule_passes_its_amount_on(store):
    store.client.schedule("amounts-rent", child, {"price": PRICE}, cron="0 0 1 1 *")
    assert store.client.trigger("amounts-rent").result(60) == PRICE
