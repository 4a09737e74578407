"""The demos tell the truth to a reader who takes a break between two cells.

Each notebook runs in its own kernel, and pauses after every cell that leaves something running. The notebooks pause side by side,
but only one kernel starts or executes a cell at a time: on a busy machine, a cluster would suspect its healthy nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from typing import Any

import pytest
from promises import blocks, check_promises
from test_notebooks import RUN_S_MAX, each_notebook, kernel_in

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]  # the first test waits for all the notebooks

nbclient = pytest.importorskip("nbclient", reason="the extra `book` is not installed")
nbformat = pytest.importorskip("nbformat", reason="the extra `book` is not installed")
pytest.importorskip("ipykernel", reason="the extra `book` is not installed")

PAUSE_S = 60
KILLED = "│ (killed: "
"""A worker prints this when it is killed. No process is left then, but a timer on its disk keeps running."""
LOOK_AROUND = """
def _is_anything_running():
    import gc, psutil
    from durable import NodeRuntime

    runtimes = [each for each in gc.get_objects() if type(each) is NodeRuntime]
    return bool(psutil.Process().children()) or any("closed" not in repr(runtime) for runtime in runtimes)
"""
"""Code for the kernel. It finds a child process or an open runtime, whether or not a variable names it."""


async def leaves_something_running(client: Any, cell: Any) -> bool:
    if KILLED in "".join(blocks([cell])):
        return True
    # A silent request is not a cell: it has no number, and does not trigger the library's notices.
    question = {"answer": "_is_anything_running()"}
    reply = await client.kc.execute(LOOK_AROUND, silent=True, user_expressions=question, reply=True, timeout=RUN_S_MAX)
    answer = reply["content"]["user_expressions"]["answer"]
    assert answer["status"] == "ok", answer
    return bool(answer["data"]["text/plain"] == "True")


async def read_slowly(notebook: Any, folder: Path, turn: asyncio.Lock) -> list[int]:
    """Execute a notebook in place, and return the indexes of the cells after which it paused."""
    client = nbclient.NotebookClient(notebook, **kernel_in(folder))
    environment = {**os.environ, "TMPDIR": str(folder), "IPYTHONDIR": str(folder / "ipython"), "PYTHONPATH": ""}
    code_cells = {index: cell for index, cell in enumerate(notebook.cells) if cell.cell_type == "code"}
    paused_after = []
    async with contextlib.AsyncExitStack() as stack:
        async with turn:
            client.reset_execution_trackers()
            await stack.enter_async_context(client.async_setup_kernel(env=environment))
        for index, cell in code_cells.items():
            async with turn:
                await client.async_execute_cell(cell, index)
                needs_pause = index != max(code_cells) and await leaves_something_running(client, cell)
            if needs_pause:
                paused_after.append(index)
                await asyncio.sleep(PAUSE_S)
    return paused_after


@pytest.fixture(scope="module")
def outcomes(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[Path, Any]:
    """For each demo whose test is selected, the executed notebook, or the error that stopped it."""
    tests = [test for test in request.session.items if test.path == request.path and "outcomes" in test.fixturenames]
    paths = [test.callspec.params["path"] for test in tests]

    async def read(path: Path, turn: asyncio.Lock) -> Any:
        notebook = nbformat.read(path, as_version=4)
        await read_slowly(notebook, tmp_path_factory.mktemp(path.stem), turn)
        return notebook

    async def read_all() -> list[Any]:
        turn = asyncio.Lock()
        return await asyncio.gather(*(read(path, turn) for path in paths), return_exceptions=True)

    return dict(zip(paths, asyncio.run(read_all()), strict=True))


@each_notebook
def test_notebook_keeps_its_promises_with_a_minute_between_cells(path: Path, outcomes: dict[Path, Any]) -> None:
    outcome = outcomes[path]
    if isinstance(outcome, BaseException):
        raise outcome
    check_promises(path.stem, outcome.cells)


def test_reader_pauses_only_after_cells_that_leave_something_running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(globals(), "PAUSE_S", 0)
    sources = [
        "import durable; from durable.notebook import start_worker, temporary_folder",
        "runtime = await durable.open('memory:')",
        "await runtime.close()",
        "worker = await start_worker(temporary_folder())",
        "await worker.kill()",
        "6 * 7",
        "runtime = await durable.open('memory:')  # no cell follows",
    ]
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(source) for source in sources])
    assert asyncio.run(read_slowly(notebook, tmp_path, asyncio.Lock())) == [1, 3, 4]
