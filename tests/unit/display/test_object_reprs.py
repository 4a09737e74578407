"""Everything that the library returns can be printed and displayed, whole, and an outsider's text stays text in it."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import json
import typing
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from datetime import timedelta
from types import MappingProxyType
from typing import Any

import pytest

import durable
import durable.testing
from durable import Context, RetryPolicy, Status, notebook
from durable.client.base import Client
from durable.client.blocking import BlockingClient
from durable.client.limits import LimitQueue, LimitQueues
from durable.client.listing import Executions, Schedules
from durable.cluster import HashRing, Health, Member, MemberStatus, NodeAddress, NodeId, NodeView, Problem
from durable.notebook_hooks import Displayed
from durable.workflows.schedules import Schedule

HOSTILE = "<b>\x1b[2J\x9b1A\nFORGED"


@durable.function(f"display-refuse{HOSTILE}")
async def refuse(name: str) -> None:
    raise ValueError(f"no such customer: {name}")


@durable.workflow("display-order")
async def order(ctx: Context, name: str) -> None:
    ctx.state[name] = name
    await ctx.call(refuse, name)


@durable.workflow("display-approval")
async def approval(ctx: Context, timeout_s: float) -> str:
    with contextlib.suppress(TimeoutError):
        await ctx.receive("approval", bool, timeout=timeout_s)
    return str(await ctx.receive("end", str))


@pytest.fixture
def orders() -> Iterator[durable.Opening]:
    with durable.open("memory:") as orders:
        for workflow_id in ("order-7", f"order-{HOSTILE}"):
            with pytest.raises(durable.WorkflowFailed):
                orders.submit(order, HOSTILE, workflow_id).result()
        yield orders


def member(status: MemberStatus) -> Member:
    return Member(NodeId("node-2"), NodeAddress("127.0.0.1", 7800), status, 0, 1, 0.0)


def shown(thing: Any) -> str:
    """Print and display it in every way, and return the text of its table."""
    bundle = thing._repr_mimebundle_()
    assert not list(ET.fromstring(bundle["text/html"]).iter("b"))
    for text in (str(thing), repr(thing), bundle["text/plain"]):
        assert all(line.isprintable() and not line.strip().startswith("FORGED") for line in text.split("\n")), text
    return str(bundle["text/plain"])


def result_types() -> set[type]:
    """The library's own classes that a public method of a runtime or a handle is declared to return."""
    found = set()
    for owner in (Client, BlockingClient, durable.WorkflowHandle, durable.BlockingHandle):
        for name, method in inspect.getmembers(owner, inspect.isfunction):
            if not name.startswith("_"):
                hint = eval(method.__annotations__["return"], {**method.__globals__, "Schedule": Schedule})
                found |= {typing.get_origin(each) or each for each in (hint, *typing.get_args(hint))}
    return {kind for kind in found if isinstance(kind, type) and kind.__module__.startswith("durable")}


def subclasses(kind: type) -> set[type]:
    return {each for child in kind.__subclasses__() for each in (child, *subclasses(child))}


