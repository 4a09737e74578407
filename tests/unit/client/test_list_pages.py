"""`Client.list` puts its result together from several requests."""

from __future__ import annotations

from collections import defaultdict
from itertools import cycle
from typing import Any

import pytest
from msgspec.structs import replace
from support.memory_nodes import asynchronous, open_node

from durable import Context, workflow
from durable.client import base
from durable.client.listing import Executions
from durable.client.requests import Listing
from durable.errors import NoQuorum
from durable.journal import keys


@workflow("pages-nothing")
async def nothing(ctx: Context) -> None:
    pass


@pytest.mark.parametrize("limit", [None, 0, 3, 4, 8, 9])
@asynchronous
async def test_pages_change_nothing_in_the_result(limit: int | None, monkeypatch: pytest.MonkeyPatch) -> None:
    async with await open_node() as runtime:
        for number in range(8):
            await (await runtime.submit(nothing, workflow_id=f"order-{number}"))
        at_once = await runtime.list(limit=limit)
        monkeypatch.setattr(base, "PAGE_MAX", 4)
        in_pages = await runtime.list(limit=limit)
        assert in_pages == at_once
        assert in_pages.more == at_once.more


@asynchronous
async def test_only_one_page_waits_for_a_partition_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    silent_partition = keys.PARTITIONS - 1
    waits = []
    async with await open_node() as runtime:
        for number in range(8):
            await (await runtime.submit(nothing, workflow_id=f"order-{number}"))
        ask = runtime._desk.ask

        async def ask_with_silence(request: Any) -> Executions:
            if request.partitions is not None and silent_partition not in request.partitions:
                return Executions(await ask(request))
            waits.append(request)
            return Executions(await ask(request), {silent_partition: NoQuorum(silent_partition, 1, 2)})

        monkeypatch.setattr(base, "PAGE_MAX", 3)
        monkeypatch.setattr(runtime._desk, "ask", ask_with_silence)
        listed = await runtime.list()
    assert len(listed) == 8
    assert list(listed.missing) == [silent_partition]
    assert len(waits) == 1


@pytest.mark.parametrize("limit", [None, 1, 50, 299, 300])
@pytest.mark.parametrize("owner_by_partition", ["abc", "aaaaaaab"])
@asynchronous
async def test_owners_send_few_executions_twice(
    owner_by_partition: str, limit: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent_counts = []
    async with await open_node() as runtime:
        for number in range(300):
            await runtime.submit(nothing, workflow_id=f"order-{number}")
        at_once = await runtime.list(limit=limit)
        ask = runtime._desk.ask

        async def ask_each_owner(request: Listing) -> Executions:
            partitions_by_owner = defaultdict(list)
            for partition, owner in zip(range(keys.PARTITIONS), cycle(owner_by_partition)):
                partitions_by_owner[owner].append(partition)
            answers = [await ask(replace(request, partitions=partitions)) for partitions in partitions_by_owner.values()]
            sent_counts.extend(map(len, answers))
            return request.merged(answers, {})

        monkeypatch.setattr(base, "PAGE_MAX", 20)
        monkeypatch.setattr(runtime._desk, "ask", ask_each_owner)
        in_pages = await runtime.list(limit=limit)
    assert [each.workflow_id for each in in_pages] == [each.workflow_id for each in at_once]
    assert in_pages.more == at_once.more
    assert sum(sent_counts) < 2 * 300
