"""Built-in values come back by every road, on every store, also after a restart. No hint in this file names their types."""

from datetime import date
from uuid import UUID

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.built_in_values import VALUES
from support.deployments import until

import durable
from durable import NodeConfig, RetryPolicy
from durable.testing import check_replay


@durable.function("built-ins-echo")
def echo(value):
    return value


@durable.function("built-ins-echo-in-process", executor="process")
def echo_in_process(value):
    return value


@durable.function("built-ins-echo-elsewhere", on="built-ins")
async def echo_elsewhere(value):
    return value


@durable.function("built-ins-resume", retry=RetryPolicy(initial_delay=0.01))
async def resume(value):
    call = durable.current_call()
    if call.attempt == 1:
        call.heartbeat(value)
        raise OSError("once more")
    await call.emit(value)
    return call.last_heartbeat


@durable.workflow("built-ins-child")
async def child(ctx, value):
    await ctx.send(value["parent"], "from the child", value["value"])
    return value["value"]


@durable.workflow("built-ins-everywhere")
async def everywhere(ctx, value):
    """Each road gets what the one before has returned."""
    if "value" not in ctx.state:
        ctx.state["value"] = value
        ctx.checkpoint(ctx.state["value"])
        ctx.continue_as_new(ctx.last_checkpoint())
    value = await ctx.side_effect("value", lambda: value)
    value = await ctx.call(echo, value=await ctx.call(echo, value))
    value = await ctx.call(resume, await ctx.call(echo_elsewhere, await ctx.call(echo_in_process, value)))
    value = await ctx.start(child, {"parent": ctx.workflow_id, "value": value})
    others = [ctx.state["value"], await ctx.receive("from the child"), await ctx.receive("after the restart")]
    for _ in value:
        question = await ctx.receive_question("question")
        question.reply(question.value)
    return [value, *others]


def draw_values():
    drawn = []

    @settings(max_examples=40, suppress_health_check=list(HealthCheck))
    @given(st.tuples(VALUES))
    def draw(values):
        drawn.extend(values)

    draw()
    return drawn


def test_random_nested_values_come_back_by_every_road(deploy):
    values = draw_values()
    store = deploy(NodeConfig(serves=["built-ins"]))
    handle = store.client.submit(everywhere, values, "everywhere")
    until(lambda: any(entry.name == "after the restart" for entry in handle.journal()))
    store.restart()
    handle = store.client.handle("everywhere")
    handle.send("after the restart", values)
    assert [repr(handle.ask("question", value, timeout=60)) for value in values] == [*map(repr, values)]
    assert repr(handle.result(60)) == repr([values] * 4)
    assert repr([item.value for item in handle.stream()]) == repr([values])
    assert "\t" not in handle.metadata().input_json
    check_replay(everywhere, store.client.export("everywhere"))


@durable.workflow("built-ins-identity")
async def identity(ctx, value):
    return value


def test_repeated_submit_is_recognised_and_a_schedule_passes_its_input_on(store):
    value = {7: (date(2030, 1, 2), b"\xff")}
    for _ in range(2):
        assert store.client.submit(identity, value, "built-ins-twice").result(60) == value
    store.client.schedule("built-ins-yearly", identity, value, cron="0 0 1 1 *")
    assert store.client.trigger("built-ins-yearly").result(60) == value


@durable.function("built-ins-limited", limit=durable.Limit(at_once=1, key=lambda id: id))
async def limited(id):
    durable.current_call().heartbeat(id)
    raise KeyError(id)


@durable.workflow("built-ins-id-as-a-name")
async def id_as_a_name(ctx, id):
    ctx.state[id] = await ctx.side_effect(id, lambda: 1)
    ctx.patched(id)
    await ctx.call(echo_in_process, id)
    await ctx.start(identity, id, workflow_id=id)
    await ctx.send(ctx.workflow_id, id, await ctx.result_of(id))
    await ctx.cancel(id)
    await ctx.receive(id)
    try:
        await ctx.call(limited, id)
    except KeyError as error:
        return [error.args[0], ctx.state[id]]


@durable.workflow("built-ins-asked-by-id")
async def asked_by_id(ctx, id):
    (await ctx.receive_question(id)).reply(id)
    await ctx.sleep(3600)


def test_id_that_has_come_back_as_text_serves_wherever_text_does(store):
    id = store.client.submit(identity, UUID(int=7)).result(60)
    assert store.client.submit(id_as_a_name, id, labels={"id": id}).result(60) == [UUID(int=7), 1]
    assert len(store.client.list(labels={"id": id})) == 1
    assert store.client.handle(id).result(60) == UUID(int=7)
    other_id = store.client.submit(identity, UUID(int=8)).result(60)
    [handle] = store.client.submit_many(identity, {other_id: 1})
    assert handle.result(60) == store.client.submit(identity, 1, other_id).result(60)
    assert store.client.latest(text=other_id)
    assert str(other_id) in store.client.export(other_id)
    waiting = store.client.submit(asked_by_id, id, store.client.submit(identity, UUID(int=9)).result(60))
    assert waiting.ask(id, key=id, timeout=60) == UUID(int=7)
    waiting.send(id, key=other_id)
    waiting.terminate(id)
