"""A notebook's workers and services: kills are real, moments are exact, and nothing is left behind."""

import asyncio
import contextlib
import os
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import cloudpickle
import pytest
from support import skip_marks

import durable
from durable import Context, RetryPolicy, current_call, notebook
from durable.cluster.admin import NodeView
from durable.notebook.playground import breakpoints, cluster_gates
from durable.notebook.playground import worker as worker_module
from durable.notebook.playground.breakpoints import Breakpoint, SteppedNode
from durable.storage.memory import InMemoryStore


@pytest.fixture(autouse=True, scope="module")
def as_in_a_notebook():
    """What is defined in a notebook cannot be imported by another process; neither can what is defined here."""
    here = sys.modules[__name__]
    cloudpickle.register_pickle_by_value(here)
    yield
    cloudpickle.unregister_pickle_by_value(here)


@pytest.fixture
def store(tmp_path):
    return str(tmp_path / "store")


class Refused(Exception):
    pass


@durable.function
async def add_one(number: int) -> int:
    print("adding one to", number)
    return number + 1


@durable.workflow("worker-count")
async def count(ctx: Context, limit: int) -> int:
    number = 0
    while number < limit:
        number = await ctx.call(add_one, number)
        ctx.checkpoint(number)
    return number


@durable.function(retry=RetryPolicy(initial_delay=0.01))
async def stumble() -> int:
    call = current_call()
    call.heartbeat({"attempt": call.attempt})
    if call.attempt < 4:
        raise RuntimeError("not yet")
    return call.attempt


@durable.workflow("worker-stumble")
async def stumbling(ctx: Context) -> int:
    return await ctx.call(stumble)


@durable.workflow("worker-nap")
async def nap(ctx: Context) -> str:
    await ctx.sleep(0.05)
    return await ctx.receive("word", str)


@durable.workflow("worker-refuse")
async def refuse(ctx: Context) -> None:
    raise Refused("no")


@durable.workflow("worker-die")
async def die(ctx: Context) -> None:
    await ctx.side_effect("die", lambda: os._exit(3))


def run(main):
    return asyncio.run(asyncio.wait_for(main, 60))


