"""The task at the end of each demo, and the demo's story on a machine that starts processes slowly.

A task is four cells: its text, a starter, a folded check that the book's build skips, and a folded solution. One run of a notebook
serves both slow questions: the lesson runs with slow starts and must keep its `promises`, and then the check judges three answers.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any

import pytest
from promises import check_promises
from test_notebooks import COLUMNS_MAX, DEMOS, NOTEBOOKS, each_notebook, kernel_in, load, processes_that_know

CHAPTERS = DEMOS.parent / "book/chapters"
TASK_CELLS = {"task-text": "markdown", "task": "code", "task-check": "code", "task-solution": "markdown"}
SOLUTION = re.compile(r"<details><summary>Solution</summary>\n\n```python\n(.*?)\n```\n\n(?:(?!```).)+\n\n</details>", re.DOTALL)
SLOW_START = 'import os, time\ntime.sleep(float(os.environ.get("SLOW_START_S", 0)))\n'
"""A `sitecustomize`, which every Python process imports as it starts."""
SLOW_START_S = 3
CELL_S_MAX = 900
"""One cell of the saga starts more than thirty processes."""
WRONG_ANSWERS = {
    1: ({'    await ctx.send("cem", "ball", "enough")\n': ""}, "'cem' waits for a message"),
    2: ({"history[seen.get(guest, 0):]": "history[-1:]"}, "Ada's screen"),
    3: ({"return receipts[key]": 'return f"receipt {len(charges)}"'}, "the same receipt"),
    4: ({"@durable.function": "@durable.function(once=True)"}, "OutcomeUnknown"),
    5: ({"add_miles(trip_id, -balance)": "add_miles(trip_id, 500)", "if balance < 0": "if statement(trip_id)"}, "inside `refund`"),
    6: ({"start + timedelta(seconds=number * gap_s)": "ctx.now() + timedelta(seconds=gap_s)"}, "the outage has pushed it back"),
    7: ({'("packed, held", "release"): "packed"': '("packed, held", "release"): "paid"'}, "pay pack hold release"),
    8: ({"await asyncio.gather(*jobs)": "[await job for job in jobs]"}, "one after the other"),
    9: ({"    deadline=30 * 60,\n": ""}, "still trying"),
    10: ({"        call.heartbeat([page, total])\n": ""}, "no heartbeat"),
    11: ({"    await cluster.wait_until(is_suspected)\n": ""}, "nobody suspected"),
    12: ({"min(ahead or node_at)": "min(ahead)"}, "goes on at 0°"),
    13: ({"not in (neighbour, third)": "!= third"}, "must wait"),
    14: ({'f"{key}/rent"': "key", 'f"{key}/heating"': "key"}, "2 payments"),
    15: ({'f"station-{n}": n for n in stations': 'f"{len(stations)}-{n}": n for n in stations'}, "loaded [1, 2, 3, 4]"),
}
"""By the demo's number: the edits that turn its solution into a plausible wrong answer, and words that the check must then say."""


def sources_of(path: Path) -> dict[str, str]:
    return {cell["id"]: "".join(cell["source"]) for cell in load(path)["cells"]}


def solution_of(path: Path) -> str:
    solution = SOLUTION.fullmatch(sources_of(path)["task-solution"].strip())
    assert solution, "fold one block of Python and its explanation into <details>, as in 04-durable-counter.ipynb"
    return solution[1]


def answers_to(path: Path) -> list[tuple[str, str, str]]:
    """Return the code of each answer, how the check's verdict on it begins, and words that the verdict holds."""
    answers = [(sources_of(path)["task"], "Not yet: ", "")]
    if row := WRONG_ANSWERS.get(int(path.name[:2])):
        edits, words = row
        wrong_answer = solution_of(path)
        for old, new in edits.items():
            assert old in wrong_answer, "make this demo's row of WRONG_ANSWERS fit its solution"
            wrong_answer = wrong_answer.replace(old, new)
        answers.append((wrong_answer, "Not yet: ", words))
    return [*answers, (solution_of(path), "Solved: ", "")]


def test_every_wrong_answer_has_its_notebook() -> None:
    assert WRONG_ANSWERS.keys() <= {int(path.name[:2]) for path in NOTEBOOKS}


@each_notebook
def test_notebook_ends_with_a_task(path: Path) -> None:
    cells = load(path)["cells"]
    ending = [(cell["id"], cell["cell_type"]) for cell in cells[-len(TASK_CELLS) :]]
    assert ending == list(TASK_CELLS.items()), "end with these four cells, as 04-durable-counter.ipynb does"
    assert sources_of(path)["task-text"].startswith("## Your task\n")
    assert [line for line in solution_of(path).splitlines() if len(line) > COLUMNS_MAX] == []


@each_notebook
def test_the_check_is_folded_and_the_build_skips_it(path: Path) -> None:
    [check] = [cell for cell in load(path)["cells"] if cell["id"] == "task-check"]
    assert {"hide-input", "skip-execution"} <= set(check["metadata"]["tags"])
    assert check["metadata"]["jupyter"]["source_hidden"]
    assert "".join(check["source"]).startswith("# "), "begin with a comment: JupyterLab shows a folded cell's first line"


@each_notebook
def test_the_page_links_to_a_stage_of_build_your_own(path: Path) -> None:
    page = (CHAPTERS / "demonstrations" / f"{path.stem}.md").read_text("utf8")
    stages = re.findall(r"\]\(\.\./(build-your-own/\d\d-[\w-]+\.md)", page)
    assert stages, "link to the matching stage in ../build-your-own/"
    assert [stage for stage in stages if not (CHAPTERS / stage).exists()] == []


@each_notebook
@pytest.mark.slow
@pytest.mark.timeout(2 * CELL_S_MAX)
def test_demo_keeps_its_promises_with_slow_starts_and_its_check_judges_answers(
    path: Path, tmp_path: Path, monkeypatch: Any
) -> None:
    nbformat = pytest.importorskip("nbformat", reason="the extra `book` is not installed")
    nbclient = pytest.importorskip("nbclient", reason="the extra `book` is not installed")
    (tmp_path / "sitecustomize.py").write_text(SLOW_START, "utf8")
    home = tmp_path / "work"
    home.mkdir()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("SLOW_START_S", str(SLOW_START_S))
    monkeypatch.setenv("TMPDIR", str(home))
    notebook = nbformat.read(path, as_version=4)
    lesson = notebook.cells
    code_cell = nbformat.v4.new_code_cell
    answers = answers_to(path)
    checks = [code_cell(sources_of(path)["task-check"]) for _ in answers]
    attempts = [cell for (code, _, _), check in zip(answers, checks, strict=True) for cell in (code_cell(code), check)]
    notebook.cells = [*lesson, code_cell('import os; del os.environ["SLOW_START_S"]'), *attempts]

    nbclient.NotebookClient(notebook, **kernel_in(home) | {"timeout": CELL_S_MAX}).execute()

    check_promises(path.stem, lesson)
    for (_, beginning, words), check in zip(answers, checks, strict=True):
        printed = "".join(output.text for output in check.outputs if output.get("name") == "stdout")
        verdict = printed.splitlines()[-1]
        assert verdict.startswith(beginning), printed
        assert words in verdict
    assert list(home.iterdir()) == [], "keep files in a `durable.notebook.temporary_folder`"
    assert processes_that_know(home) == [], "stop each process that the check starts"
