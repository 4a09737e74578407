"""A process that cannot reach the owner of an execution keeps trying, says so, and loses nothing."""

import asyncio

import pytest
from support.memory_nodes import in_virtual_time, open_node, own_schedules

import durable
from durable import NodeConfig, StoreClosed, Unreachable, WorkflowFailed, current_call, function, workflow
from durable.client.requests import Declare
from durable.engine.calls.routing import dispatcher
from durable.engine.calls.routing.server import CallServer
from durable.runtime.schedule_registration import Declarer


class Line:
    """The way to a runtime's desk. While it is down, each request fails with ``error``."""

    def __init__(self, runtime, error=None):
        self.desk = runtime._desk
        self.error = error
        self.refused = 0

    async def ask(self, request):
        if self.error is not None:
            self.refused += 1
            raise self.error
        return await self.desk.ask(request)


DOWN = Unreachable("the line is down")
began = []


@function("unreachable-render", on="gpu")
async def render(seconds: float) -> None:
    began.append(round(asyncio.get_running_loop().time()))
    await asyncio.sleep(seconds)


@function("unreachable-beating", on="gpu", heartbeat_timeout=2, retry=durable.RetryPolicy(max_attempts=1))
async def beating(seconds: int) -> None:
    for _ in range(seconds):
        current_call().heartbeat()
        await asyncio.sleep(1)


@function("unreachable-talking", on="gpu")
async def talking(count: int) -> None:
    for number in range(count):
        await current_call().emit([number, "x" * 100_000])


@workflow("unreachable-routed")
async def routed(ctx, call: tuple[str, int]) -> None:
    await ctx.call(f"unreachable-{call[0]}", call[1])


def serve(runtime, line, **config):
    began.clear()
    return CallServer(line, NodeConfig(serves=["gpu"], drain=0, **config), runtime._entropy)


@in_virtual_time
async def test_a_server_warns_once_of_a_long_outage_and_then_serves(caplog):
    async with await open_node() as runtime:
        server = serve(runtime, line := Line(runtime, DOWN))
        handle = await runtime.submit(routed, ("render", 1))
        await asyncio.sleep(120)
        line.error = None
        await handle.result(60)
        await server.close()
    assert caplog.text.count("this process cannot serve gpu now, and keeps trying: the line is down") == 1


@in_virtual_time
async def test_an_owner_offers_a_call_again_after_the_offer_failed():
    async with await open_node() as runtime:
        runtime._engine.calls.desk = line = Line(runtime, DOWN)
        server = serve(runtime, Line(runtime))
        handle = await runtime.submit(routed, ("render", 1))
        await asyncio.sleep(30)
        assert line.refused
        assert not began
        line.error = None
        await handle.result(60)
        await server.close()


@in_virtual_time
async def test_a_full_server_takes_the_next_call_as_soon_as_it_has_room():
    async with await open_node() as runtime:
        server = serve(runtime, Line(runtime), max_threads=1)
        for handle in [await runtime.submit(routed, ("render", 100)) for _ in range(2)]:
            await handle.result(600)
        await server.close()
    assert 100 <= began[1] - began[0] <= 102


@in_virtual_time
async def test_the_heartbeat_timeout_ends_the_call_of_a_server_that_is_cut_off():
    async with await open_node() as runtime:
        server = serve(runtime, line := Line(runtime))
        handle = await runtime.submit(routed, ("beating", 600))
        await asyncio.sleep(10)
        line.error = DOWN
        with pytest.raises(WorkflowFailed, match="sent no heartbeat for 2 s"):
            await handle.result(60)
        await server.close()  # it gives up the report that it cannot deliver


@in_virtual_time
async def test_more_values_than_fit_into_one_report_all_arrive_in_order():
    async with await open_node() as runtime:
        server = serve(runtime, Line(runtime))
        handle = await runtime.submit(routed, ("talking", 40))
        assert [item.value[0] async for item in handle.stream()] == list(range(40))
        await server.close()


@in_virtual_time
async def test_a_call_that_runs_elsewhere_when_its_owner_closes_runs_again_under_the_next():
    runtime = await open_node()
    server = serve(runtime, line := Line(runtime))
    await runtime.submit(routed, ("render", 100), "film")
    await asyncio.sleep(10)
    await runtime.close()
    async with await open_node(runtime._engine.storage.store) as runtime:
        line.desk = runtime._desk
        await runtime.handle("film").result(600)
        await server.close()
    assert len(began) == 2


@function("unreachable-scarce", on="gpu", limit=durable.Limit(at_once=1))
async def scarce(hold_off_s: int) -> None:
    began.append(round(asyncio.get_running_loop().time()))
    if hold_off_s and len(began) == 1:
        raise durable.TryAgain(hold_off_s)


@pytest.mark.parametrize("verb", ["cancel", "pause"])
@in_virtual_time
async def test_call_withdrawn_while_waiting_for_a_server_frees_its_permit(verb):
    async with await open_node() as runtime:
        first, second = [await runtime.submit(routed, ("scarce", 0)) for _ in range(2)]
        await asyncio.sleep(10)
        await getattr(first, verb)()
        server = serve(runtime, Line(runtime))
        await second.result(60)
        await server.close()
    assert len(began) == 1


@in_virtual_time
async def test_try_again_on_a_server_holds_back_the_other_calls_of_its_limit():
    async with await open_node() as runtime:
        server = serve(runtime, Line(runtime))
        for handle in [await runtime.submit(routed, ("scarce", 100)) for _ in range(2)]:
            await handle.result(600)
        await server.close()
    assert began[1] - began[0] >= 100


