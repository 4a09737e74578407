"""A snapshot larger than what a link queues arrives whole, and leaves room for what others have to say."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from itertools import pairwise

import pytest
from support.memory_nodes import run_unpaused

from durable.cluster import snapshots
from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import (
    ClosingEntry,
    ReplicaState,
    applied_row,
    encode_row,
    log_key,
    snapshot_index,
    state_key,
)
from durable.cluster.replication.effects import SendSnapshot
from durable.cluster.replication.messages import ZERO, Epoch, SnapshotPiece
from durable.cluster.snapshots import SnapshotSender
from durable.errors import StoreError
from durable.storage.memory import InMemoryStore

A = NodeId("a")
B = NodeId("b")
ROWS = [(b"\0\7%04d" % number, b"x" * 100) for number in range(400)]


class SlowLink:
    """Queues ``room`` pieces; somebody takes them out one by one."""

    def __init__(self, room: int) -> None:
        self.room = room
        self.queue: list[SnapshotPiece] = []
        self.arrived: list[SnapshotPiece] = []
        self.refused = 0
        self.last_refused: int | None = None

    def say(self, to: NodeId, piece: SnapshotPiece) -> bool:
        if len(self.queue) >= self.room:
            self.refused += 1
            self.last_refused = piece.partition
            return False
        self.queue.append(piece)
        return True

    async def drain(self, until: Callable[[], bool]) -> None:
        while not until():
            if self.queue:
                self.arrived.append(self.queue.pop(0))
            await asyncio.sleep(0)


def with_sender(link: SlowLink, body: Callable[[SnapshotSender, InMemoryStore], Awaitable[None]]) -> None:
    async def run() -> None:
        async with asyncio.timeout(20):
            store = InMemoryStore.open()
            store.write([*ROWS, (b"\0\x08other", b"partition")])
            sender = SnapshotSender(store, link.say, 300)
            await body(sender, store)
            sender.close()

    run_unpaused(run())


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "PAUSE_S", 0.001)


def order(partition: int = 7) -> SendSnapshot:
    return SendSnapshot(B, partition, 0, (1, A))


def test_a_snapshot_of_many_times_what_the_link_queues_arrives_whole_and_in_order() -> None:
    link = SlowLink(room=3)

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        sender.send(order())
        store.write([(ROWS[-1][0], b"newer")])  # after the snapshot was taken: not in it
        await link.drain(lambda: bool(link.arrived) and not link.arrived[-1].more)

    with_sender(link, body)
    assert [piece.number for piece in link.arrived] == list(range(len(link.arrived)))
    assert [row for piece in link.arrived for row in piece.rows] == ROWS
    assert len(link.arrived) > 100
    assert link.refused > 10


def test_repeated_request_restarts_with_a_newer_snapshot() -> None:
    link = SlowLink(room=3)

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        sender.send(order())
        store.write([(ROWS[-1][0], b"newer")])
        link.queue.clear()
        sender.send(order())
        await link.drain(lambda: bool(link.arrived) and not link.arrived[-1].more)

    with_sender(link, body)
    assert [row for piece in link.arrived for row in piece.rows] == [*ROWS[:-1], (ROWS[-1][0], b"newer")]


def test_snapshot_on_a_stuck_link_is_abandoned_so_the_next_can_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "GIVE_UP_S", 0.01)
    monkeypatch.setattr(snapshots, "SNAPSHOTS_MAX", 1)
    link = SlowLink(room=0)

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        sender.send(order())
        sender.send(order(8))
        while link.last_refused != 8:
            await asyncio.sleep(0.001)
        link.room = 3
        await link.drain(lambda: bool(link.arrived) and not link.arrived[-1].more)

    with_sender(link, body)
    assert {piece.partition for piece in link.arrived} == {8}


def test_sender_yields_to_the_event_loop_when_its_time_slice_is_used_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "WORK_S", 1e-9)  # so each piece uses it up
    monkeypatch.setattr(time, "monotonic", time.perf_counter)  # before Python 3.13, it moves only every 16 ms on Windows
    link = SlowLink(room=10**6)
    counts = [0]

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        for partition in range(40):
            sender.send(order(partition))
        while sum(not piece.more for piece in link.queue) < 40:
            counts.append(len(link.queue))
            await asyncio.sleep(0)

    with_sender(link, body)
    assert max(after - before for before, after in pairwise(counts)) == 1
    assert [row for piece in link.queue if piece.partition == 7 for row in piece.rows] == ROWS


def test_a_disk_that_fails_in_a_snapshot_ends_all_transfers_and_none_looks_whole(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    link = SlowLink(room=0)
    closed = []

    def unreadable(*_: object) -> None:
        raise StoreError("a bad block")

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        sender.send(order())
        sender.send(order(8))
        monkeypatch.setattr(snapshots.Sending, "advance", unreadable)
        monkeypatch.setattr(snapshots.Sending, "close", lambda sending: closed.append(sending.next_piece.partition))
        link.room = 3
        await link.drain(lambda: "no snapshots are sent any more: a bad block" in caplog.text and not link.queue)
        assert sorted(closed) == [7, 8]

    with_sender(link, body)
    assert [(piece.partition, piece.more) for piece in link.arrived] == [(7, True)]


def test_queued_snapshot_is_dropped_once_its_generation_has_ended() -> None:
    """The closing entry was applied while the snapshot waited in the queue. Its receiver could append to a closed log."""
    link = SlowLink(room=3)

    async def body(sender: SnapshotSender, store: InMemoryStore) -> None:
        store.write([(state_key(7), encode_row(ReplicaState(2, {A: b"disk"}))), applied_row(7, 13)])
        sender.send(SendSnapshot(B, 7, 1, (1, A)))
        sender.send(SendSnapshot(B, 8, 0, (1, A)))
        await link.drain(lambda: bool(link.arrived) and not link.arrived[-1].more)

    with_sender(link, body)
    assert {piece.partition for piece in link.arrived} == {8}


CLOSING_ENTRY = encode_row(ClosingEntry(2, {A: b"disk"}))


@pytest.mark.parametrize(
    ("state", "generation", "epoch", "index"),
    [
        (ReplicaState(1, {A: b"disk"}), 1, (1, A), 13),
        (ReplicaState(2, {A: b"disk"}), 1, (1, A), None),
        (ReplicaState(1, {A: b"disk"}, next_generation=2), 1, (1, A), None),
        (ReplicaState(1, {A: b"disk"}, next_generation=2), 2, ZERO, 13),
        (ReplicaState(2, {A: b"disk"}), 2, ZERO, 13),
        (ReplicaState(1, {A: b"disk"}), 2, ZERO, None),
    ],
)
def test_snapshot_index_depends_on_the_requested_generation_and_epoch(
    state: ReplicaState, generation: int, epoch: Epoch, index: int | None
) -> None:
    rows = dict([(state_key(7), encode_row(state)), applied_row(7, 13)])
    assert snapshot_index(rows.get, 7, generation, epoch) == index


def test_snapshot_between_generations_excludes_the_closing_entry() -> None:
    rows = dict([(state_key(7), encode_row(ReplicaState(1, {A: b"disk"}))), applied_row(7, 13), (log_key(7, 13), CLOSING_ENTRY)])
    assert snapshot_index(rows.get, 7, 1, (1, A)) == 12