def gone(pid: int) -> bool:
    """Whether a process has ended. An orphan that has ended and that nobody has waited for (a zombie) has ended too."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        return state == "Z"
    return True


@skip_marks.linux
def test_worker_is_sigkilled_exactly_at_the_breakpoint(store, capsys):
    async def main():
        first = await notebook.start_worker(store, count)
        await first.submit(count, 8, workflow_id="c")
        await first.run_until(finished="add_one", times=5)
        pid = first._process.pid
        assert not gone(pid)
        await first.kill()
        assert gone(pid)
        assert first._process.returncode == -9
        calls = [e for e in notebook.read_journal(store, "c") if e.name == "add_one"]
        assert [e.completed for e in calls] == [True] * 5 or [e.completed for e in calls] == [True] * 5 + [False]
        second = await notebook.start_worker(store, count)
        assert await second.result("c") == 8
        await second.stop()
        assert second._process.returncode == 0

    run(main())
    said = capsys.readouterr().out.splitlines()
    assert [line for line in said if "adding" in line][:5] == [f"process 1 │ adding one to {n}" for n in range(5)]
    assert "process 1 │ (stopped here: 'add_one' is recorded as done 5 times)" in said
    assert "process 1 │ (killed: exit code -9)" in said


@pytest.mark.slow
def test_the_moment_is_the_same_on_every_run(tmp_path):
    async def once(store: str) -> list[bool]:
        first = await notebook.start_worker(store, count)
        await first.submit(count, 8, workflow_id="c")
        await first.run_until(finished="checkpoint", times=3)
        await first.kill()
        return [entry.completed for entry in notebook.read_journal(store, "c")]

    async def main():
        return [await once(str(tmp_path / str(n))) for n in range(4)]

    seen = run(main())
    assert all(other == seen[0] for other in seen)


def test_function_killed_before_its_result_is_recorded_runs_again(store, capsys):
    async def main():
        first = await notebook.start_worker(store, count)
        await first.submit(count, 4, workflow_id="c")
        await first.run_until(said="adding one to 2")
        await first.kill()
        calls = [e for e in notebook.read_journal(store, "c") if e.name == "add_one"]
        assert [e.completed for e in calls] == [True, True, False]
        second = await notebook.start_worker(store, count)
        await second.run_until(said="adding one to 2")
        await second.run_until(finished="add_one")
        assert await second.result("c") == 4
        await second.stop()

    run(main())
    assert capsys.readouterr().out.count("adding one to 2\n") == 2


def test_failed_attempts_and_heartbeats_can_be_breakpoints(store):
    async def main():
        first = await notebook.start_worker(store, stumbling)
        await first.submit(stumbling, workflow_id="s")
        await first.run_until(heartbeat="stumble")
        await first.run_until(failed="stumble", times=2)
        await first.kill()
        [entry] = notebook.read_journal(store, "s")
        assert len(entry.attempts) == 2
        second = await notebook.start_worker(store, stumbling)
        assert await second.result("s") == 4
        await second.stop()

    run(main())


def test_breakpoint_fires_on_an_operation_that_an_earlier_process_started(store):
    async def main():
        first = await notebook.start_worker(store, nap)
        await first.submit(nap, workflow_id="n")
        await first.run_until(started="sleep")
        await first.kill()
        second = await notebook.start_worker(store, nap)
        await second.run_until(finished="sleep")
        await second.send("n", "word", "good morning")
        assert await second.result("n") == "good morning"
        await second.stop()

    run(main())


def test_worker_errors_are_raised_in_the_notebook(store):
    async def main():
        one = await notebook.start_worker(store, refuse, die)
        await one.submit(refuse, workflow_id="r")
        with pytest.raises(durable.WorkflowFailed, match="Refused: no"):
            await one.result("r")
        with pytest.raises(notebook.ProcessGone, match="process 1 ended before it answered"):
            await one.submit(die, workflow_id="d")
            await one.result("d")
        assert not one.alive or await one._process.wait() == 3

    run(main())


def test_a_new_worker_takes_the_place_of_one_that_still_holds_the_folder(store):
    async def main():
        first = await notebook.start_worker(store, count)
        await first.submit(count, 2, workflow_id="c")
        second = await notebook.start_worker(store, count)
        assert not first.alive
        assert await second.result("c") == 2
        await second.kill()

    run(main())


def test_unused_workers_do_not_pile_up_when_their_cell_runs_again(store):
    async def main():
        workers = [await notebook.start_worker(store, count) for _ in range(3)]
        assert [worker.alive for worker in workers] == [False, True, True]
        for worker in workers:
            await worker.kill()

    run(main())


def test_a_worker_that_is_started_ahead_waits_until_it_is_used_and_then_takes_the_folder(store):
    async def main():
        first = await notebook.start_worker(store, count)
        second = await notebook.start_worker(store, count)
        await first.submit(count, 2, workflow_id="c")
        assert second.alive
        assert await second.result("c") == 2
        assert not first.alive
        await second.kill()

    run(main())


def test_a_service_answers_until_it_is_killed():
    seen = []

    def answer(path, body):
        seen.append(body)
        return (200, {"path": path, "asked": len(seen)}) if body else (409, "nothing asked")

    def post(url: str, data: bytes) -> bytes:
        return urllib.request.urlopen(urllib.request.Request(url, data), timeout=10).read()

    async def main():
        shop = await notebook.start_service("shop", answer)
        assert b'"asked": 1' in await asyncio.to_thread(post, f"{shop.url}/stock", b"[1]")
        assert b'"asked": 2' in await asyncio.to_thread(post, f"{shop.url}/stock", b"[1]")
        with pytest.raises(urllib.error.HTTPError, match="409"):
            await asyncio.to_thread(post, f"{shop.url}/stock", b"null")
        await shop.kill()
        with pytest.raises(urllib.error.URLError, match="refused"):
            await asyncio.to_thread(post, f"{shop.url}/stock", b"[1]")

    run(main())


NOTEBOOK = """
import asyncio, os
from durable import notebook

async def main():
    place = notebook.temporary_folder("store")
    worker = await notebook.start_worker(place)
    service = await notebook.start_service("shop", lambda path, body: (200, None))
    print(os.path.dirname(place), worker._process.pid, service._process.pid, flush=True)
    END

