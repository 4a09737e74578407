"""Mistakes in a real Jupyter kernel: each is shown once, with the reader's own lines and a hint."""

from __future__ import annotations

import re

import pytest

pytestmark = pytest.mark.slow

APPROVE = "@durable.workflow\nasync def approve(ctx):\n    ctx.state[{!r}] = 1\n    await ctx.receive('go')"
CELLS = {
    "define": """import durable
from durable.notebook import start_worker, temporary_folder

@durable.function
def divide(n: int) -> float:
    return n / 0

@durable.workflow
async def share(ctx, n: int) -> float:
    return await ctx.call(divide, n)

@durable.workflow
async def parent(ctx) -> float:
    return await ctx.start(share, 1)

orders = durable.open("memory:", durable.NodeConfig(park_after=0.0))
runtime = await durable.open("memory:")""",
    "blocking": "orders.submit(share, 1).result()",
    "async": "await (await runtime.submit(share, 1))",
    "worker": "w = await start_worker(temporary_folder(), share)\nawait w.submit(share, 1, workflow_id='w')\nawait w.result('w')",
    "child": "orders.submit(parent).result()",
    "unheard": "list(orders.submit(share, 1, 'unheard').follow()); orders.totals();",
    "waits": APPROVE.format("before")
    + "\nhandle = orders.submit(approve)\nseen = handle.rows_after()"
    + "\nwhile seen.status.value != 'WAITING': seen = handle.rows_after(seen.position)",
    "timeout": "handle.result(timeout=0.01)",
    "interrupt": "import os, threading\nthreading.Timer(0.2, os.kill, (os.getpid(), 2)).start()\nhandle.result()",
    "edited": APPROVE.format("after") + "\nhandle.send('go')\nhandle.result()",
    "await a handle": "await orders.submit(approve)",
    "await a list": "await orders.list()",
    "await nothing": "await handle.cancel()",
    "forget await": "runtime.list()",
    "use a coroutine": "runtime.submit(share, 1).result()",
    "certain mistake": "@durable.workflow\nasync def ship(c):\n    if c.receive('approval'): pass",
    "own error": "import json\njson.loads('{')",
    "configured": "import logging\nlogging.basicConfig()\nlist(orders.submit(share, 1, 'logged').follow()); orders.totals();",
}


@pytest.fixture(scope="module")
def shown(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The errors and the standard streams of each cell, without colours."""
    nbformat = pytest.importorskip("nbformat", reason="the extra `book` is not installed")
    nbclient = pytest.importorskip("nbclient", reason="the extra `book` is not installed")
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(code) for code in CELLS.values()])
    folder = {"metadata": {"path": str(tmp_path_factory.mktemp("notebook"))}}
    nbclient.NotebookClient(notebook, timeout=60, kernel_name="python3", allow_errors=True, resources=folder).execute()
    texts = (
        "\n".join(part for each in cell.outputs for part in each.get("traceback", [each.get("text", "")]))
        for cell in notebook.cells
    )
    return {name: re.sub(r"\x1b\[[\d;]*m", "", text) for name, text in zip(CELLS, texts, strict=True)}


@pytest.mark.parametrize("cell", ["blocking", "async", "worker", "child"])
def test_a_failure_shows_the_readers_lines_once_and_none_of_the_librarys(shown: dict[str, str], cell: str) -> None:
    text = shown[cell]
    assert text.count("return n / 0") == text.count("return await ctx.call(divide, n)") == 1, text
    assert text.index("ctx.call(divide, n)") < text.index("Cell In[1], line 6, in divide") < text.index("WorkflowFailed: '")
    assert text.count("division by zero") == 1, text
    assert ".py" not in text, text


def test_a_failure_that_no_cell_raises_takes_one_line(shown: dict[str, str]) -> None:
    [line] = shown["unheard"].strip().splitlines()
    assert "'unheard'" in line
    assert "ZeroDivisionError" in line


def test_an_edited_workflow_gets_the_hint_for_notebooks(shown: dict[str, str]) -> None:
    assert shown["edited"].count('under another id, or start afresh with durable.open("memory:")') == 1, shown["edited"]
    assert shown["edited"].count("attempted:") == 1


def test_other_errors_of_the_library_lose_its_frames_too(shown: dict[str, str]) -> None:
    assert "TimeoutError" in shown["timeout"]
    assert ".py" not in shown["timeout"]
    assert "KeyboardInterrupt" in shown["interrupt"]
    assert "blocking.py" not in shown["interrupt"]


def test_mixing_blocking_calls_and_await_is_explained(shown: dict[str, str]) -> None:
    for cell in ("await a handle", "await a list", "await nothing"):
        assert shown[cell].lower().count("leave out the `await`") == 1, shown[cell]
    assert "list(...) is async" in shown["forget await"]
    assert "submit(...) is async" in shown["use a coroutine"]


def test_the_readers_own_errors_and_logging_are_left_alone(shown: dict[str, str]) -> None:
    assert "json/decoder.py" in shown["own error"]
    assert shown["configured"].count("execution 'logged'") == 1
    assert "Traceback" in shown["configured"]


def test_a_certain_mistake_in_a_cell_is_refused_with_its_line_and_its_edit(shown: dict[str, str]) -> None:
    assert re.search(r"workflow 'ship', line 3: .* Write `await c.receive\('approval'\)`", shown["certain mistake"])
