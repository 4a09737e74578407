"""Blocking calls from other threads inside ``async with``. `postgres/test_stalled_loop.py` has those on a database."""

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
            return opening._block._client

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


CLIENTS = {
    "connect": durable.connect,
    "guest": durable.open,
    "server": lambda folder: durable.open(folder, durable.NodeConfig(serves=["gpu"]), host=False),
}


@pytest.mark.parametrize("kind", CLIENTS)
def test_a_loop_that_runs_no_workflows_can_join_a_waiting_thread(kind, tmp_path):
    opening = CLIENTS[kind](tmp_path)
    is_waiting = threading.Event()

    async def wait_for_result(client):
        is_waiting.set()
        await client.handle("w").result()
        return client._config.serves

    async def main():
        async with opening:
            waiter = ThreadPoolExecutor().submit(opening._wait, wait_for_result)
            await asyncio.to_thread(is_waiting.wait)
            handle.send("never")
            return waiter.result(60)

    with durable.open(tmp_path) as host:
        handle = host.submit(waits, workflow_id="w")
        served_labels = asyncio.run(main())
    assert not served_labels


def test_a_client_that_is_still_opening_ends_with_the_block_even_if_the_executor_is_full(tmp_path, monkeypatch):
    opening = durable.connect(tmp_path)
    open_client = opening._open_client_of

    async def open_late(runtime):
        while not opening._block._has_ended:
            await asyncio.sleep(0.01)
        return await open_client(runtime)

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        async with opening:
            waiter = asyncio.create_task(asyncio.to_thread(opening.handle("w").result))
            while not opening._block._is_client_wanted:
                await asyncio.sleep(0.01)
        with pytest.raises(durable.StoreClosed):
            await waiter

    monkeypatch.setattr(opening, "_open_client_of", open_late)
    with durable.open(tmp_path) as host:
        host.submit(waits, workflow_id="w")
        asyncio.run(main())


def test_a_host_joins_a_waiting_thread_as_the_manual_advises(tmp_path):
    opening = durable.open(tmp_path)
    results = []
    thread = threading.Thread(target=lambda: results.append(opening.submit(waits, send=("never", None)).result(60)))

    async def main():
        async with opening:
            thread.start()
            await asyncio.to_thread(thread.join)

    asyncio.run(main())
    assert results == [None]
