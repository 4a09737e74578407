"""A call goes through the states of `CALL_TRANSITIONS`, and what became of it is stored in fields, not in the words of an error."""

import asyncio
from collections import Counter

import pytest
from msgspec.structs import replace
from support.memory_nodes import in_virtual_time, open_node

from durable import (
    Limit,
    NodeConfig,
    OutcomeUnknown,
    RetryPolicy,
    Status,
    TryAgain,
    WorkflowError,
    WorkflowFailed,
    current_call,
    function,
    workflow,
)
from durable.engine.calls.calls import CALL_TRANSITIONS, WORKING, Calls
from durable.engine.calls.routing.server import CallServer
from durable.engine.executions import deadlines
from durable.journal import failures, reopening
from durable.journal.entries import Failure, Start, Terms, Verdict

RUNS = Counter()


class RateLimited(TryAgain):
    pass


async def body(fails_first: bool) -> None:
    RUNS[current_call().workflow_id] += 1
    await asyncio.sleep(1)
    if fails_first and current_call().attempt == 1:
        raise OSError("not yet")


def variant(name, **settings):
    async def run(fails_first: bool) -> None:
        await body(fails_first)

    return function(f"states-{name}", **settings)(run)


variant("plain")
variant("soon", retry=RetryPolicy(max_attempts=2, initial_delay=0.1))
variant("later", retry=RetryPolicy(max_attempts=2, initial_delay=30))
variant("limited", limit=Limit(at_once=1))
variant("bad-key", limit=Limit(at_once=1, key=lambda _: 1 / 0))
variant("routed", on="gpu")
variant("once", once=True, timeout=0.5)


@workflow("states-calling")
async def calling(ctx, name: str) -> None:
    await ctx.call(f"states-{name}", name in ("soon", "later"))


@pytest.fixture
def moves(monkeypatch):
    """The changes of state that are made, each checked against the execution's ``working`` calls."""
    made = []
    move = Calls._move

    def watched(self, execution, operation, state):
        made.append((operation.state, state))
        move(self, execution, operation, state)
        assert (execution.working_calls.get(operation.sequence_number) is operation) == (state in WORKING)

    monkeypatch.setattr(Calls, "_move", watched)
    RUNS.clear()
    return made


def path(moves):
    names = " ".join(state.name for _, state in moves)
    moves.clear()
    return names


def serve(node):
    return CallServer(node._desk, NodeConfig(serves=["gpu"], drain=0), node._entropy)


@in_virtual_time
async def test_every_transition_of_the_table_is_taken(moves):
    taken = set()

    async def path_of(name, meanwhile=None):
        handle = await node.submit(calling, name)
        if meanwhile is not None:
            await asyncio.sleep(0.5)
            await meanwhile()
        await asyncio.gather(handle.result(600), return_exceptions=True)
        taken.update(moves)
        return path(moves)

    async def submit_another():
        await (await node.submit(calling, "limited"))

    async def replace_the_server():
        await servers.pop().close()
        servers.append(serve(node))

    async def drain():
        node._engine.calls.drains.begin(node._engine.ownerships)

    async with await open_node(park_after=5) as node:
        servers = [serve(node)]
        assert await path_of("plain") == "RUNNING ANSWERED"
        assert await path_of("soon") == "RUNNING RETRYING READY RUNNING ANSWERED"
        assert await path_of("later") == "RUNNING BACKING_OFF BACKING_OFF READY RUNNING ANSWERED"  # it is parked and replayed
        assert await path_of("bad-key") == "ANSWERED"
        assert (await path_of("limited", submit_another)).endswith("RUNNING HELD ANSWERED READY RUNNING ANSWERED")
        assert await path_of("routed", replace_the_server) == "OFFERED RUNNING READY OFFERED RUNNING ANSWERED"
        await servers.pop().close()
        assert await path_of("routed", drain) == "OFFERED READY"
    assert taken == set(CALL_TRANSITIONS)


@pytest.mark.parametrize("kind", [TryAgain, RateLimited])
@in_virtual_time
async def test_a_call_that_keeps_asking_again_is_given_up_at_its_deadline(kind):
    times = []

    @function("states-asking", retry=RetryPolicy(deadline=3600))
    async def asking(_: bool) -> None:
        times.append(1)
        raise kind(600)

    async with await open_node() as node:
        with pytest.raises(WorkflowFailed):
            await (await node.submit(calling, "asking")).result(86_400)
    assert len(times) in (6, 7)


@pytest.fixture
def reworded(monkeypatch):
    record = failures.record
    monkeypatch.setattr(failures, "record", lambda *given: replace(record(*given), message="other words"))


@pytest.mark.parametrize("ending", ["timeout", "restart"])
@in_virtual_time
async def test_an_unknown_outcome_needs_force_whatever_its_wording(reworded, ending):
    RUNS.clear()
    node = await open_node()
    await node.submit(calling, "once", "pay")
    if ending == "restart":
        await asyncio.sleep(0.1)
        await node.close()
        node = await open_node(node._engine.storage.store)
    async with node:
        await asyncio.sleep(5)
        with pytest.raises(WorkflowError, match="may have happened"):
            await node.handle("pay").retry()
    assert RUNS["pay"] == 1


@in_virtual_time
async def test_a_function_that_may_run_twice_needs_no_force_whatever_it_says():
    @function("states-echo")
    async def echo(_: bool) -> None:
        if current_call().attempt == 1:
            raise OutcomeUnknown("the other call is declared once=True")

    async with await open_node() as node:
        handle = await node.submit(calling, "echo")
        await asyncio.sleep(5)
        await handle.retry()
        await handle.result(5)


@in_virtual_time
async def test_a_once_function_that_reports_an_unknown_outcome_is_not_repeated_without_force():
    @function("states-unsure", once=True)
    async def unsure(_: bool) -> None:
        raise OutcomeUnknown("the bank did not answer")

    async with await open_node() as node:
        handle = await node.submit(calling, "unsure")
        await asyncio.sleep(5)
        with pytest.raises(WorkflowError, match="may have happened"):
            await handle.retry()


@in_virtual_time
async def test_a_retry_undoes_a_timeout_whatever_its_wording(reworded):
    async with await open_node() as node:
        handle = await node.submit(calling, "routed", timeout=10)
        await asyncio.sleep(20)
        assert await handle.status() is Status.FAILED
        server = serve(node)
        await handle.retry()
        await handle.result(10)
        await server.close()


def test_failures_from_before_version_0_3_are_known_by_their_wording():
    timeout = Failure("builtins", "TimeoutError", "the execution timed out: its timeout is 10 s")
    start = Start("w", 1, b"null", 0, "3.11", b"12345678", terms=Terms({}, 10_000, 10_000))
    assert deadlines.has_timed_out(start, timeout, 10_000)
    assert not deadlines.has_timed_out(start, replace(timeout, verdict=Verdict.RAISED), 10_000)
    unknown = Failure("durable.errors", "OutcomeUnknown", "It is declared once=True, so it is not run again.")
    assert reopening._may_have_happened(unknown)
    assert not reopening._may_have_happened(replace(unknown, message="the node lost the partition"))