@in_virtual_time
async def test_more_calls_than_the_board_takes_are_all_unserved_and_later_all_served(monkeypatch):
    monkeypatch.setattr(dispatcher, "OFFERED_MAX", 2)
    async with await open_node() as runtime:
        handles = [await runtime.submit(routed, ("render", 1))]
        await asyncio.sleep(10)
        handles += [await runtime.submit(routed, ("render", 1)) for _ in range(4)]
        await asyncio.sleep(0.1)  # the later calls need no time to learn that nobody serves them
        assert [await handle.status() for handle in handles] == [durable.Status.WAITING] * 5
        server = serve(runtime, Line(runtime))
        await asyncio.gather(*(handle.result(60) for handle in handles))
        await server.close()
    assert len(began) == 5


@in_virtual_time
async def test_attempt_count_continues_when_a_call_changes_server():
    @function("unreachable-flaky", on="gpu", retry=durable.RetryPolicy(max_attempts=3, initial_delay=30))
    async def flaky(_: int) -> None:
        attempts.append(current_call().attempt)
        if len(attempts) == 1:
            raise OSError("not yet")

    attempts = []
    async with await open_node() as runtime:
        handle = await runtime.submit(routed, ("flaky", 0))
        for _ in range(2):
            server = serve(runtime, Line(runtime))
            await asyncio.sleep(10)
            await server.close()
            await asyncio.sleep(100)
        await handle.result(1)
    assert attempts == [1, 2]


@in_virtual_time
async def test_an_owner_refuses_a_result_that_only_its_server_allows():
    @function("unreachable-wordy", on="gpu")
    async def wordy(length: int) -> str:
        return "x" * length

    async with await open_node(value_bytes_max=10_000) as runtime:
        server = serve(runtime, Line(runtime))
        with pytest.raises(WorkflowFailed, match=r"larger than value_bytes_max \(10,000\)"):
            await (await runtime.submit(routed, ("wordy", 20_000))).result(60)
        await server.close()


@in_virtual_time
async def test_an_owner_that_holds_its_calls_gives_none_to_a_server():
    async with await open_node() as runtime:
        handle = await runtime.submit(routed, ("render", 1))
        await asyncio.sleep(1)
        runtime._engine.calls.hold()  # as before it hands its folder over
        server = serve(runtime, Line(runtime))
        await asyncio.sleep(10)
        assert not began
        runtime._engine.calls.release()
        await handle.result(60)
        await server.close()


@in_virtual_time
async def test_a_server_that_was_cut_off_goes_on_with_a_call_that_has_emitted_nothing():
    async with await open_node() as runtime:
        server = serve(runtime, line := Line(runtime))
        handle = await runtime.submit(routed, ("render", 60))
        await asyncio.sleep(5)
        line.error = DOWN
        await asyncio.sleep(30)
        line.error = None
        await handle.result(600)
        await server.close()
    assert len(began) == 1


@in_virtual_time
async def test_a_server_that_comes_back_while_its_owner_holds_its_calls_begins_again():
    async with await open_node() as runtime:
        server = serve(runtime, line := Line(runtime))
        handle = await runtime.submit(routed, ("render", 60))
        await asyncio.sleep(5)
        line.error = DOWN
        await asyncio.sleep(30)
        runtime._engine.calls.hold()
        line.error = None
        await asyncio.sleep(10)
        runtime._engine.calls.release()
        await handle.result(600)
        await server.close()
    assert len(began) == 2
    assert began[1] >= 45


@in_virtual_time
async def test_the_next_run_waits_for_a_cancelled_call_on_a_silent_server_until_its_lease_ends():
    async with await open_node(call_lease=20) as runtime:
        silent = serve(runtime, line := Line(runtime))
        handle = await runtime.submit(routed, ("render", 600), "film")
        await asyncio.sleep(5)
        line.error = DOWN
        await handle.terminate()
        server = serve(runtime, Line(runtime))
        await (await runtime.submit(routed, ("render", 1), "film", again=True)).result(60)
        await asyncio.gather(server.close(), silent.close())
    assert 20 <= began[0] <= 30


@workflow("unreachable-report")
async def report(ctx) -> None:
    pass


@pytest.fixture
def declared(monkeypatch):
    own_schedules(monkeypatch)
    durable.schedule("hourly", report, every=3600)


class Owner:
    def __init__(self, error):
        self.error = error
        self.tries = 0
        self.heard = []

    async def ask(self, request: Declare):
        self.tries += 1
        if self.error is not None:
            raise self.error
        self.heard.append(request)


@in_virtual_time
async def test_a_declaration_is_sent_until_it_arrives(declared, caplog):
    declarer = Declarer((owner := Owner(DOWN)).ask, lambda: None)
    await asyncio.sleep(600)
    owner.error = None
    await asyncio.sleep(31)
    await declarer.close()
    assert len(owner.heard) == 1
    assert owner.tries < 30
    assert [each.getMessage() for each in caplog.records] == [
        "the store still lacks the declarations of 'schedule:hourly': the line is down"
    ]


@in_virtual_time
async def test_a_declaration_that_changes_on_its_way_is_sent_again(declared):
    async def ask(request):
        heard.append(request.plan_json is None)
        if len(heard) == 1:
            durable.schedule("hourly", None)
            await asyncio.sleep(1)

    heard = []
    await Declarer(ask, lambda: None).close(10)
    assert heard == [False, True]


@pytest.mark.parametrize("error", [DOWN, StoreClosed("it is closed")])
@in_virtual_time
async def test_a_process_that_closes_names_the_declarations_that_have_not_arrived(declared, caplog, error):
    declarer = Declarer((owner := Owner(error)).ask, lambda: None)
    await declarer.close(2)
    assert "closes before the store has its declarations of 'schedule:hourly'" in caplog.text
    assert (owner.tries == 1) == isinstance(error, StoreClosed)
