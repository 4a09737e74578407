"""A `LocalCluster` in a real kernel, whose cells run again and whose code changes."""

import asyncio

import pytest

from durable import ClusterError
from durable.cluster import LocalCluster

pytestmark = pytest.mark.slow

START = "cluster = LocalCluster(1, app=[ship])\nawait cluster.start()\nclusters.append(cluster)"
SHOW_OPEN = "print([not each.closed for each in clusters], [bool(each.running) for each in clusters])"
SUBMIT = "print(await (await cluster.submit('ship')).result())"
LABEL = "@durable.function\ndef label() -> str:\n    return {!r}"
SHIP = "@durable.workflow\nasync def ship(ctx: durable.Context) -> str:\n    return await ctx.call(label) + {!r}"


@pytest.fixture
def run(tmp_path, monkeypatch):
    """A function that runs a cell as JupyterLab does, with its id, and returns what the cell has printed."""
    jupyter_client = pytest.importorskip("jupyter_client", reason="the extra `book` is not installed")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    kernel, client = jupyter_client.manager.start_new_kernel(startup_timeout=180, cwd=str(tmp_path))

    def run_cell(code, cell_id=None):
        request = client.session.msg("execute_request", {"code": code, "silent": False}, metadata={"cellId": cell_id})
        client.shell_channel.send(request)
        printed = ""
        while True:
            message = client.get_iopub_msg(timeout=180)
            if message["parent_header"].get("msg_id") == request["header"]["msg_id"]:
                assert message["msg_type"] != "error", message["content"]
                printed += message["content"].get("text", "")
                if message["content"].get("execution_state") == "idle":
                    return printed

    try:
        run_cell("import asyncio, durable\nfrom durable.cluster import LocalCluster\nclusters = []")
        run_cell(LABEL.format("old"))
        run_cell(SHIP.format(""))
        yield run_cell
    finally:
        client.stop_channels()
        kernel.shutdown_kernel()


def open_ones(*flags):
    return f"{list(flags)} {list(flags)}\n"


def test_a_cell_that_starts_a_cluster_again_closes_only_those_of_its_earlier_runs(run):
    run(START, "other")
    run(f"{START}\n{START}", "start")
    run("print('the cell now does something else')", "start")
    assert run(SHOW_OPEN) == open_ones(True, True, True)
    run(START, "start")
    assert run(SHOW_OPEN) == open_ones(True, False, False, True)


def test_a_cluster_that_a_panel_has_started_ends_with_the_first_ones_cell(run):
    run(f"{START}\npanel = durable.notebook.cluster_panel(cluster)", "start")
    run("await panel.press('stop all')\nawait panel.press('start again')\nclusters.append(panel.cluster)")  # as a click: no id
    assert run(SHOW_OPEN) == open_ones(False, True)
    run(START, "start")
    assert run(SHOW_OPEN) == open_ones(False, False, True)


def test_a_submit_tells_of_older_code_until_the_nodes_have_started_again(run):
    run(START, "start")
    run(LABEL.format("old") + "  # only a comment")
    assert run(SUBMIT) == "old\n"
    run(LABEL.format("new"))
    run(SHIP.format("!"))
    notice, *results = run(f"{SUBMIT}\n{SUBMIT}").splitlines()
    assert notice.startswith("durable: Older code still runs on node-1 (changed since: label, ship).")
    assert results == ["old", "old"]
    run("await cluster.restart('node-1')")
    assert run(SUBMIT) == "new!\n"


def test_a_new_version_counts_as_an_edit(run):
    run(START, "start")
    run(SHIP.format("2").replace("workflow", "workflow(version=2)"))
    run("await cluster.restart('node-1')")
    assert run(SUBMIT) == "old2\n"


def test_a_restart_needs_no_new_copy_of_unedited_code(run):
    run("lock = None\n@durable.function\ndef label() -> str:\n    return str(lock)")
    run(START, "start")
    run("import threading\nlock = threading.Lock()  # it cannot be pickled")
    run("await cluster.restart('node-1')")
    assert run(SUBMIT) == "None\n"


def test_a_cell_that_runs_again_gets_its_panels_back(run):
    run(START, "start")
    for _ in range(3):
        run("panels = [durable.notebook.cluster_panel(cluster) for _ in range(2)]", "panels")
    assert run("print(len(set(panels)), len(cluster._watchers))") == "2 2\n"


def test_a_cluster_without_an_app_refuses_a_submit():
    with pytest.raises(ClusterError, match=r"app=\["):
        asyncio.run(LocalCluster(1).submit("ship"))


def test_a_second_start_is_refused_and_the_nodes_go_on():
    async def main():
        async with LocalCluster(1) as cluster:
            with pytest.raises(ClusterError, match="running already"):
                await cluster.start()
            assert cluster.running == ("node-1",)

    asyncio.run(main())
