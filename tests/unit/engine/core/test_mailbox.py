"""A mailbox keeps its order and its senders, and is not read again without need."""

from __future__ import annotations

import asyncio

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import Context, NodeStorage, workflow
from durable.engine.core.mailbox import Mailbox, sender_row_key
from durable.journal.entries import Address, Envelope, EnvelopeKind, Mail
from durable.storage import InMemoryStore


def test_a_mailbox_keeps_order_over_channels_and_restarts() -> None:
    store = InMemoryStore.open()
    storage = NodeStorage.make(store)
    box = Mailbox("w", b"incarnat", storage)
    for n, channel in enumerate("abab"):
        store.write([box.accept(Mail(channel, b"%d" % n, "", 0))[1]])
    again = Mailbox("w", b"incarnat", storage)
    assert again.unread_count == 4
    taken = []
    for channel in "bbaa":
        taken.append(again.oldest([channel]).value_json)
        store.write([again.remove(channel)])
        again.shrink()
    assert taken == [b"1", b"3", b"0", b"2"]
    assert again.oldest("ab") is None
    assert Mailbox("w", b"incarnat", storage).unread_count == 0
    assert Mailbox("w", b"another1", storage).unread_count == 0


def test_a_mailbox_remembers_its_senders() -> None:
    store = InMemoryStore.open()
    storage = NodeStorage.make(store)
    box = Mailbox("w", b"incarnat", storage)
    envelope = Envelope(EnvelopeKind.SEND, Address("s", b"sender01", 0, 3), "w", 4)
    key = sender_row_key(envelope)
    assert box.last_number_from(key) == 0
    store.write([box.record_last_number_from(key, 4)])
    assert box.last_number_from(key) == 4
    assert Mailbox("w", b"incarnat", storage).last_number_from(key) == 4


@workflow("parts-slow-reader")
async def slow_reader(ctx: Context) -> list[int]:
    got = []
    for _ in range(120):
        await ctx.sleep(5)
        got.append(await ctx.receive("events", int))
    return got


@in_virtual_time
async def test_a_long_mailbox_is_not_read_again_whenever_its_execution_wakes(monkeypatch: pytest.MonkeyPatch) -> None:
    read = []
    mail = NodeStorage.mail
    monkeypatch.setattr(NodeStorage, "mail", lambda *address: read.extend(found := mail(*address)) or found)
    async with await open_node() as node:
        handle = await node.submit(slow_reader)
        await asyncio.gather(*(handle.send("events", n) for n in range(100)))
        for n in range(100, 200):
            await asyncio.sleep(5)
            await handle.send("events", n)
        assert await handle == list(range(120))
    assert not read