def test_every_result_can_be_printed_and_displayed(orders: durable.Opening) -> None:
    handle = orders.handle(f"order-{HOSTILE}")
    schedule = Schedule(HOSTILE, HOSTILE, "every day", Status.WAITING, 0, HOSTILE)
    results = [orders, handle, handle.metadata(), handle.journal(), handle.journal()[1], orders.list(), orders.latest()]
    results += [orders.totals(), orders.versions(), orders.schedules(), Schedules([schedule]), schedule, RetryPolicy()]
    results += [durable.testing.check_replay(order, orders.export(handle.workflow_id))]
    results += [Health("degraded", [Problem("down", "node-1", HOSTILE, HOSTILE)], [HOSTILE])]
    numbers = dict.fromkeys(["at_once", "per_second", "per_minute", "per_hour", "waiting", "since", "held"], 1)
    queue = LimitQueue(name=HOSTILE, counts="calls", oldest=HOSTILE, holders=[HOSTILE], deadlocked=[HOSTILE], **numbers)
    results += [orders.limits(), orders.workers(), LimitQueues([queue], {})]
    results += [NodeView(NodeId("node-1"), (member(MemberStatus.ALIVE),), {}, 0)]
    for each in results:
        shown(each)
    assert all("order-7" in shown(each) for each in (orders, orders.list(), orders.latest(), orders.handle("order-7")))
    assert "ValueError: no such customer" in shown(handle)
    assert shown(orders.totals()).split() == ["all", "open", "failed", *"202"]

    async def without_blocking() -> list[Any]:
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(order, HOSTILE, HOSTILE)
            await asyncio.gather(handle.result(), return_exceptions=True)
            assert all("FAILED" in shown(each) for each in (runtime, handle))
            retried = await runtime.retry()
            await asyncio.gather(handle.result(), return_exceptions=True)
            return [runtime, handle, await runtime.cancel(workflow=order.name), retried, await runtime.purge(0)]

    results += asyncio.run(without_blocking())
    assert "retried" in shown(results[-2])
    assert "deleted" in shown(results[-1])
    without_table = {Status, durable.Heartbeat, durable.StreamItem, type(handle.rows_after())}  # their reprs say it all
    wanted = (result_types() - without_table) | {kind for kind in subclasses(Displayed) if kind.__module__ != Displayed.__module__}
    wanted -= subclasses(durable.NodeRuntime)  # they need a server, and are shown as it is
    assert {kind.__name__ for kind in wanted} <= {kind.__name__ for each in results for kind in type(each).__mro__}


def test_figures_and_reports_print_an_outsiders_text_as_text(orders: durable.Opening) -> None:
    journal = orders.handle("order-7").journal()
    export = orders.export(f"order-{HOSTILE}")
    for figure in (notebook.journal_timeline(journal), notebook.fan_out(journal), notebook.table([{HOSTILE: HOSTILE}])):
        shown(figure)
    for report in (durable.testing.crash_everywhere(order, HOSTILE), durable.testing.debug(export, 0)):
        assert "\x1b" not in str(report)
        assert "\nFORGED" not in str(report)


def test_displaying_a_blocking_handle_neither_opens_its_store_nor_raises(tmp_path: Any) -> None:
    orders = durable.open(tmp_path / "orders")
    handle = orders.handle("order-7")
    assert "not opened yet" in shown(handle)
    assert "not opened yet" in shown(orders)
    assert not (tmp_path / "orders").exists()
    with orders:
        assert "no execution" in shown(handle)
        assert "no executions" in shown(orders)
    assert "closed" in shown(handle)


def test_awaiting_a_blocking_handle_says_what_to_do(orders: durable.Opening) -> None:
    async def main() -> None:
        with pytest.raises(TypeError, match=r"the execution has started\. Leave out the `await`"):
            await orders.submit(approval, 60, "a")
        [failure] = await notebook.progress([orders.handle("order-7")], return_exceptions=True)
        assert isinstance(failure, durable.WorkflowFailed)

    asyncio.run(main())


def test_a_list_that_leaves_executions_out_says_so(orders: durable.Opening) -> None:
    for number in range(99):
        orders.submit(approval, 60, f"a-{number}")
    assert len(orders.list()) == 101
    first = orders.list(limit=100)
    assert len(first) == 100
    assert first.more == first[-1].workflow_id
    assert "there are more: list(after=" in shown(first)
    rest = orders.list(after=first.more)
    assert len(rest) == 1
    assert rest.more is None
    assert orders.list(limit=101).more is None
    assert orders.list(limit=5).more
    assert orders.list(limit=0) == []
    assert "latest(before=" in shown(orders.latest(5))
    assert "partitions 3-4 did not answer" in shown(Executions([], dict.fromkeys((3, 4), durable.NoQuorum(3, 1, 2))))


def test_a_table_shows_any_mapping() -> None:
    assert notebook.table([MappingProxyType({"step": "charge"})]).records == [{"step": "charge"}]


def test_a_table_refuses_rows_without_columns() -> None:
    with pytest.raises(TypeError, match="name the columns"):
        notebook.table([("charge", 1)])


