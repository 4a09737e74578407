"""A server that falls silent while its function runs, as it does if the function holds the GIL."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

import durable
from durable import Context, NodeConfig, RetryPolicy, current_call
from durable.engine.calls.routing.leases import CALLS_MAX, DOUBLINGS_MAX, LostClaim, LostLeases
from durable.engine.calls.routing.server import CallServer
from durable.journal.entries import Address
from durable.testing import run
from durable.workflows.call_messages import CallOrder

BEGUN: Counter[str] = Counter()


class Freezing:
    """The desk of a server. No request passes, in either direction, while a function freezes it."""

    def __init__(self, runtime, **settings) -> None:
        self.awake = asyncio.Event()
        self._desk = runtime._desk
        self.awake.set()
        self.server = CallServer(self, NodeConfig(serves=["gpu"], drain=0, **settings), runtime._entropy)

    async def ask(self, request):
        await self.awake.wait()
        answer = await self._desk.ask(request)
        await self.awake.wait()
        return answer


SERVERS: list[Freezing] = []


async def freeze(seconds: float) -> str:
    call = current_call()
    BEGUN[call.workflow_id] += 1
    [own] = [each for each in SERVERS if each.server._job_of(call)]
    call.emit("first")
    await asyncio.sleep(0.1)
    own.awake.clear()
    try:
        await asyncio.sleep(seconds)
    finally:
        own.awake.set()
    await asyncio.sleep(0.5)
    call.emit("last")
    return "done"


durable.function("lease-plain", on="gpu", retry=RetryPolicy(max_attempts=1))(freeze)
durable.function("lease-limited", on="gpu", limit=durable.Limit(at_once=1))(freeze)
durable.function("lease-once", on="gpu", once=True)(freeze)


@durable.workflow("leases")
async def leases(ctx: Context, what: tuple[str, float]) -> str:
    try:
        return await ctx.call(f"lease-{what[0]}", what[1])
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def outcome(name, seconds, servers=1, executions=1, owner=None, **settings):
    """Return the results, how often each body began, and the stream of the first execution."""

    async def main():
        BEGUN.clear()
        async with durable.open("memory:", owner) as runtime:
            SERVERS[:] = [Freezing(runtime, **settings) for _ in range(servers)]
            handles = [await runtime.submit(leases, (name, seconds)) for _ in range(executions)]
            results = [await handle.result(3_600) for handle in handles]
            for each in SERVERS:
                await each.server.close()
            return results, [*BEGUN.values()], [(item.value, item.is_restart) async for item in handles[0].stream()]

    return run(main())


@pytest.mark.parametrize("name", ["plain", "limited"])
@pytest.mark.parametrize("seconds", [13, 900])
def test_an_attempt_goes_on_if_nobody_else_has_taken_the_call(name, seconds):
    assert outcome(name, seconds) == (["done"], [1], [("first", False), ("last", False)])


def test_two_servers_do_not_pass_a_call_back_and_forth():
    assert outcome("plain", 13, servers=2) == (["done"], [2], [("first", False), ("first", True), ("last", False)])


def test_an_attempt_does_not_go_on_once_a_later_one_has_emitted():
    """The first server wakes after the second has lost its lease too, so the call waits."""
    assert outcome("plain", 35, servers=2) == (["done"], [3], [("first", False), ("first", True), ("first", True), ("last", False)])


def test_calls_that_take_turns_at_a_limit_all_end():
    results, begun, _ = outcome("limited", 13, executions=3)
    assert results == ["done"] * 3
    assert max(begun) <= 2


def test_the_retry_policy_bounds_the_lost_leases():
    [result], begun, _ = outcome("plain", 900, servers=5)
    assert result.startswith("FunctionTimeout: lease-plain has lost its call_lease again")
    assert begun == [3]


def test_a_server_whose_late_report_never_comes_gets_the_call_again():
    lost = LostLeases()
    address = Address("a", b"", 0, 0)
    lost.add("token", LostClaim(CallOrder("", "", b"", address, 1, 0, b""), "server", 10, 1, 0))
    assert [lost.refuses_claim(address, server) for server in ("other", "server", "server")] == [False, True, False]


def test_only_the_latest_lost_claims_are_remembered():
    def lose(token, workflow_id):
        lost.add(token, LostClaim(CallOrder("", "", b"", Address(workflow_id, b"", 0, 0), 1, 0, b""), "server", 10, 1, 0))

    lost = LostLeases()
    for number in range(CALLS_MAX + 1):
        lose(f"call {number}", str(number))
    assert lost.take("call 0") is None
    assert lost.take("call 1").order.address.workflow_id == "1"
    for number in range(DOUBLINGS_MAX + 1):
        lose(f"loss {number}", "1")
    assert lost.take("loss 0") is None
    assert lost.take("loss 1").server == "server"


def test_the_lease_can_be_raised_on_either_side():
    assert outcome("once", 13)[0][0].startswith("OutcomeUnknown")
    assert outcome("once", 13, call_lease=20)[0] == outcome("once", 13, owner=NodeConfig(call_lease=20))[0] == ["done"]
    with pytest.raises(ValueError, match="call_lease must be at least 3"):
        NodeConfig(call_lease=float("nan"))


@pytest.mark.parametrize(("server", "is_turned_away"), [("gpu-1", True), ("", False)])
def test_a_server_without_a_name_is_not_taken_for_the_one_that_fell_silent(server: str, is_turned_away: bool) -> None:
    call = Address("order-7", b"", 0, 0)
    order = CallOrder("shop", "train", b"[]", call, attempt=1, epoch=1, last_heartbeat_json=b"")
    leases = LostLeases()
    leases.add("token", LostClaim(order, server, lease_s=1.0, last_report_number=0, stream_attempt=0))
    assert leases.refuses_claim(call, server) is is_turned_away
