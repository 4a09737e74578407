"""Blocking calls from other threads use the runtime that ``async with`` has opened."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import durable


@durable.workflow("opening-waits")
async def waits(ctx):
    await ctx.receive("never")


def test_a_thread_shares_the_runtime_and_its_wait_ends_with_the_block():
    opening = durable.open("memory:")  # a second runtime would have a store of its own
    is_waiting = threading.Event()

    def route():
        with opening:
            handle = opening.submit(waits, workflow_id="w")
        assert "opening-waits" in handle._repr_mimebundle_()["text/html"]
        with pytest.raises(TimeoutError):
            handle.result(0.01)

    async def wait_for_ever(client):
        is_waiting.set()
        await client.handle("w").result()

    async def main():
        async with opening as runtime:
            await asyncio.to_thread(route)
            assert len(await runtime.list()) == 1
            waiter = asyncio.create_task(asyncio.to_thread(opening._wait, wait_for_ever))
            await asyncio.to_thread(is_waiting.wait)
        with pytest.raises(durable.StoreClosed):
            await waiter

    asyncio.run(main())


@pytest.mark.parametrize("caller", ["the loop", "a thread that the loop waits for"])
def test_a_call_that_blocks_the_event_loop_works_with_a_warning_and_its_runtime_ends_too(caller, caplog, monkeypatch):
    monkeypatch.setattr("durable.runtime.background_thread.ECHO_S", 0.01)
    opening = durable.open("memory:")

    async def main():
        async with opening:
            if caller == "the loop":
                opening.submit(waits)
            else:
                ThreadPoolExecutor().submit(opening.submit, waits).result(60)
            return opening._thread

    assert not asyncio.run(main()).is_open
    assert "a second time" in caplog.text


def test_a_blocking_call_after_the_block_opens_the_store_again(tmp_path):
    opening = durable.open(tmp_path)

    async def main():
        async with opening as runtime:
            await runtime.submit(waits)

    asyncio.run(main())
    assert len(opening.list()) == 1
    opening.close()
