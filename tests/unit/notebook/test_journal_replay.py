"""`replay_steps` tells the replay of real journals: in the recorded order, in few frames, and with users' text as text."""

import asyncio
import re
from contextlib import suppress

import pytest

import durable
from durable.notebook import replay_steps
from durable.testing import run

pytest.importorskip("bookstitch.steps", reason="the extra `book` is not installed")

HOSTILE = "<img src=x onerror=a()>`&"


@durable.function
async def quote(seconds: int) -> str:
    await asyncio.sleep(seconds)
    return f"after {seconds} s"


@durable.function
async def decline(reason: str) -> None:
    raise ValueError(reason)


def journal_of(body):
    """Run a workflow until it ends, or for a virtual day."""

    async def main():
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(durable.workflow(f"replayed-{body.__name__}")(body))
            with suppress(durable.WorkflowFailed, TimeoutError):
                await asyncio.wait_for(handle.result(), 86_400)
            return await handle.journal()

    return run(main())


def captions(figure):
    return re.findall(r"^\d+\. (.*)", str(figure), re.MULTILINE)


def pictures(figure):
    return figure.html.split('class="steps-frame"')[1:]


def test_replay_shows_answers_in_recorded_order_and_then_pending_operations():
    async def race(ctx):
        await asyncio.gather(ctx.call(quote, 2), ctx.call(quote, 1))
        await ctx.receive("address")

    figure = replay_steps(journal_of(race))
    replayed = [re.findall(r'rp-replayed"[^>]*>[^<]*(after \d s)', picture) for picture in pictures(figure)]
    assert replayed[:3] == [[], ["after 1 s"], ["after 2 s", "after 1 s"]]
    assert captions(figure)[3:-1] == ["The journal has no answer for `address`, so the code goes on waiting."]


def test_a_failure_is_replayed_as_a_failure():
    async def declined(ctx):
        await ctx.call(decline, "no money")

    figure = replay_steps(journal_of(declined))
    assert captions(figure)[1] == "The journal has a failure for `decline`, so the code gets the same exception again."
    assert len(re.findall(r'rp-fault"[^>]*>[^<]*no money', pictures(figure)[1])) == 2  # in the journal, and in the code


@pytest.mark.parametrize(("entries", "skipped"), [(21, []), (22, ["2"]), (200, ["180"])])
def test_the_middle_of_a_long_journal_shares_one_frame(entries, skipped):
    async def long(ctx):
        for _ in range(entries):
            await ctx.call(quote, 0)

    figure = replay_steps(journal_of(long))
    assert len(captions(figure)) == 23
    assert re.findall(r"through (\d+) more entries", str(figure)) == skipped
    assert {picture.count('class="rp-line"') for picture in pictures(figure)} == {6}
    assert f"<span>{entries - 1}  " in pictures(figure)[-1]
    assert f"6 of {entries} entries" in pictures(figure)[-1]


def test_users_text_stays_text():
    async def hostile(ctx):
        await ctx.side_effect(HOSTILE, lambda: HOSTILE)
        await ctx.call(decline, HOSTILE)

    html = replay_steps(journal_of(hostile), HOSTILE).html
    assert "&lt;img src=x" in html
    assert "<img" not in html


def test_an_empty_journal_says_so():
    assert "nothing to replay" in str(replay_steps([]))


@pytest.mark.parametrize("given", [None, "order-7", [{"name": "charge"}]])
def test_argument_that_is_not_a_journal_is_refused(given):
    with pytest.raises(TypeError, match="needs a journal"):
        replay_steps(given)
