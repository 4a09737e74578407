"""Effects wait until their batch is durable."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from support.memory_nodes import HeldLog, asynchronous, turns

from durable.engine.core.write_barrier import Batches, size_of
from durable.errors import ClusterError, StoreFull, ValueTooLarge
from durable.storage import InMemoryStore


def batches_on(log: Any, failed: Callable[[BaseException], None]) -> Batches:
    def lost(partition: int, error: Exception) -> None:
        raise AssertionError(f"nobody takes partition {partition}: {error}")

    return Batches(log, failed, lost, lambda partition: 0)


@asynchronous
async def test_effects_run_in_order_and_only_when_their_batch_is_durable() -> None:
    log = HeldLog(InMemoryStore.open())
    batches = batches_on(log, lambda error: None)
    done: list[int] = []
    log.hold()
    for n in range(3):
        batch = batches.of(7)
        batch.writes.append((b"k", b"%d" % n))
        batch.effects.append((done.append, n))
        batches.flush()
    barrier = batches.barrier(7)
    elsewhere = batches.barrier(8)
    await turns()
    assert done == []
    assert barrier.done() is False
    assert elsewhere.done() is True
    log.step()
    await turns()
    assert done == [0]
    assert barrier.done() is False
    log.release()
    await barrier
    assert done == [0, 1, 2]
    await batches.drain()


@asynchronous
async def test_effect_that_raises_does_not_stop_the_others() -> None:
    failed: list[BaseException] = []
    batches = batches_on(HeldLog(InMemoryStore.open()), failed.append)
    done: list[str] = []

    def bad(error: Exception) -> None:
        raise error

    batch = batches.of(1)
    batch.effects += [(bad, KeyError("a fault")), (done.append, "after"), (bad, StoreFull("full"))]
    await batches.drain()
    assert done == ["after"]
    assert [type(error) for error in failed] == [StoreFull]


@asynchronous
async def test_nothing_happens_for_a_batch_of_which_a_piece_was_refused(caplog: pytest.LogCaptureFixture) -> None:
    class Refuses(HeldLog):
        def append(self, partition: int, batch: Any) -> asyncio.Future[None]:
            if size_of(batch) < 6 << 20:
                return super().append(partition, batch)
            refused: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            refused.set_exception(ValueTooLarge("no frame carries it"))
            return refused

    lost: list[int] = []
    happened: list[int] = []

    def lose(partition: int, error: ClusterError) -> None:
        lost.append(partition)
        batches.drop(partition, error)

    batches = Batches(Refuses(InMemoryStore.open()), lambda error: pytest.fail(str(error)), lose, lambda partition: 0)
    for size in (1, 6, 1):
        batches.of(3).writes.append((b"k", bytes(size << 20)))
        batches.of(3).cut()
        batches.of(3).effects.append((happened.append, size))
    batches.of(4).effects.append((happened.append, 4))
    barrier = batches.barrier(3)
    await batches.drain()
    with pytest.raises(ClusterError, match="no frame carries it"):
        await barrier
    assert lost == [3]
    assert happened == [4]
    assert "partition 3 stops here" in caplog.text


@asynchronous
async def test_a_failed_log_fails_every_barrier_and_every_promise() -> None:
    class Broken:
        def append(self, partition: int, batch: Any) -> asyncio.Future[None]:
            future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            future.set_exception(StoreFull("full"))
            return future

    batches = batches_on(Broken(), lambda error: batches.fail(error))
    promise = batches.promise(1)
    batches.of(1).writes.append((b"k", b"v"))
    barrier = batches.barrier(1)
    for future in (barrier, promise):
        with pytest.raises(StoreFull):
            await asyncio.wait_for(future, 5)
