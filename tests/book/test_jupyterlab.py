"""A student in JupyterLab, in a real browser: she breaks demo 13's living cluster, and sees her parcel move."""

from __future__ import annotations

import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

pytest.importorskip("jupyterlab", reason="the package jupyterlab is not installed")
psutil = pytest.importorskip("psutil", reason="the package psutil is not installed")
expect = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed").expect
pytestmark = pytest.mark.slow

DEMO = Path(__file__).resolve().parents[2] / "demos" / "13-node-failure.ipynb"
LAPTOP = {"width": 1366, "height": 768}
PATIENCE_MS = 180_000
SETTINGS = {
    "notebook-extension/tracker": {"windowingMode": "none"},  # so that every cell is in the page
    "apputils-extension/notification": {"fetchNews": "false"},
}


@contextmanager
def serving(folder):
    """Run JupyterLab on a free loopback port, with all its files in the folder. Yield its process, its address and its token."""
    for name, values in SETTINGS.items():
        path = folder / "settings" / "@jupyterlab" / f"{name}.jupyterlab-settings"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(values))
    token = secrets.token_hex()
    variables = {name: str(folder / name) for name in ("JUPYTER_RUNTIME_DIR", "JUPYTER_CONFIG_DIR", "IPYTHONDIR")}
    variables |= {"JUPYTERLAB_SETTINGS_DIR": str(folder / "settings"), "JUPYTERLAB_WORKSPACES_DIR": str(folder / "workspaces")}
    options = ["--no-browser", "--allow-root", "--ip=127.0.0.1", "--port=0", "--LabApp.extension_manager=readonly"]
    command = [sys.executable, "-m", "jupyterlab", *options, "--expose-app-in-browser"]
    with subprocess.Popen(command, cwd=folder, env={**os.environ, **variables, "JUPYTER_TOKEN": token}) as server:
        try:
            notice = folder / "JUPYTER_RUNTIME_DIR" / f"jpserver-{server.pid}.json"
            while not (notice.exists() and notice.read_text().endswith("}")):
                assert server.poll() is None, "JupyterLab did not start"
                time.sleep(0.1)
            yield psutil.Process(server.pid), json.loads(notice.read_text())["url"], token
        finally:
            server.terminate()


class Notebook:
    """An open notebook, whose cells are known by their ids."""

    def __init__(self, page, address, token, path):
        self.page = page
        self.ids = [cell["id"] for cell in json.loads(path.read_text("utf8"))["cells"]]
        page.set_default_timeout(PATIENCE_MS)
        page.goto(f"{address}lab/tree/{path.name}?token={token}")
        page.wait_for_function("window.jupyterapp?.shell.currentWidget?.sessionContext?.session?.kernel?.status === 'idle'")

    def cell(self, cell_id):
        return self.page.locator(".jp-Notebook .jp-Cell").nth(self.ids.index(cell_id))

    def run(self, *cell_ids):
        """Run these cells, and return the outputs of the last one."""
        for cell_id in cell_ids:
            self.page.evaluate(
                """async index => {
                    jupyterapp.shell.currentWidget.content.activeCellIndex = index;
                    await jupyterapp.commands.execute("notebook:run-cell");
                }""",
                self.ids.index(cell_id),
            )
            assert self.cell(cell_id).locator("[data-mime-type$='stderr']").all_inner_texts() == []
        return self.cell(cell_ids[-1]).locator(".jp-OutputArea").first


def node_processes(server):
    return {process for process in server.children(recursive=True) if "durable.cluster.local.child" in " ".join(process.cmdline())}


def test_a_student_freezes_the_owner_sees_the_parcel_move_and_starts_again(browser, tmp_path):
    path = Path(shutil.copy(DEMO, tmp_path))
    with serving(tmp_path) as (server, address, token), browser.new_context(viewport=LAPTOP) as context:
        notebook = Notebook(context.new_page(), address, token, path)
        output = notebook.run("imports", "parameters", "code", "start", "catch", "submit")
        parcel = output.locator("tr", has_text="parcel-20")
        expect(parcel).to_contain_text("on node-4", timeout=PATIENCE_MS)
        epoch = parcel.locator("td").nth(2)
        first_epoch = int(epoch.inner_text())

        output.get_by_role("combobox").select_option("node-4")
        output.get_by_role("button", name="pause").click()

        expect(parcel).to_contain_text(re.compile("on node-[51]"), timeout=PATIENCE_MS)
        expect(parcel.locator(".film-running")).to_have_count(2, timeout=PATIENCE_MS)  # the zombie, and the new owner
        assert int(epoch.inner_text()) > first_epoch
        room = notebook.page.locator(".jp-NotebookPanel-notebook").bounding_box()
        assert output.locator(".widget-vbox").bounding_box()["height"] < room["height"]
        old_nodes = node_processes(server)
        assert len(old_nodes) == 5

        notebook.run("start")

        new_nodes = node_processes(server)
        assert len(new_nodes) == 5
        assert not any(process.is_running() for process in old_nodes)