asyncio.run(main())
"""


@skip_marks.linux
@pytest.mark.parametrize("end", ["return", "raise SystemExit(1)", "os.kill(os.getpid(), 9)"])
@pytest.mark.slow
def test_nothing_is_left_behind_however_the_notebook_ends(end, tmp_path):
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    program = [sys.executable, "-c", NOTEBOOK.replace("END", end)]
    done = subprocess.run(program, env=environment, capture_output=True, text=True, timeout=60)
    _, *pids = done.stdout.split()
    assert len(pids) == 2, done.stderr

    async def all_gone():
        while not all(gone(int(pid)) for pid in pids):
            await asyncio.sleep(0.01)

    run(all_gone())
    assert "kill" in end or list(tmp_path.iterdir()) == []


def test_repr_of_a_temporary_folder_hides_its_path():
    place = notebook.temporary_folder("x.db")
    assert repr(place) == "<folder x.db>"
    assert Path(place).parent.is_dir()


def test_downtime_gives_the_intervals_without_a_process(store):
    async def main():
        first = await notebook.start_worker(store, nap)
        await first.submit(nap, workflow_id="n")
        await first.run_until(started="sleep")
        await first.kill()
        second = await notebook.start_worker(store, nap)
        await second.run_until(started="receive")
        await second.kill()
        [(killed, back), (again, now)] = notebook.downtime(store, notebook.read_journal(store, "n"))
        assert killed < back < again <= now

    run(main())


def test_gate_is_shared_by_processes_and_records_arrivals_and_departures():
    gate = notebook.Gate()

    def program(node: str) -> subprocess.Popen[bytes]:
        code = f"import pickle; pickle.loads({cloudpickle.dumps(gate)!r}).wait()"
        environment = {**os.environ, "CLUSTER_NODE_ID": node}
        return subprocess.Popen([sys.executable, "-c", code], env=environment)

    async def main():
        first = program("node-1")
        second = program("node-2")
        assert sorted(await gate.came(2)) == ["node-1", "node-2"]
        assert await gate.came(1, node="node-2") == ["node-2"]
        assert await gate.went(0) == []
        assert first.poll() is None
        gate.open()
        assert await gate.went(1, node="node-2") == ["node-2"]
        await gate.went(2)
        assert [first.wait(30), second.wait(30)] == [0, 0]
        gate.close()
        assert await gate.came(0) == await gate.went(0) == []
        assert repr(gate) == "<gate, closed>"

    run(main())


class Clock:
    """In place of the module `time`: sleeping takes no time, and the gate opens after an hour."""

    def __init__(self, gate):
        self.gate = gate
        self.now = 0.0
        self.sleeps = 0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        self.sleeps += 1
        if self.now >= 3600:
            self.gate.open()


@pytest.mark.parametrize(("arguments", "waited_s"), [({}, 50), ({"timeout": 2}, 2), ({"timeout": None}, 3600)])
def test_gate_holds_a_function_until_its_timeout_and_seldom_wakes_it(monkeypatch, arguments, waited_s):
    gate = notebook.Gate()
    clock = Clock(gate)
    monkeypatch.setattr(cluster_gates, "time", clock)
    gate.wait(**arguments)
    assert clock.now == pytest.approx(waited_s, abs=0.25)
    assert clock.sleeps < 100 + 6 * waited_s


def test_wait_for_functions_at_a_gate_says_how_many_are_missing(monkeypatch):
    gate = notebook.Gate()
    gate.open()
    gate.wait()
    monkeypatch.setattr(cluster_gates, "PATIENCE_S", 0.05)
    with pytest.raises(TimeoutError, match=r"only 1 of 2 functions came to the gate within 0\.05 s; the gate is open"):
        asyncio.run(gate.came(2))
    gate.close()
    with pytest.raises(TimeoutError, match=r"only 0 of 1 functions on node-2 went through the gate .* is closed"):
        asyncio.run(gate.went(node="node-2"))


class Counting:
    """In place of a cluster: node-1 has refused one at the fifth question, and node-2 one more at each."""

    running = ("node-1", "node-2")

    def __init__(self):
        self.asked = dict.fromkeys(self.running, 0)

    async def view(self, node):
        self.asked[node] += 1
        count = self.asked[node] if node == "node-2" else self.asked[node] // 5
        return NodeView(node, (), {"forged": 7, **({cluster_gates.REFUSED: count} if count else {})}, 0)


def test_refusals_are_waited_for_and_counted_by_node(monkeypatch):
    async def body():
        cluster = Counting()
        before = await notebook.refused_appends(cluster)
        assert before == {"node-1": 0, "node-2": 1}
        assert await notebook.refused_appends(cluster, 1, than=before) == {"node-1": 0, "node-2": 2}
        assert await notebook.refused_appends(cluster, 2, than=before) == {"node-1": 1, "node-2": 5}
        monkeypatch.setattr(cluster_gates, "PATIENCE_S", 0.05)
        with pytest.raises(TimeoutError, match=r"only 2 of 3 nodes refused a former owner's write within 0\.05 s"):
            await notebook.refused_appends(cluster, 3, than=before)

    asyncio.run(body())


def test_current_node_is_read_from_the_environment(monkeypatch):
    assert notebook.current_node() == "the notebook"
    monkeypatch.setenv("CLUSTER_NODE_ID", "node-7")
    assert notebook.current_node() == "node-7"


@durable.function(limit=durable.Limit("worker-one-at-a-time", at_once=1))
async def shout(number: int) -> int:
    print("in")
    subprocess.run([sys.executable, "-c", "import sys; print('x' * 99_999); print('y' * 99_999, file=sys.stderr)"], check=True)
    await asyncio.sleep(0)
    print("out")
    return number


@durable.workflow("worker-descend")
async def descend(ctx: Context, depth: int) -> list[int]:
    return await ctx.start(descend, depth - 1) if depth else list(await asyncio.gather(ctx.call(shout, 1), ctx.call(shout, 2)))


def test_worker_enforces_limits_and_handles_recursion_and_subprocess_output(tmp_path, capsys):
    async def main():
        worker = await notebook.start_worker(tmp_path / "store", descend, name="w")
        await worker.submit(descend, 1, workflow_id="d")
        assert await worker.result("d") == [1, 2]
        await worker.stop()

    run(main())
    assert capsys.readouterr().out == "w │ in\nw │ out\n" * 2


def test_mistakes_in_the_use_of_a_worker_are_named(store):
    async def main():
        with pytest.raises(TypeError, match="is not a workflow or a function"):
            await notebook.start_worker(store, print)
        worker = await notebook.start_worker(store, nap)
        for wrong in ({}, {"finishd": "sleep"}, {"started": "a", "finished": "b"}, {"finished": add_one}):
            with pytest.raises(TypeError, match="one of started, finished, failed, heartbeat, said"):
                await worker.run_until(**wrong)
        with pytest.raises(durable.WorkflowNotFound):
            await worker.result("nobody")
        with pytest.raises(TimeoutError, match=r"process 1 did not reach finished='slep' within 0\.05 s, and was killed"):
            await worker.run_until(finished="slep", timeout=0.05)
        with pytest.raises(notebook.ProcessGone, match="has ended"):
            await worker.submit(nap, workflow_id="n")

    run(main())


@durable.function(retry=RetryPolicy(initial_delay=0.1))
async def dawdle() -> None:
    await asyncio.sleep(0.1)
    if current_call().attempt == 1:
        raise RuntimeError("not yet")


@durable.workflow("worker-waiting")
async def waiting(ctx: Context, kind: str) -> None:
    match kind:
        case "count":
            await ctx.call(add_one, 0)
        case "failure":
            raise Refused("no")
        case "message":
            await asyncio.wait_for(ctx.sleep(0.001), 86_400)
            await ctx.receive("word")
        case "child":
            await ctx.start(waiting, "message")
        case "slow sender":
            with contextlib.suppress(TimeoutError):
                await ctx.receive("nothing", timeout=0.1)
            await ctx.call(dawdle)
            await ctx.send("w", "word", None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "event", "reason"),
    [
        ("count", {"said": "adding two"}, "'w' is COMPLETED.*'adding one to 0'"),
        ("count", {"finished": "add_one", "times": 3}, "only 1 of 3 times"),
        ("failure", {"started": "add_one"}, r"'w' is FAILED \(Refused: no\)"),
        ("child", {"finished": "word"}, "'w' waits for another execution; .* waits for a message on 'word'"),
        ("message", None, "can never finish 'w'.*'w' waits for a message on 'word'"),
    ],
)
def test_a_step_that_cannot_come_is_reported_with_its_reason(store, kind, event, reason):
    async def main():
        worker = await notebook.start_worker(store, waiting)
        await worker.submit(waiting, kind, workflow_id="w")
        with pytest.raises(TimeoutError, match=reason):
            await (worker.run_until(**event) if event else worker.result("w"))
        assert not worker.alive

    run(main())


def test_a_message_that_can_still_come_is_awaited_through_a_timeout_a_slow_body_and_a_retry(monkeypatch):
    monkeypatch.setattr(breakpoints, "QUIET_S", 0.005)

    async def main():
        node = SteppedNode(InMemoryStore)
        await node.submit(waiting.name, 1, ("message",), "w")
        await node.submit(waiting.name, 1, ("slow sender",), "sender")
        await node.run_until(Breakpoint("finished", "word", 1))
        assert await node.result("w") == "null"
        await node.stop()

    run(main())


def test_later_submits_do_not_carry_an_execution_past_its_breakpoint(store):
    async def main():
        worker = await notebook.start_worker(store, count, waiting)
        await worker.submit(count, 50, workflow_id="counter")
        for number in range(20):
            await worker.submit(waiting, "nothing", workflow_id=f"w{number}")
        await worker.run_until(finished="add_one", times=2)
        await worker.kill()
        assert worker.printed == ["adding one to 0", "adding one to 1"]

    run(main())


def test_downtime_ends_when_an_attempt_begins_in_the_notebook(store):
    async def main():
        worker = await notebook.start_worker(store, stumbling)
        await worker.submit(stumbling, workflow_id="s")
        await worker.run_until(started="stumble")
        await worker.kill()
        async with durable.open(store) as runtime:
            await runtime.handle("s").result()

    run(main())
    [call] = notebook.read_journal(store, "s")
    [(_, back_ms)] = notebook.downtime(store, [call])
    assert back_ms == call.attempts[0].started_at_ms


def test_in_a_browser_the_kill_is_simulated_and_the_folder_is_in_memory(monkeypatch, capsys):
    for module in (
        "durable.notebook.playground.worker",
        "durable.notebook.playground.temp_folders",
        "durable.storage",
        "durable.opening",
    ):
        monkeypatch.setattr(f"{module}.IN_BROWSER", True)
    monkeypatch.setattr(worker_module, "_frozen", [])

    async def main():
        store = notebook.temporary_folder()
        first = await notebook.start_worker(store, count)
        await first.submit(count, 3, workflow_id="c")
        await first.run_until(said="adding one to 1")
        await first.kill()
        assert [entry.completed for entry in notebook.read_journal(store, "c") if entry.name == "add_one"] == [True, False]
        async with durable.open(store) as runtime:
            assert await runtime.handle("c") == 3
        assert not Path(store).exists()

    run(main())
    assert "process 1 │ (killed: simulated, in this browser)" in capsys.readouterr().out


@durable.function
async def tick() -> None:
    while True:
        print("tick")
        await asyncio.sleep(0)


@durable.workflow("worker-ticking")
async def ticking(ctx: Context) -> None:
    await ctx.call(tick)


def test_a_simulated_kill_ends_the_body_that_is_running(monkeypatch, capsys):
    monkeypatch.setattr(worker_module, "IN_BROWSER", True)

    async def main():
        worker = await notebook.start_worker("memory:", ticking, quiet=True)
        await worker.submit(ticking, workflow_id="t")
        await worker.run_until(said="tick", times=3)
        await worker.kill()
        for _ in range(10):  # each turn of the loop would print a line
            await asyncio.sleep(0)
        assert worker.printed[:3] == ["tick"] * 3

    run(main())
    assert capsys.readouterr().out == ""


@durable.workflow("worker-errands")
async def errands(ctx: Context, after_a_word: bool) -> int:
    if after_a_word:
        await ctx.receive("word")
    return await ctx.call(add_one, await ctx.call(add_one, 0))


@pytest.mark.parametrize("after_a_word", [False, True], ids=["submit", "send"])
def test_a_request_does_not_carry_a_workflow_past_the_next_breakpoint(after_a_word, capsys):
    async def main():
        disk = InMemoryStore()
        node = SteppedNode(lambda: disk)
        await node.submit(errands.name, 1, (after_a_word,), "e")
        if after_a_word:
            await node.run_until(Breakpoint("started", "word", 1))
            await node.send("e", "word", None)
        with pytest.raises(TimeoutError):  # it gets every chance to go on
            await asyncio.wait_for(node._opened[0].handle("e").result(), 0.2)
        await node.run_until(Breakpoint("started", "add_one", 1))
        assert capsys.readouterr().out == ""
        with pytest.raises(durable.WorkflowAlreadyExists):
            await node.submit(errands.name, 1, (not after_a_word,), "e")
        assert await node.result("e") == "2"
        await node.stop()

    run(main())
