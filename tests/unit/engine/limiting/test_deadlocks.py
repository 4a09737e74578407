"""A limit whose holders wait for its own queue says so, in the log and in ``limits``. One that is only slow does not."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress

import pytest

import durable
from durable import Context, Limit, workflow
from durable.testing import run

ONE = Limit("stuck-one", at_once=1)
OTHER = Limit("stuck-other", at_once=1)
DAY = 86_400
RUNTIME: list[durable.NodeRuntime] = []


@durable.function("stuck-call", limit=Limit("stuck-calls", at_once=1))
async def nested(depth: int) -> None:
    if depth:
        await (await RUNTIME[0].submit(free, [f"call {depth - 1}"]))


async def play(ctx: Context, script: list[str]) -> None:
    """Carry out the first line of a script. A child gets the rest."""
    verb, _, argument = (script or [""])[0].partition(" ")
    if verb == "start":
        await ctx.sleep(1)
        await ctx.start(f"stuck-{argument}", script[1:])
    elif verb == "await":
        await ctx.sleep(DAY)
        await ctx.result_of(argument)
    elif verb == "race":
        await ctx.first(child=ctx.start(one, []), message=ctx.receive("stop"))
    elif verb == "after":  # its journal keeps a timer that never gets an answer
        with suppress(TimeoutError):
            await ctx.receive("go", timeout=100 * DAY)
        await ctx.start(one, [])
    elif verb == "successor":
        ctx.start(one, [], detached=True)
        await ctx.sleep(30 * DAY)
    elif verb == "call":
        await ctx.call(nested, int(argument))
    elif verb == "sleep":
        await ctx.sleep(30 * DAY)
    elif verb == "receive":
        await ctx.receive("approval")


one = workflow("stuck-one", limit=ONE)(play)
other = workflow("stuck-other", limit=OTHER)(play)
free = workflow("stuck-free")(play)
both = workflow("stuck-both", limit=[ONE, OTHER])(play)
keyed = workflow("stuck-keyed", limit=Limit("stuck-keyed", at_once=1, key=lambda script: script[-1]))(play)


def outcome(caplog, *submits, after_s=7 * DAY):
    """Return the holders that ``limits`` calls deadlocked, and the warnings in the log."""

    async def main():
        async with durable.open("memory:") as runtime:
            RUNTIME[:] = [runtime]
            for name, (target, *script) in zip("abc", submits, strict=False):
                await runtime.submit(target, script, name, send=("go", None))
            await asyncio.sleep(after_s)
            return {each.name: each.deadlocked for each in await runtime.limits() if each.deadlocked}

    return run(main()), [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]


@pytest.mark.parametrize(
    ("submits", "deadlocked"),
    [
        pytest.param([(one, "start one")], {"stuck-one": ["a"]}, id="child"),
        pytest.param([(one, "start free", "start free", "start one")], {"stuck-one": ["a"]}, id="through others"),
        pytest.param([(one, "await b"), (one,)], {"stuck-one": ["a"]}, id="result_of, a day later"),
        pytest.param([(one, "after")], {"stuck-one": ["a"]}, id="after a receive with a timeout"),
        pytest.param([(one, "start other"), (other, "start one")], {"stuck-one": ["a"], "stuck-other": ["b"]}, id="two limits"),
        pytest.param([(other, "start one"), (both,)], {"stuck-one": ["b"], "stuck-other": ["a"]}, id="a holder is queued"),
        pytest.param([(keyed, "sleep"), (keyed, "sleep"), (keyed, "start keyed", "ada")], {"stuck-keyed": ["c"]}, id="one key"),
    ],
)
def test_a_deadlock_is_logged_once_and_listed(caplog, submits, deadlocked):
    found, warnings = outcome(caplog, *submits)
    assert found == deadlocked
    assert sorted(each.partition(", waiting")[0] for each in warnings) == [
        f"the limit {name!r} is deadlocked: its permits are held by {holder!r}" for name, [holder] in deadlocked.items()
    ]


def test_a_deadlock_is_logged_within_seconds(caplog):
    assert "is deadlocked" in outcome(caplog, (one, "start one"), after_s=6)[1][0]


@pytest.mark.parametrize("submit", [(one, "race"), (free, "call 1")], ids=["a message may end it", "a function waits"])
def test_possible_deadlock_is_logged_after_an_hour(caplog, submit):
    assert outcome(caplog, submit, after_s=3_000) == ({}, [])
    found, [warning] = outcome(caplog, submit)
    assert found == {}
    assert "may be deadlocked: its permits are held by 'a'" in warning


@pytest.mark.parametrize("script", [["sleep"], ["receive"], ["start free", "sleep"], ["successor"]], ids=" ".join)
def test_a_queue_that_is_only_slow_gets_no_warning(caplog, script):
    assert outcome(caplog, (one, *script), (one,)) == ({}, [])


def test_virtual_time_still_notices_that_nothing_will_happen():
    async def main():
        async with durable.open("memory:") as runtime:
            await runtime.submit(one, ["receive"])
            await (await runtime.submit(one, []))

    with pytest.raises(durable.testing.NothingWillHappen):
        run(main())
