"""A function with ``executor="process"`` starts programs and pools of its own. None is left behind, and none hangs."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from support import skip_marks
from support.deployments import PATIENCE_S
from support.postgres_servers import wait_for

pytestmark = [pytest.mark.slow, skip_marks.linux]
PROGRAM = """
import concurrent.futures, dataclasses, multiprocessing, os, signal, subprocess, sys, time
import durable

@dataclasses.dataclass
class Job:
    kind: str

@dataclasses.dataclass
class UrgentJob(Job):
    pass

@durable.function(executor="process")
def work(job: Job) -> str:
    fork = multiprocessing.get_context("fork")
    if job.kind == "forks":
        workers = [fork.Process(target=time.sleep, args=[5]) for _ in range(5)]
        for worker in workers:
            worker.start()
            worker.terminate()
            worker.join()
        return str({worker.exitcode for worker in workers})
    if job.kind == "pool" and not os.path.exists("restarted"):
        with concurrent.futures.ProcessPoolExecutor(1, fork) as pool:
            print(os.getpid(), pool.submit(os.getpid).result(), flush=True)
            pool.submit(time.sleep, 60).result()
    if job.kind in ("program", "server"):
        program = subprocess.Popen(["sleep", "60"])
        print(os.getpid(), program.pid, flush=True)
        if job.kind == "program":
            program.wait()
    return type(job).__name__

@durable.workflow
async def flow(ctx, kind: str) -> str:
    return await ctx.call(work, UrgentJob(kind))

with durable.open("jobs.db", durable.NodeConfig(max_processes=1)) as runtime:
    handle = runtime.submit(flow, sys.argv[1], "job")
    if input() == "cancel":
        queued = runtime.submit(flow, "program")
        while not queued.journal():
            time.sleep(0.01)
        queued.cancel()
        handle.cancel()
        handle = runtime.submit(flow, "nothing")
    print(handle.result(30), flush=True)
"""


@contextmanager
def started(folder, kind):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen([sys.executable, "-c", PROGRAM, kind], cwd=folder, text=True, **pipes) as node:
        try:
            yield node
        finally:
            node.kill()


def answer_to(node, line):
    print(line, file=node.stdin, flush=True)
    return node.stdout.readline().strip()


def is_running(pid):
    try:
        return ") Z" not in Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False


@pytest.mark.parametrize("victim", ["node", "function"])
def test_program_ends_when_a_process_above_it_is_killed(tmp_path, victim):
    with started(tmp_path, "program") as node:
        function_pid, program_pid = map(int, node.stdout.readline().split())
        os.kill(node.pid if victim == "node" else function_pid, signal.SIGKILL)
        wait_for(lambda: not is_running(program_pid), "the end of the program", 20)


def test_cancel_ends_the_program_and_frees_the_only_process_slot(tmp_path):
    with started(tmp_path, "program") as node:
        _, program_pid = map(int, node.stdout.readline().split())
        assert answer_to(node, "cancel") == "UrgentJob"
        wait_for(lambda: not is_running(program_pid), "the end of the program", 20)


def test_server_that_a_function_leaves_on_purpose_goes_on(tmp_path):
    with started(tmp_path, "server") as node:
        _, server_pid = map(int, node.stdout.readline().split())
        assert answer_to(node, "result") == "UrgentJob"
        node.wait(PATIENCE_S)
    assert is_running(server_pid)
    os.kill(server_pid, signal.SIGKILL)


def test_forked_worker_obeys_sigterm_from_its_first_moment(tmp_path):
    with started(tmp_path, "forks") as node:
        assert answer_to(node, "result") == "{-15}"


def test_call_with_a_pool_runs_again_after_a_sigterm_to_the_whole_service(tmp_path):
    with started(tmp_path, "pool") as node:
        function_pid, _ = map(int, node.stdout.readline().split())
        os.killpg(function_pid, signal.SIGTERM)
        node.terminate()
        node.wait(PATIENCE_S)
    (tmp_path / "restarted").touch()
    with started(tmp_path, "pool") as node:
        assert answer_to(node, "result") == "UrgentJob"