def test_a_long_id_and_a_long_error_are_shown_whole(orders: durable.Opening) -> None:
    workflow_id = "tenant/" + "x" * 200
    name = "y" * 900
    with pytest.raises(durable.WorkflowFailed):
        orders.submit(order, name, workflow_id).result()
    assert workflow_id in shown(orders.latest())
    assert name in shown(orders.handle(workflow_id))


@pytest.mark.parametrize(
    ("answered", "receive", "timer"), [(True, "✓ true", "· not needed"), (False, "· given up", "✓")], ids=["answered", "timed out"]
)
def test_a_receive_and_its_timeout_are_not_under_way_once_either_has_ended(answered: bool, receive: str, timer: str) -> None:
    async def main() -> Any:
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(approval, 14 * 86_400)
            await asyncio.sleep(3_600 if answered else 15 * 86_400)
            await handle.send("approval", True)
            await asyncio.sleep(1)
            return await handle.journal()

    journal = durable.testing.run(main())
    rows = [" ".join(line.split()) for line in str(notebook.journal_table(journal, times=False)).splitlines()]
    assert rows[0] == "# operation with gave"
    assert rows[1:] == [f"0 RECEIVE approval {receive}", f"1 SLEEP timeout 14 d {timer}", "2 RECEIVE end … under way"]
    ends_s = [bar["end_s"] for bar in notebook.journal_timeline(journal).records]
    assert ends_s[:2] == pytest.approx([3_600 if answered else 14 * 86_400] * 2, abs=1)


def test_tables_hand_out_all_their_rows_as_plain_records(orders: durable.Opening) -> None:
    journal = orders.handle("order-7").journal()
    state, call = journal.records
    assert state["type"] == "STATE"
    assert state["input"] == HOSTILE
    assert call["input"] == [HOSTILE]
    assert call["error"] == f"ValueError: no such customer: {HOSTILE}"
    assert len(notebook.journal_table(journal * 150).records) == 300
    assert {record["workflow_id"]: record["status"] for record in orders.list().records}["order-7"] == "FAILED"
    assert notebook.table([(1, 2.5)], "a", "b").records == [{"a": 1, "b": 2.5}]

    ring = HashRing(10)
    keys = [f"order-{number}" for number in range(50)]
    for name in ("node-1", "node-2"):
        ring.add_node(NodeId(name))
    nodes = notebook.hash_ring(ring, keys).records
    assert sum(node["share"] for node in nodes) == pytest.approx(1)
    assert [node["keys"] for node in nodes] == [sum(ring.get_node(key) == node["node"] for key in keys) for node in nodes]

    class Belief(typing.NamedTuple):
        at_s: float
        observer: NodeId
        member: Member

    alive = member(MemberStatus.ALIVE)
    dead = member(MemberStatus.DEAD)
    timeline = notebook.membership_timeline([Belief(10, NodeId("node-1"), alive), Belief(12, NodeId("node-1"), dead)], until_s=15)
    assert [tuple(record.values()) for record in timeline.records] == [
        ("node-1", "node-2", "ALIVE", 0, 2),
        ("node-1", "node-2", "DEAD", 2, 5),
    ]
    others = [notebook.fan_out(journal), notebook.node_load(["node-1"], ring), notebook.partition_map({0: "node-1"})]
    others += [notebook.membership_matrix({"node-1": {"node-2": dead}}), notebook.retry_delays(RetryPolicy(), [1])]
    for figure in (*others, notebook.replay_table()):
        assert figure.records
        assert json.loads(json.dumps(figure.records)) == figure.records


@durable.workflow
async def before_friday(ctx: Context) -> None:
    await ctx.first(answer=ctx.receive("approval"), late=ctx.sleep_until(ctx.now() + timedelta(days=2)))


def test_a_deadline_beside_a_receive_is_shown_as_the_time_that_is_left() -> None:
    async def waiting() -> str:
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(before_friday)
            await asyncio.sleep(1)
            return str(await handle.journal())

    assert "SLEEP 2 d " in " ".join(durable.testing.run(waiting()).split())
