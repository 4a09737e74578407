"""An operator follows the manual's recipes for a cluster, one after the other, and never loses an order.

The commands come from the pages, and a shell runs them. Only the hosts and the keys are replaced.
"""

from __future__ import annotations

import itertools
import json
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from support.node_processes import DURABLE, PATIENCE_S, SECRET, Fleet, eventually

import durable
from durable.client.blocking import BlockingClient

CHAPTERS = Path(__file__).resolve().parents[2] / "book" / "chapters"
REHEARSAL = 4
"""The number of the machine on which a restore is rehearsed."""
REHEARSAL_SECRET = "a-secret-of-the-rehearsal"
FIRST_PROGRAM = """
import durable, orders

with durable.open("orders.db") as runtime:
    runtime.submit(orders.order, "first", workflow_id="first").result()
"""
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="needs many loopback addresses"),
]


def recipe(page: str, heading: str, index: int = 0) -> str:
    """Return a block of shell commands from a section of the manual."""
    _, section = (CHAPTERS / f"{page}.md").read_text("utf8").split(f"\n## {heading}\n")
    return re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)[index]


START = recipe("run-a-cluster", "Start")
FROM_ONE_NODE = recipe("run-a-cluster", "From one node to a cluster")
REHEARSE = recipe("backups", "A cluster", 1)
COMPARE_CLUSTERS = recipe("when-a-cluster-breaks", "Two clusters of one name")


class Machines(Fleet):
    """A fleet in which each node has a working directory of its own, and is started by a recipe."""

    def home(self, number: int) -> Path:
        home = self.folder / f"machine-{number}"
        home.mkdir(exist_ok=True)
        shutil.copy(self.folder / "orders.py", home)
        return home

    def store(self, number: int) -> Path:
        return self.home(number) / ("orders.db" if number == 1 else "node.db")

    def shell_command(self, number: int, commands: str, secret: str = SECRET) -> list[str]:
        """Return the command that runs a recipe on a machine. A node takes the shell's place, so that it gets the signals."""
        commands = commands.replace("CLUSTER_SECRET_KEY=...", f"CLUSTER_SECRET_KEY={secret}")
        commands = commands.replace("10.0.1.1", self.host(REHEARSAL))
        commands = re.sub(r"10\.0\.0\.(\d)", lambda match: self.host(int(match[1])), commands)
        commands = commands.replace("durable node ", "exec durable node ")
        commands = commands.replace("durable ", f"{shlex.join(DURABLE)} ")
        return ["sh", "-ec", f"cd {shlex.quote(str(self.home(number)))}\n{commands}"]

    def start_by(self, number: int, commands: str, secret: str = SECRET) -> None:
        self.launch(number, self.shell_command(number, commands, secret), {"CLUSTER_SEED_NODES": ""})

    def run_by(self, number: int, commands: str) -> None:
        subprocess.run(self.shell_command(number, commands), env=self._with({}), check=True, timeout=PATIENCE_S)

    def until_all_three_vote(self) -> None:
        eventually(lambda: len(self.until_healthy()["voters"]) == 3)

    def destroy_disk(self, number: int) -> None:
        self.end(number, signal.SIGKILL)
        shutil.rmtree(self.store(number))
        eventually(lambda: ("down", f"node-{number}") in [(one["kind"], one["node"]) for one in self.health()["problems"]])

    def ids_at(self, number: int, secret: str = SECRET) -> list[str]:
        """Return the ids of all the executions of the cluster that this machine belongs to."""
        listing = self.run("list", "--json", "--limit", "1000000", "--seeds", self.address(number), CLUSTER_SECRET_KEY=secret)
        assert listing.returncode == 0, listing.stderr
        return sorted(execution["workflow_id"] for execution in json.loads(listing.stdout))


def usual_start(number: int) -> str:
    """Return the commands that start a node of the grown cluster."""
    if number == 1:
        return FROM_ONE_NODE.replace(" --bootstrap", "")
    return START.replace("--id node-1 --bind 10.0.0.1", f"--id node-{number} --bind 10.0.0.{number}")


