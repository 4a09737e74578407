"""The log and the observers hear of whatever becomes durable, even if its partition has left the node in the meantime."""

from __future__ import annotations

import pytest
from support.memory_nodes import asynchronous, held, open_node, turns, until

from durable import Context, Observer, workflow
from durable.errors import NotOwner
from durable.journal.keys import partition_of


@workflow("reports-fails")
async def fails(ctx: Context) -> None:
    raise ValueError("out of stock")


@workflow("reports-misreads")
async def misreads(ctx: Context) -> None:
    await ctx.send("order", "paid", "nine")
    await ctx.receive("paid", int)


async def hand_over_while_writing(node, log, flow, text):
    """Run a workflow until a row with this text is on its way to the log, and then take its partition away."""

    def step_until_row_is_written():
        if any(text in (value or b"") for batch, _ in log._queue for _, value in batch):
            return True
        if log.waiting:
            log.step()
        return False

    node._engine.scheduler.hold()
    await node.submit(flow, workflow_id="order")
    log.hold()
    node._engine.scheduler.end_hold()
    await until(step_until_row_is_written)
    partition = partition_of("order")
    node._engine.release(partition, NotOwner(partition))


@pytest.mark.parametrize(
    ("flow", "row_text", "line"), [(fails, b"out of stock", "failed"), (misreads, b"EncodingError", "set aside")]
)
@asynchronous
async def test_a_line_is_logged_once_its_row_is_durable_after_a_handover(flow, row_text, line, caplog):
    log = held()
    async with await open_node(log=log) as node:
        await hand_over_while_writing(node, log, flow, row_text)
        await turns()
        assert line not in caplog.text
        log.release()
        await turns()
    assert caplog.text.count(line) == 1


@asynchronous
async def test_an_observer_hears_of_an_end_that_becomes_durable_after_a_handover():
    finished_ids = []

    class Counter(Observer):
        def finished(self, execution):
            finished_ids.append(execution.workflow_id)

    log = held()
    async with await open_node(log=log, observer=Counter()) as node:
        await hand_over_while_writing(node, log, fails, b"out of stock")
        log.release()
        await turns()
    assert finished_ids == ["order"]


@asynchronous
async def test_a_failure_that_the_log_refuses_is_not_reported(caplog):
    log = held()
    async with await open_node(log=log) as node:
        await hand_over_while_writing(node, log, fails, b"out of stock")
        for _, append_done in log._queue:
            append_done.set_exception(NotOwner(partition_of("order")))
        await turns()
    assert "out of stock" not in caplog.text
