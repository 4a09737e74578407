"""A member of a plain enum stops the run before any code gets it without its type, and the run goes on once that is declared."""

import asyncio
import enum
from contextlib import suppress
from typing import Any

import pytest
from support.memory_nodes import in_virtual_time

import durable
from durable import Status, ipython_errors

pytestmark = pytest.mark.usefixtures("own_registrations")


class Verdict(enum.Enum):
    FRAUD = enum.auto()


def define(road, hint, seen):
    @durable.function("enum-judge")
    def judge() -> hint:
        seen.append("judged")
        return Verdict.FRAUD

    @durable.function("enum-rows")
    def rows() -> dict[str, hint]:
        seen.append("judged")
        return {"verdict": Verdict.FRAUD}

    @durable.function("enum-settle")
    def settle(verdict: hint) -> None:
        seen.append(verdict)

    @durable.workflow("enum-child")
    async def child(ctx, verdict: hint) -> None:
        await ctx.call(settle, verdict)

    @durable.workflow("enum-judging-child")
    async def judging_child(ctx) -> hint:
        return Verdict.FRAUD

    async def from_state(ctx):
        ctx.state["verdict"] = Verdict.FRAUD
        return ctx.state.get("verdict", type=hint)

    async def from_checkpoint(ctx):
        ctx.checkpoint(Verdict.FRAUD)
        return ctx.last_checkpoint(hint)

    async def from_question(ctx):
        return (await ctx.receive_question("question", hint)).value

    async def from_row(ctx):
        return (await ctx.call(rows))["verdict"]

    sources = {
        "result": lambda ctx: ctx.call(judge),
        "row": from_row,
        "child's result": lambda ctx: ctx.start(judging_child),
        "side effect": lambda ctx: ctx.side_effect("draw", lambda: Verdict.FRAUD, hint),
        "message": lambda ctx: ctx.receive("message", hint),
        "question": from_question,
        "state": from_state,
        "checkpoint": from_checkpoint,
    }

    @durable.workflow("enum-order")
    async def order(ctx):
        if road == "argument":
            await ctx.call(settle, verdict=Verdict.FRAUD)
        elif road == "input":
            await ctx.start(child, Verdict.FRAUD)
        else:
            verdict = await sources[road](ctx)
            await ctx.side_effect("see", lambda: seen.append(verdict))

    return order


ADVICE = {
    "result": r"enum-judge: result is a member of an enum.* in the return hint of enum-judge",
    "row": r"enum-rows: result\['verdict'\] is .*TypedDict",
    "child's result": "in the return hint of enum-judging-child",
    "argument": r"enum-settle: args\['verdict'\] is .* in the hint of that parameter",
    "input": "enum-child: input is .* in the hint of its parameter",
    **dict.fromkeys(["side effect", "message", "question", "state", "checkpoint"], "with `type=`"),
}


@pytest.mark.parametrize("road", ADVICE)
@in_virtual_time
async def test_enum_stops_the_run_until_its_type_is_declared(road):
    seen = []
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(define(road, Any, seen))
        await handle.send("message", Verdict.FRAUD)
        with suppress(TimeoutError, durable.WorkflowError):
            await handle.ask("question", Verdict.FRAUD, timeout=1)
        await asyncio.sleep(60)
        [stopped] = await runtime.list(status=Status.DIVERGED)
        with pytest.raises(durable.ReplayError, match=ADVICE[road]) as raised:
            await runtime.handle(stopped.workflow_id).result()
        assert ipython_errors._divergence_hint(str(raised.value)) == ipython_errors.MISSING_HINT
        effects = seen.copy()
        assert set(effects) <= {"judged"}

        define(road, Verdict, seen)
        await asyncio.sleep(60)
        assert await handle.status() is Status.COMPLETED
    assert seen == [*effects, Verdict.FRAUD]


@pytest.mark.parametrize(("undo_takes", "charges"), [("argument", 0), ("result", 1)])
@in_virtual_time
async def test_saga_stops_as_soon_as_its_compensation_could_get_an_enum(undo_takes, charges):
    charged = []

    @durable.function
    def charge(verdict: Verdict) -> Verdict:
        charged.append(verdict)
        return verdict

    undos = {"argument": lambda verdict: None, "result": lambda result=None: None}
    undo = durable.function("enum-refund")(undos[undo_takes])

    @durable.workflow
    async def order(ctx):
        async with ctx.saga() as saga:
            await saga.call(charge, Verdict.FRAUD, undo=undo)

    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.ReplayError, match="enum-refund: args"):
            await (await runtime.submit(order))
    assert len(charged) == charges


@in_virtual_time
async def test_enum_that_no_code_gets_stops_nothing():
    @durable.function
    def charge():
        durable.current_call().heartbeat(Verdict.FRAUD)

    @durable.function
    def refund():
        return Verdict.FRAUD

    @durable.workflow
    async def order(ctx):
        with suppress(LookupError):
            async with ctx.saga() as saga:
                await saga.call(charge, undo=refund)
                raise LookupError
        return Verdict.FRAUD

    async with durable.open("memory:") as runtime:
        await runtime.schedule("hourly", order, every=3600)
        await asyncio.sleep(3 * 3600 + 60)
        runs = await runtime.list(workflow=order.name)
        assert [run.status for run in runs] == [Status.COMPLETED] * 3
        assert await runtime.handle(runs[0].workflow_id) == Verdict.FRAUD.value
