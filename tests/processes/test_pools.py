"""The manual's sweep runs on a real Dask cluster, and survives a SIGKILL of the program and of a worker."""

import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

import durable
import durable.testing

pytestmark = pytest.mark.slow
distributed = pytest.importorskip("distributed")

SWEEP = Path(__file__).parents[2] / "book/examples/manual/sweep.py"
SEEDS = range(12)


def start_sweep(address, folder):
    return subprocess.Popen([sys.executable, SWEEP, address], cwd=folder, stdout=subprocess.PIPE, text=True)


def kill_a_worker(cluster):
    process = next(iter(cluster.workers.values())).process.process
    cluster.sync(process.kill)


def test_finished_seeds_are_not_simulated_again(tmp_path, capfd):
    with distributed.LocalCluster(n_workers=2, threads_per_worker=1, host="127.0.0.1", dashboard_address="127.0.0.1:0") as cluster:
        with start_sweep(cluster.scheduler_address, tmp_path) as first_run:
            lines_before_kill = [first_run.stdout.readline() for _ in range(2)]
            first_run.kill()
        with distributed.Client(cluster) as client:
            client.restart()  # no work of the killed program prints after this
        capfd.readouterr()
        with start_sweep(cluster.scheduler_address, tmp_path) as second_run:
            lines = [second_run.stdout.readline() for _ in lines_before_kill]
            kill_a_worker(cluster)
            lines += second_run.stdout.readlines()
    simulated_again = set(re.findall(r"simulating (\d+)", capfd.readouterr().out))

    assert second_run.returncode == 0
    assert lines[:2] == lines_before_kill
    assert not simulated_again & {"0", "1"}
    assert [line.split()[0] for line in lines] == [f"seed-{seed}" for seed in SEEDS]
    simulate = runpy.run_path(str(SWEEP))["simulate"]
    assert lines[-1] == f"seed-11 {simulate(11)}\n"


def test_equal_calls_are_separate_experiments(tmp_path):
    program = SWEEP.read_text("utf8").replace(": seed for seed", ": 0 for seed").replace("500_000", "1")
    program = program.replace("return 4 * hits / 1", "return random.SystemRandom().random()")
    options = {"host": "127.0.0.1", "protocol": "tcp", "dashboard_address": "127.0.0.1:0"}
    with distributed.LocalCluster(n_workers=1, processes=False, **options) as cluster:
        output = subprocess.check_output([sys.executable, "-c", program, cluster.scheduler_address], cwd=tmp_path, text=True)
    assert len({line.split()[1] for line in output.splitlines()}) == len(SEEDS)


@pytest.mark.usefixtures("own_registrations")
def test_the_recipe_runs_on_dask_in_virtual_time():
    program = runpy.run_path(str(SWEEP), run_name="__sweep__")

    async def main():
        async with durable.open("memory:") as runtime:
            return await (await runtime.submit(program["trial"], 1)).result(60)

    with distributed.Client(n_workers=1, host="127.0.0.1", dashboard_address="127.0.0.1:0") as dask:
        program["estimate"].body.__globals__["pool"] = dask.get_executor(pure=False)
        assert durable.testing.run(main()) == program["simulate"](1)
