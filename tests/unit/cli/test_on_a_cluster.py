"""The command line, asking a cluster: the same commands as for a folder, and those that need somebody to act."""

from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path

import pytest
from support.deployments import running
from support.memory_nodes import asynchronous, reached
from support.ports import refusing_address
from support.socket_nodes import SocketCluster, in_socket_cluster

from durable import Context, InMemoryStore, Unreachable, connect, workflow
from durable.cli import main
from durable.cluster.config import ClusterConfig
from durable.cluster.node import ClusterNode
from durable.journal.entries import Status
from durable.storage.queries import NodeStorage

THREE = ("node-1", "node-2", "node-3")


@workflow
async def squares(ctx: Context, number: int) -> int:
    return number * number


@workflow
async def waits(ctx: Context) -> str:
    return await ctx.receive("go", str)


async def run(servers: SocketCluster, capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    """A command that asks the cluster, in a thread with a loop of its own."""
    seeds = ",".join(str(servers[name].rpc.address) for name in THREE)
    capsys.readouterr()
    code = await asyncio.to_thread(main, [*arguments, "--seeds", seeds])
    shown = capsys.readouterr()
    return code, shown.out, shown.err


def test_commands_submit_inspect_and_cancel_a_workflow_on_a_cluster(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        assert await run(servers, capsys, "submit", "squares", "--input", "7", "--id", "order-7", "--wait") == (0, "49\n", "")
        assert await run(servers, capsys, "submit", "squares", "--input", "7", "--id", "order-7") == (0, "order-7\n", "")
        code, out, err = await run(servers, capsys, "submit", "squares", "--input", "8", "--id", "order-7")
        assert code == 1
        assert out == ""
        assert "another input" in err
        code, out, _ = await run(servers, capsys, "submit", "waits", "--json")
        waiting = json.loads(out)["workflow_id"]
        assert code == 0
        assert waiting.startswith("waits-")
        await reached(servers["node-1"].client.handle(waiting), Status.WAITING)

        code, out, _ = await run(servers, capsys, "list", "--json")
        assert {one["workflow_id"]: one["status"] for one in json.loads(out)} == {"order-7": "COMPLETED", waiting: "WAITING"}
        code, out, _ = await run(servers, capsys, "list", "--status", "waiting")
        assert waiting in out
        assert "order-7" not in out
        code, out, _ = await run(servers, capsys, "show", "order-7", "--json")
        assert json.loads(out)["output_json"] == "49"
        assert json.loads(out)["owner"] == servers.owner_of("order-7").name
        code, out, _ = await run(servers, capsys, "journal", waiting)
        assert code == 0
        assert "RECEIVE" in out
        assert f"{waiting}: waits, WAITING" in out

        assert await run(servers, capsys, "cancel", waiting) == (0, "", "")
        await reached(servers["node-1"].client.handle(waiting), Status.CANCELLED)
        code, out, err = await run(servers, capsys, "show", "nobody")
        assert code == 1
        assert out == ""
        assert "no execution" in err

    body()


def test_connect_takes_the_addresses_of_a_cluster() -> None:
    def script(seeds: str) -> int:
        with connect(seeds) as cluster:
            return cluster.submit(squares, 7, "order-7").result()

    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        seeds = ", ".join(str(servers[name].rpc.address) for name in THREE)
        assert await asyncio.to_thread(script, seeds) == 49
        async with connect(seeds) as cluster:
            assert await cluster.handle("order-7") == 49
            assert cluster.host is None
            assert cluster.guests() == []
        with pytest.raises(Unreachable):
            await connect(seeds, secret_key="a-key-that-this-cluster-does-not-have")

    body()


@asynchronous
async def test_connect_takes_the_key_from_the_environment_unless_it_is_given(monkeypatch: pytest.MonkeyPatch) -> None:
    key = "the-key-of-this-cluster-of-tests"
    config = ClusterConfig.lan("node-1", bind_address="127.0.0.1:0", secret_key=key)
    node = ClusterNode(config, NodeStorage.make(InMemoryStore.open()))
    try:
        await node.bootstrap()
        seed = str(await node.start())
        monkeypatch.setenv("CLUSTER_SECRET_KEY", f"{key}, the-next-key-of-this-cluster-of-tests")
        async with connect(seed) as cluster:
            assert await cluster.list() == []
        monkeypatch.setenv("CLUSTER_SECRET_KEY", "short")
        with pytest.raises(ValueError, match="CLUSTER_SECRET_KEY: a secret of 5 characters"):
            await connect(seed)
        async with connect(seed, secret_key=key) as cluster:
            assert await cluster.list() == []
    finally:
        await node.close()


def test_connect_with_an_empty_list_of_keys_ignores_the_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("CLUSTER_SECRET_KEY", "the-key-of-another-cluster-of-tests")
    with running("cluster", tmp_path) as seed, connect(seed, secret_key=[]) as cluster:
        assert cluster.list() == []


def test_submit_with_wait_prints_the_generated_id_before_waiting(capsys: pytest.CaptureFixture[str]) -> None:
    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        waiting = asyncio.create_task(run(servers, capsys, "submit", "waits", "--wait"))
        while not (said := capsys.readouterr()).err:
            assert not waiting.done()
            await asyncio.sleep(0.01)
        [one] = await servers["node-1"].client.list()
        assert said.out == ""
        assert said.err.count(one.workflow_id) == 2
        assert f"--id {one.workflow_id}" in said.err
        await servers["node-1"].client.handle(one.workflow_id).send("go", "x")
        assert await waiting == (0, '"x"\n', "")

    body()


def test_journals_are_exported_and_replayed_by_id(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "squares_app.py").write_text(
        "from durable import Context, workflow\n\n\n"
        '@workflow("squares")\nasync def squares(ctx: Context, number: int) -> int:\n    return number * number\n'
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))

    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        await run(servers, capsys, "submit", "squares", "--input", "7", "--id", "order-7", "--wait")
        code, out, _ = await run(servers, capsys, "export", "order-7")
        assert code == 0
        assert json.loads(out.splitlines()[0])["workflow_id"] == "order-7"
        code, out, _ = await run(servers, capsys, "replay", "squares_app:squares", "order-7", "--json")
        assert code == 0
        assert json.loads(out)[0]["result"] == "ok"
        code, out, _ = await run(servers, capsys, "replay", "squares_app:squares", "order-8", "--json")
        assert code == 1
        assert json.loads(out)[0]["result"] == "ERROR"

    body()


def test_the_environment_names_the_cluster_for_every_command_unless_a_store_is_named(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "squares_too_app.py").write_text(
        "from durable import Context, workflow\n\n\n"
        '@workflow("squares")\nasync def squares(ctx: Context, number: int) -> int:\n    return number * number\n'
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))

    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        monkeypatch.setenv("CLUSTER_SEED_NODES", ",".join(str(servers[name].rpc.address) for name in THREE))

        async def told(*arguments: str) -> tuple[int, str]:
            capsys.readouterr()
            code = await asyncio.to_thread(main, list(arguments))
            return code, capsys.readouterr().out

        assert await told("submit", "squares", "--input", "7", "--id", "order-7", "--wait") == (0, "49\n")
        assert '"order-7"' in (await told("list", "--json"))[1]
        for command in ("show", "journal", "export"):
            code, out = await told(command, "order-7", *(["--json"] if command != "export" else []))
            assert code == 0, command
            assert out != "", command
        (tmp_path / "order-7.jsonl").write_text((await told("export", "order-7"))[1])
        code, out = await told("replay", "squares_too_app:squares", "order-7", "order-7.jsonl", "--json")
        assert code == 0
        assert [one["result"] for one in json.loads(out)] == ["ok", "ok"]
        assert await told("forget", "order-7") == (0, "")
        code, out = await told("list", "--store", str(tmp_path / "nothing"))
        assert code == 1, "the store that is named is looked for, and not the cluster"
        assert out == "", "the store that is named is looked for, and not the cluster"

    body()


