"""A journal tells the time that a call was queued from the time that it took."""

from __future__ import annotations

import asyncio

import durable
from durable import Context, Limit, NodeConfig, RetryPolicy, current_call
from durable.engine.calls.routing.server import CallServer
from durable.journal import keys
from durable.notebook import journal_table, journal_timeline
from durable.testing import run


async def work(seconds: float) -> None:
    await asyncio.sleep(abs(seconds))
    if seconds < 0 and current_call().attempt == 1:
        raise OSError("once more")


durable.function("waits-limited", limit=Limit("waits-mailer", at_once=1), retry=RetryPolicy(initial_delay=2, jitter=0))(work)
durable.function("waits-routed", on="gpu", limit=Limit("waits-gpu", at_once=1))(work)


@durable.workflow("waits-calls")
async def waits(ctx: Context, what: tuple[str, list[float]]) -> None:
    await asyncio.gather(*(ctx.call(f"waits-{what[0]}", seconds) for seconds in what[1]))


@durable.workflow("waits-again")
async def again(ctx: Context, is_first: bool) -> None:
    if is_first:
        await waits.body(ctx, ("limited", [1, 1]))
        ctx.continue_as_new(False)


def bars(journal, number):
    records = journal_timeline(journal).records
    return [(each["kind"], round(each["begin_s"]), round(each["end_s"])) for each in records if each["sequence_number"] == number]


def test_each_attempt_has_its_own_wait():
    async def main():
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(waits, ("limited", [50, -3, 20]))
            await asyncio.sleep(10)
            during = await handle.journal()
            await handle
            return during, await handle.journal()

    during, after = run(main())
    assert [entry.queued and entry.queued.limits for entry in during] == [None, ("waits-mailer",), ("waits-mailer",)]
    assert str(during).count("queued for the limit waits-mailer") == 2
    assert bars(after, 1) == [("wait", 0, 50), ("lost", 50, 53), ("wait", 53, 55), ("wait", 55, 73), ("run", 73, 76)]
    assert [(round(each["queued_s"]), round(each["took_s"])) for each in journal_table(after).records] == [
        (0, 50),
        (68, 8),
        (53, 20),
    ]
    assert "(queued 53.0 s for the limit waits-mailer)" in str(after)
    assert [len(entry.attempts) for entry in after] == [0, 1, 0]


def test_a_wait_for_a_limit_and_then_a_worker_outlasts_a_restart(tmp_path):
    async def main():
        async with durable.open(tmp_path) as runtime:
            await runtime.submit(waits, ("routed", [5, 5]), "a")
            await asyncio.sleep(100)
        async with durable.open(tmp_path) as runtime:
            await asyncio.sleep(100)
            [limit] = await runtime.limits()
            [label] = [each for each in (await runtime.workers()).labels if each.waiting]
            during = await runtime.handle("a").journal()
            assert limit.since == label.since == during[0].timestamp
            server = CallServer(runtime._desk, NodeConfig(serves=["gpu"]), runtime._entropy)
            await runtime.handle("a")
            await server.close()
            return during, await runtime.handle("a").journal()

    during, after = run(main())
    assert "queued for a worker that serves gpu, and there is none" in str(during)
    assert "queued for the limit waits-gpu" in str(during)
    assert [(round(each["queued_s"]), round(each["took_s"])) for each in journal_table(after).records] == [(200, 5), (205, 5)]


def test_queue_wait_rows_are_deleted_with_their_run():
    async def main():
        async with durable.open("memory:") as runtime:
            await (await runtime.submit(again, True, "a"))
            return runtime._engine.storage.all_keys("a", [keys.ATTEMPT])

    assert run(main()) == []