def with_seeds(commands: str, seeds: str) -> str:
    changed_commands, change_count = re.subn(r"CLUSTER_SEED_NODES=\S+", f"CLUSTER_SEED_NODES={seeds}", commands)
    assert change_count == 1
    return changed_commands


class Orders(list[str]):
    """The ids of the orders that were accepted."""

    def wait_for_more(self) -> None:
        """Wait for so many new orders that every node has most likely taken one."""
        wanted_count = len(self) + 20
        eventually(lambda: len(self) >= wanted_count)


def try_submit(runtime: BlockingClient, order_id: str) -> bool:
    """Return whether the order was accepted."""
    try:
        runtime.submit("fleet-order", order_id, workflow_id=order_id)
    except (durable.ClusterError, durable.OutcomeUnknown):
        return False
    return True


@contextmanager
def application(machines: Machines) -> Iterator[Orders]:
    """Submit orders through one connection until the block ends. An order that fails is submitted again under its id."""
    accepted_orders = Orders()
    has_ended = threading.Event()

    def submit_orders() -> None:
        with durable.connect(",".join(machines.seeds), secret_key=SECRET) as runtime:
            for number in itertools.count():
                order_id = f"order-{number}"
                eventually(partial(try_submit, runtime, order_id))
                accepted_orders.append(order_id)
                if has_ended.wait(0.05):
                    return

    with ThreadPoolExecutor(1) as pool:
        submitting = pool.submit(submit_orders)
        try:
            yield accepted_orders
        finally:
            has_ended.set()
            submitting.result()


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    """The first machine has the folder of a program that ran alone."""
    with Machines(tmp_path) as made:
        subprocess.run([sys.executable, "-c", FIRST_PROGRAM], cwd=made.home(1), check=True, timeout=PATIENCE_S)
        yield made


def check_each_order_ran_once(machines: Machines, order_ids: list[str]) -> None:
    for number in (1, 2, 3):
        assert machines.ids_at(number) == sorted(order_ids)
    with durable.connect(",".join(machines.seeds), secret_key=SECRET) as runtime:
        for order_id in order_ids:
            handle = runtime.handle(order_id)
            assert handle.result(timeout=PATIENCE_S) == f"paid {order_id}"
            assert len(handle.journal()) == 1


def test_every_order_is_in_the_one_cluster_after_all_the_recipes_in_a_row(machines: Machines) -> None:
    machines.start_by(1, FROM_ONE_NODE)
    eventually(lambda: "listens on" in machines.log(1))
    with application(machines) as accepted_orders:
        accepted_orders.wait_for_more()

        # Grow to three.
        for number in (2, 3):
            machines.start_by(number, usual_start(number))
        machines.until_all_three_vote()

        # Replace each disk.
        for number in (1, 2, 3):
            machines.destroy_disk(number)
            machines.start_by(number, usual_start(number))
            machines.until_all_three_vote()
            accepted_orders.wait_for_more()

        # Back up.
        orders_before_backup = ["first", *accepted_orders]
        for number in (1, 2, 3):
            assert machines.end(number, signal.SIGTERM) == 0
            shutil.copytree(machines.store(number), machines.home(REHEARSAL) / "backup" / f"node-{number}.db")
            machines.start_by(number, usual_start(number))
            machines.until_all_three_vote()

        # Rehearse a restore.
        machines.start_by(REHEARSAL, REHEARSE, REHEARSAL_SECRET)
        eventually(lambda: "has joined" in machines.log(REHEARSAL))
        restored_ids = machines.ids_at(REHEARSAL, REHEARSAL_SECRET)
        assert set(orders_before_backup) <= set(restored_ids)

        # Restart the production node whose name the rehearsal uses.
        assert machines.end(1, signal.SIGTERM) == 0
        accepted_orders.wait_for_more()
        machines.start_by(1, usual_start(1))
        machines.until_all_three_vote()
        accepted_orders.wait_for_more()

    check_each_order_ran_once(machines, ["first", *accepted_orders])
    assert machines.ids_at(REHEARSAL, REHEARSAL_SECRET) == restored_ids