@pytest.mark.parametrize("command", [["list"], ["show", "x"], ["journal", "x"], ["export", "x"], ["submit", "x"], ["cancel", "x"]])
def test_invalid_seed_variable_exits_2_and_is_named(
    command: list[str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CLUSTER_SEED_NODES", "nowhere")
    assert main(command) == 2
    assert "CLUSTER_SEED_NODES" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code", "why"),
    [
        (["submit", "squares"], 1, f"nobody runs the workflows of {Path.cwd() / 'durable-data'}"),
        (["cancel", "order-7"], 1, f"nobody runs the workflows of {Path.cwd() / 'durable-data'}"),
        (["submit", "squares", "--seeds", refusing_address()], 1, "none of 127.0.0.1:"),
        (["list", "--seeds", refusing_address()], 1, "none of 127.0.0.1:"),
        (["node", "--id", "a", "--app", "json"], 2, "with --data"),
        (["node", "--id", "a", "--witness"], 2, "with --data"),
        (["node", "--id", "a", "--app", "no_such_module", "--data", "x"], 2, "cannot be imported"),
    ],
)
def test_failing_command_exits_with_its_code_and_the_reason(
    arguments: list[str], code: int, why: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in [name for name in os.environ if name.startswith("CLUSTER_")]:
        monkeypatch.delenv(name)
    assert main(arguments) == code
    assert why in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (["submit", "squares", "--input", "{", "--seeds", "a:1"], "is not JSON"),
        (["list", "--seeds", "nowhere"], "write it as host:port"),
    ],
)
def test_malformed_argument_exits_2_with_the_reason(arguments: list[str], why: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        main(arguments)
    assert caught.value.code == 2
    assert why in capsys.readouterr().err


def test_the_environment_may_name_the_cluster(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    @in_socket_cluster(*THREE)
    async def body(servers: SocketCluster) -> None:
        monkeypatch.setenv("CLUSTER_SEED_NODES", str(servers["node-2"].rpc.address))
        assert await asyncio.to_thread(main, ["submit", "squares", "--input", "3", "--wait"]) == 0
        assert capsys.readouterr().out == "9\n"

    body()
