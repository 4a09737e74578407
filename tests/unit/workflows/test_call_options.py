"""A row of `CALL_OPTIONS` makes a keyword an option of ``ctx.call`` and ``saga.call`` alike."""

import asyncio

import pytest

import durable
from durable import Context, FunctionTimeout, function, testing, workflow
from durable.workflows.call_options import CALL_OPTIONS, CallOption


@function("options-silent")
async def silent() -> str:
    await asyncio.sleep(60)
    return "finished"


@function("options-own-parameter")
async def own_parameter(patience: int = 0) -> str:
    return f"got {patience}"


@function("options-undo")
async def undo() -> None: ...


@workflow("options-caller")
async def caller(ctx: Context, names: tuple[str, str]) -> str:
    way, function_name = names
    try:
        if way == "ctx":
            return await ctx.call(function_name, patience=5)
        async with ctx.saga() as saga:
            return await saga.call(function_name, patience=5, undo=undo)
    except FunctionTimeout as error:
        return str(error)


def outcome_of(way, target):
    async def main():
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(caller, (way, target.name))
            return await handle.result()

    return testing.run(main())


@pytest.fixture(autouse=True)
def new_option(monkeypatch):
    monkeypatch.setitem(CALL_OPTIONS, "patience", CallOption("heartbeat_timeout_s", lambda function, value: value))


@pytest.mark.parametrize("way", ["ctx", "saga"])
def test_a_new_option_applies_to_its_call(way):
    assert "sent no heartbeat for 5 s" in outcome_of(way, silent)


@pytest.mark.parametrize("way", ["ctx", "saga"])
def test_a_new_option_leaves_a_parameter_of_that_name_to_the_function(way):
    assert outcome_of(way, own_parameter) == "got 5"