def holds_plain_text(machines: Machines, number: int) -> bool:
    return any(b"paid first" in file.read_bytes() for file in machines.store(number).iterdir())


def test_members_get_their_keys_one_at_a_time_and_a_new_disk_needs_them(machines: Machines) -> None:
    keys = machines.run("seal", "--new-key").stdout.strip()
    with_keys = f"export DURABLE_KEYS={keys}\n"
    machines.start_by(1, FROM_ONE_NODE)
    for number in (2, 3):
        machines.start_by(number, usual_start(number))
    machines.until_all_three_vote()
    assert holds_plain_text(machines, 3)

    for number in (1, 2, 3):
        assert machines.end(number, signal.SIGTERM) == 0
        assert machines.run("seal", "--store", str(machines.store(number)), DURABLE_KEYS=keys).returncode == 0
        machines.start_by(number, with_keys + usual_start(number))
        notes = machines.until_healthy()["notes"]
        assert sum("plain text" in note for note in notes) == 3 - number

    machines.destroy_disk(3)
    machines.start_by(3, usual_start(3))
    assert machines.nodes[3].wait(PATIENCE_S) == 1
    assert "DURABLE_KEYS" in machines.log(3).splitlines()[-1]
    machines.start_by(3, with_keys + usual_start(3))
    machines.until_all_three_vote()
    check_each_order_ran_once(machines, ["first"])

    for number in (1, 2, 3):
        assert machines.end(number, signal.SIGTERM) == 0
        assert not holds_plain_text(machines, number)
        shutil.copytree(machines.store(number), machines.home(REHEARSAL) / "backup" / f"node-{number}.db")
    machines.start_by(REHEARSAL, with_keys + REHEARSE, REHEARSAL_SECRET)
    eventually(lambda: "has joined" in machines.log(REHEARSAL))
    assert machines.ids_at(REHEARSAL, REHEARSAL_SECRET) == ["first"]


def grow_without_seeds_for_the_first_node(machines: Machines) -> None:
    """Grow to three as the manual of 0.10.0 says."""
    machines.start_by(1, with_seeds(FROM_ONE_NODE, ""))
    for number in (2, 3):
        machines.start_by(number, with_seeds(usual_start(number), "10.0.0.1:7800"))
    machines.until_all_three_vote()


def test_a_first_node_without_seeds_rejoins_on_a_new_disk(machines: Machines) -> None:
    grow_without_seeds_for_the_first_node(machines)
    with application(machines) as accepted_orders:
        accepted_orders.wait_for_more()
        machines.destroy_disk(1)
        machines.start_by(1, with_seeds(usual_start(1), ""))
        machines.until_all_three_vote()
        accepted_orders.wait_for_more()
    check_each_order_ran_once(machines, ["first", *accepted_orders])


def test_the_manual_finds_the_orders_of_a_second_cluster(machines: Machines) -> None:
    grow_without_seeds_for_the_first_node(machines)
    machines.destroy_disk(1)
    machines.start_by(1, with_seeds(FROM_ONE_NODE, ""))
    eventually(lambda: machines.log(1).count("has joined") == 2)
    submitted = machines.run("submit", "fleet-order", "--input", '"stray"', "--id", "stray", "--seeds", machines.address(1))
    assert submitted.returncode == 0, submitted.stderr
    assert "two clusters" in [problem["kind"] for problem in machines.health()["problems"]]

    assert machines.end(1, signal.SIGTERM) == 0
    home = machines.home(1)
    (home / "stray").mkdir()
    machines.store(1).rename(home / "stray" / "node-1.db")
    machines.run_by(1, COMPARE_CLUSTERS)
    assert re.findall(r"(\w+) +fleet-order", (home / "stray.txt").read_text()) == ["stray"]
    assert re.findall(r"(\w+) +fleet-order", (home / "cluster.txt").read_text()) == ["first"]

    machines.start_by(1, usual_start(1))
    machines.until_all_three_vote()
    check_each_order_ran_once(machines, ["first"])
