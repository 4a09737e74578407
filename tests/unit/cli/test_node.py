"""``durable node`` is a member until it is told to stop; ``durable members`` shows who is there."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

import pytest
from support.ports import free_port, refusing_address

from durable.cli import main

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
SECRET = "a-secret-of-the-tests-1"


@contextmanager
def node(*options: str, out: IO[str] | None = None, **environment: str) -> Iterator[subprocess.Popen[str]]:
    given = {**os.environ, "CLUSTER_SECRET_KEY": SECRET, **environment}
    process = subprocess.Popen(
        [sys.executable, "-m", "durable", "node", "--bind", "127.0.0.1:0", "--preset", "lan", *options],
        stdout=out or subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=given, cwd=ROOT,
    )  # fmt: skip
    try:
        yield process
    finally:
        process.kill()
        process.wait()
        if process.stdout is not None:
            process.stdout.close()


def line(process: subprocess.Popen[str], holding: str) -> str:
    assert process.stdout is not None
    said = []
    for text in process.stdout:
        said.append(text)
        if holding in text:
            return text.strip()
    raise AssertionError(f"it never said {holding!r}, but {said}")


def heard(process: subprocess.Popen[str], member: str, status: str) -> None:
    """Wait until it says that of the member. It may suspect it first, if that process is slow."""
    while not line(process, f"{member} at").endswith(f"is {status}"):
        pass


def test_two_nodes_join_are_listed_by_members_and_leave(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("CLUSTER_SECRET_KEY", SECRET)
    with node("--id", "a") as first:
        address = line(first, "listens on").rpartition(" ")[2]
        with node(CLUSTER_NODE_ID="b", CLUSTER_SEED_NODES=address) as second:
            assert line(second, "has joined").endswith("Z INFO    b has joined; 2 on the ring")
            assert line(first, "b at").endswith("is ALIVE")

            assert main(["members", "--seed", address, "--json"]) == 0
            shown = json.loads(capsys.readouterr().out)
            assert shown["node_id"] == "a"
            assert [one["node_id"] for one in shown["members"]] == ["a", "b"]
            assert main(["members", "--seeds", f"{refusing_address()},{address}"]) == 0
            shown = capsys.readouterr().out
            assert "as a sees it" in shown
            assert shown.count("ALIVE") == 2

            second.send_signal(signal.SIGTERM)
            assert line(second, "leaves").endswith("b leaves")
            assert second.wait(20) == 0
            assert line(first, "is LEFT")

        monkeypatch.setenv("CLUSTER_SECRET_KEY", "another-secret-of-tests")
        assert main(["members", "--seed", address]) == 1
        assert "another key or cluster" in capsys.readouterr().err
        assert "WARNING refused 127.0.0.1: it has another key or cluster name" in line(first, "refused")


def test_node_keeps_running_after_its_stdout_is_closed() -> None:
    with node("--id", "a") as first:
        address = line(first, "listens on").rpartition(" ")[2]
        with node("--id", "b", "--seeds", address) as second:
            assert line(second, "has joined")
            assert second.stdout is not None
            second.stdout.close()
            with node("--id", "c", "--seeds", address) as third:  # b has something to say of it, twice
                heard(third, "b", "ALIVE")
                third.send_signal(signal.SIGTERM)
                assert third.wait(20) == 0
            assert line(first, "c at").endswith("is ALIVE")
            heard(first, "c", "LEFT")
            second.send_signal(signal.SIGTERM)
            assert second.wait(20) == 0
            heard(first, "b", "LEFT")


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs /dev/full")
def test_node_keeps_running_when_its_stdout_is_a_full_device() -> None:
    with node("--id", "a") as first:
        address = line(first, "listens on").rpartition(" ")[2]
        with Path("/dev/full").open("w") as full, node("--id", "b", "--seeds", address, out=full) as second:
            assert line(first, "b at").endswith("is ALIVE")
            second.send_signal(signal.SIGTERM)
            assert second.wait(20) == 0
            heard(first, "b", "LEFT")


def test_a_node_runs_the_workflows_of_its_app(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    (tmp_path / "cubes_app.py").write_text(
        "from durable import Context, workflow\n\n\n"
        "@workflow\nasync def cubes(ctx: Context, number: int) -> int:\n    return number**3\n"
    )
    monkeypatch.setenv("CLUSTER_SECRET_KEY", SECRET)
    paths = os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])
    for start in ("first", "second"):
        options = ("--id", "a", "--data", str(tmp_path / "a.db"), "--app", "cubes_app")
        founds = ("--bootstrap",) if start == "first" else ()
        with node(*options, *founds, PYTHONPATH=paths) as process:
            address = line(process, "listens on").rpartition(" ")[2]
            assert main(["submit", "cubes", "--input", "3", "--id", "cube-3", "--wait", "--seeds", address]) == 0, start
            assert capsys.readouterr().out == "27\n"
            assert main(["list", "--json", "--seeds", address]) == 0
            assert [one["workflow_id"] for one in json.loads(capsys.readouterr().out)] == ["cube-3"], "kept, and not run twice"
            process.send_signal(signal.SIGTERM)
            assert process.wait(30) == 0


def test_node_on_a_public_address_without_a_key_does_not_start() -> None:
    with node("--id", "a", "--bind", "0.0.0.0:0", "--advertise", "127.0.0.1:0", CLUSTER_SECRET_KEY="") as process:
        assert "Set CLUSTER_SECRET_KEY" in line(process, "durable:")
        assert process.wait(20) == 1


def test_node_with_data_needs_a_key_on_the_loopback_address_too(tmp_path: Path) -> None:
    options = ("--id", "a", "--data", str(tmp_path / "a.db"), "--bootstrap")
    with node(*options, CLUSTER_SECRET_KEY="") as process:
        assert "Set CLUSTER_SECRET_KEY" in line(process, "")
        assert process.wait(20) == 1
    assert list(tmp_path.iterdir()) == []
    with node(*options, "--insecure", CLUSTER_SECRET_KEY="") as process:
        line(process, "a has joined")


def test_node_refused_by_a_cluster_exits_with_the_reason() -> None:
    with node("--id", "a") as first:
        address = line(first, "listens on").rpartition(" ")[2]
        code = (
            "import asyncio\n"
            "from durable.cli.cluster import run_node\n"
            "from durable.cluster import ClusterConfig\n"
            f"config = ClusterConfig.lan('b', bind_address='127.0.0.1:0', seed_nodes=['{address}'], partitions=8,"
            f" secret_key='{SECRET}')\n"
            "asyncio.run(run_node(config))\n"
        )
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=30, cwd=ROOT, check=False)
        assert done.returncode == 1
        assert "partitions is 256 here and 8 there" in done.stderr


def test_a_folder_is_not_started_under_the_name_of_another_node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """As after a change of the host's name, with `--id $(hostname)`."""
    data = ("--data", str(tmp_path / "shop.db"))
    monkeypatch.setenv("CLUSTER_SECRET_KEY", SECRET)
    with node("--id", "node-a", "--bootstrap", *data) as process:
        address = line(process, "listens on").rpartition(" ")[2]
        assert main(["list", "--seeds", address]) == 0, "it owns every partition"
    with node("--id", "node-b", *data) as process:
        assert "shop.db belongs to node-a: start it with --id node-a" in line(process, "durable:")
        assert process.wait(20) == 1
    with node("--id", "node-a", *data) as process:
        line(process, "node-a has joined")


