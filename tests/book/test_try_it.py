"""The exercises under "Try it", carried out as they are written. Each edits a notebook, which then runs from top to bottom."""

import pytest
from promises import blocks
from test_notebooks import DEMOS, kernel_in

pytestmark = pytest.mark.slow

EXERCISES = {
    "1 kill at an arrival": (
        {'started="send", times=ball': 'finished="receive", times=ball'},
        "1. Killed with `pong 1` in the air. Of 7 balls, 0 were lost",
    ),
    "1 no Bob": ({'    bob = await quiet.submit(pong, workflow_id="bob")\n': ""}, "MailRefused"),
    "2 a bad memory": ({"old_line in history:": "old_line in history[-3:]:"}, "ben has 8 lines, cem has 6 lines"),
    "2 appended too early": (
        {"        history.append(line)\n": "", '"line", Line)\n': '"line", Line)\n        history.append(line)\n'},
        "ada has 9 lines, ben has 9 lines, cem has 9 lines",
    ),
    "3 a key for each attempt": (
        {"key = current_call().idempotency_key": "key = str(current_call().attempt)"},
        "This bank checks the keys. Requests: 2. Charges: 2.",
    ),
    "3 busy for longer": ({"busy_answers = 2": "busy_answers = 50"}, "HTTP Error 503"),
    "4 once": (
        {"@durable.function": "@durable.function(once=True)"},
        "Killed before `add_one(2)`. Ran twice: nothing. Failed with `OutcomeUnknown",
    ),
    "5 the hotel cannot cancel": (
        {"part: str) -> None:\n": 'part: str) -> None:\n    assert part != "hotel"\n'},
        "Still booked: hotel.",
    ),
    "5 a forgetful hotel": ({"cancellations.add(guest)": ""}, "rooms booked: 1"),
    "6 the sleep of asyncio": ({"ctx.sleep(": "asyncio.sleep("}, "late. `later` rang"),
    "6 two sleeps": (
        {"await ctx.sleep(delay_s)": "await ctx.sleep(delay_s / 2); " * 2, "break_s = 1.0": "break_s = 2"},
        "later: asked for 3 s, late",
    ),
    "7 unpaid orders ship": (
        {"TABLE = {": 'TABLE = {("placed", "ship"): "shipped",'},
        "`pay` is refused, and the state stays `shipped`",
    ),
    "8 always hangs": ({" and current_call().attempt == 1": ""}, "FunctionTimeout"),
    "9 more attempts": ({"max_attempts=6": "max_attempts=12"}, "`jitter=0`, 60 of 60"),
    "9 longer waits": ({"max_delay=0.8": "max_delay=60"}, "attempt 5: waits 3.2 s"),
    "10 a heartbeat for each picture": ({"per_heartbeat = 3": "per_heartbeat = 1"}, "Done twice: 5"),
    "10 never continues as new": ({"per_run = 3": "per_run = 8"}, "answered from the journal: 1 to 7"),
    "11 freeze": ({"cluster.kill": "cluster.pause"}, "in vain for node-1"),
    "12 ask the owner": ({"first_order = 3": "first_order = 1"}, "node-1 owns order-1"),
    "12 many positions": ({"virtual_nodes_per_node=1\n": "virtual_nodes_per_node=150\n"}, "60 of 60"),
    "14 killed in the look-up": (
        {"bank to agent: money taken": "agent: looks up invoice 7"},
        "repeats `agent: looks up invoice 7`.",
    ),
}
"""By the demo's number and a name: each text that is replaced, and what the notebook must then show."""


@pytest.mark.parametrize("name", EXERCISES)
def test_exercise_shows_what_it_asks_about(name, tmp_path):
    nbformat = pytest.importorskip("nbformat", reason="the extra `book` is not installed")
    nbclient = pytest.importorskip("nbclient", reason="the extra `book` is not installed")
    edits, expected = EXERCISES[name]
    [path] = DEMOS.glob(f"{int(name.split()[0]):02}-*.ipynb")
    notebook = nbformat.read(path, as_version=4)
    notebook.cells = [cell for cell in notebook.cells if not cell.id.startswith("task")]
    for old, new in edits.items():
        [cell] = [cell for cell in notebook.cells if cell.cell_type == "code" and old in cell.source]
        cell.source = cell.source.replace(old, new)
    nbclient.NotebookClient(notebook, allow_errors=True, **kernel_in(tmp_path)).execute()
    outputs = [output for cell in notebook.cells for output in cell.get("outputs", ())]
    errors = [output.evalue for output in outputs if output.output_type == "error"]
    pictures = [output.get("data", {}).get("text/html", "") for output in outputs]
    assert any(expected in shown for shown in errors + blocks(notebook.cells) + pictures), errors + blocks(notebook.cells)