def test_node_waiting_to_join_logs_why_and_can_be_stopped() -> None:
    with node("--id", "a", "--seeds", refusing_address()) as process:
        assert line(process, "waits").endswith(f"{refusing_address()}: is one of them up, with the same key and cluster name?")
        process.send_signal(signal.SIGTERM)
        said, _ = process.communicate(timeout=20)
        assert "a leaves" in said
        assert "joined" not in said


def test_founders_say_which_seed_is_missing(tmp_path: Path) -> None:
    first = f"127.0.0.1:{free_port()}"
    second = f"127.0.0.1:{free_port()}"
    seeds = ("--seeds", f"{first},{second},{refusing_address()}")
    with node("--id", "a", "--bind", first, *seeds, "--data", str(tmp_path / "a.db")) as process:
        assert "has no workflows" in line(process, "--app")
        with node("--id", "b", "--bind", second, *seeds, "--data", str(tmp_path / "b.db"), "--witness"):
            assert line(process, "accepts nothing until then").endswith(f"missing: {refusing_address()}")


def test_founder_missing_from_its_own_seed_list_logs_the_mistake(tmp_path: Path) -> None:
    with node("--id", "a") as first:
        address = line(first, "listens on").rpartition(" ")[2]
        with node("--id", "b", "--seeds", address, "--data", str(tmp_path / "b.db"), "--witness") as process:
            assert "give all founders one list" in line(process, "waits: it is not in its own list of seeds")


def test_a_port_that_is_taken_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with node("--id", "a", "--bind", address) as process:
            assert f"cannot listen on {address}: Address already in use. Nothing was started" in line(process, "durable:")
            assert process.wait(20) == 1


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["node"], "CLUSTER_NODE_ID is not set"),
        (["node", "--id", "a", "--bind", "nowhere"], "write it as host:port"),
        (["node", "--id", "a", "--bind", "0.0.0.0:0"], "CLUSTER_ADVERTISE_HOST"),
        (["node", "--id", "a", "--app", "orders_nowhere.py"], "as Python imports it"),
        (["members", "--seed", "a:b"], "write it as host:port"),
        (["members"], "no cluster named"),
        (["health"], "no cluster named"),
        (["health", "--local", "--seeds", "127.0.0.1:1,127.0.0.1:2"], "give one address"),
        (["leave", "--seeds", "127.0.0.1:1,127.0.0.1:2"], "say which node"),
    ],
)
def test_invalid_arguments_exit_2_with_the_reason(
    arguments: list[str], why: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in [name for name in os.environ if name.startswith("CLUSTER_")]:
        monkeypatch.delenv(name)
    assert main(arguments) == 2
    assert why in capsys.readouterr().err


@pytest.mark.parametrize(
    "arguments",
    [["list"], ["submit", "hello"], ["show", "x"], ["export", "x"], ["cancel", "x"], ["members"]],
)
def test_short_secret_key_gives_a_one_line_error(
    arguments: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("CLUSTER_SECRET_KEY", "short")
    assert main([*arguments, "--seeds", refusing_address()]) == 2
    said = capsys.readouterr().err
    assert said.startswith("durable: CLUSTER_SECRET_KEY: a secret of 5 characters is too short")
    assert said.count("\n") == 1
    assert "secrets.token_hex(32)" in said
    assert main(["node", "--id", "a"]) == 2
    said = capsys.readouterr().err
    assert "secrets.token_hex(32)" in said
    assert said.count("\n") == 1


def test_members_reports_an_unreachable_seed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["members", "--seed", refusing_address()]) == 1
    assert f"cannot connect to {refusing_address()}" in capsys.readouterr().err
