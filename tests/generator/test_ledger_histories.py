"""After any edits, moves and tries in Jupyter, each page is that of a fresh checkout, and the author has her files.

Each notebook runs in a plain Python with the tracer, which starts twenty times as fast as a kernel.
"""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

import nbformat
import pytest
from bookmaker import code
from bookstitch.caching import store
from bookstitch.execution import reasons, runner
from bookstitch.writes import history
from lessons import Lessons

pytestmark = pytest.mark.slow

HER_FILES = ("notes.txt", "prices.txt")
CONNECT = "import sqlite3\ndb = sqlite3.connect('shop.db', isolation_level=None)\ndb.execute('create table if not exists t (w)')\n"
STEPS = [
    "with open('shop.log', 'a') as log: print('WORD', file=log)\nprint(open('shop.log').read().split())",
    "with open('shop.log', 'a') as log: print('WORD', file=log)",
    CONNECT + "db.execute('insert into t values (?)', ['WORD'])\nprint(db.execute('select * from t').fetchall())\ndb.close()",
    CONNECT + "print(db.execute('select * from t').fetchall())\ndb.close()",
    "print(open('FILE').read())",
    "with open('FILE', 'w') as file: file.write('WORD')",
    "with open('FILE', 'a') as file: file.write(' WORD')",
    "text = open('FILE').read()\nwith open('FILE', 'w') as file: file.write(f'WORD({text})')",
    "with open('scratch.txt', 'w') as file: file.write('WORD')\nprint(open('scratch.txt').read())",
    "print('WORD')",
]
AS_KERNEL = "import sys\nsys.modules['IPython.core.interactiveshell'] = sys\nexec(compile(sys.argv[1], 'cell', 'exec'))"


def run_python(folder: Path, source: str, variables: dict[str, str]) -> str:
    command = [sys.executable, "-c", AS_KERNEL, source]
    return subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=True).stdout


def run_cells(settings: Any, result: Any, notebook: Any, _work_folder: Path, watch: Any) -> list[str]:
    [cell] = notebook.cells
    text = run_python(settings.root, cell.source, store.tracing_variables(watch.trace.log, []) | watch.variables)
    cell.outputs = [nbformat.v4.new_output("stream", text=text)]
    return []


class Author:
    def __init__(self, course: Lessons, seed: int) -> None:
        self.course = course
        self.random = random.Random(seed)
        self.sources: dict[str, str] = {}

    def word(self) -> str:
        return "".join(self.random.choices("abcdefgh", k=6))

    def write_chapter(self, name: str, source: str = "") -> None:
        steps = self.random.choices(STEPS, k=2)
        new_source = "\n".join(step.replace("WORD", self.word()).replace("FILE", self.random.choice(HER_FILES)) for step in steps)
        self.sources[name] = source or f"{new_source}\n# {self.word()}"
        self.course.chapter(name, code(self.sources[name]))

    def remove_chapter(self, name: str) -> str:
        (self.course.root / f"{name}.ipynb").unlink()
        return self.sources.pop(name)

    def act(self) -> None:
        name = self.random.choice(sorted(self.sources))
        histories = history.load(self.course.settings)
        action = self.random.choice(["edit", "rewrite", "add", "move", "remove", "try", "try", "data", "clean"])
        print(action, name)  # pytest shows it for a failure
        if action == "edit":
            self.write_chapter(name, self.sources[name] + "\npass")
        elif action == "rewrite":
            self.write_chapter(name)
        elif action == "add":
            self.write_chapter(self.word())
        elif action == "move":
            self.write_chapter(self.word(), self.remove_chapter(name))
        elif action == "remove" and len(self.sources) > 1 and all(entry.maker != f"{name}.ipynb" for entry in histories.values()):
            self.remove_chapter(name)  # the files of a maker would become hers
        elif action == "try":
            run_python(self.course.root, self.sources[name], {})
        elif action == "data":
            self.course.write(self.random.choice(HER_FILES), self.word())
        elif action == "clean":
            shutil.rmtree(self.course.root / "_build")

    def fresh_pages(self, checkout: Path) -> dict[str, str]:
        checkout.mkdir()
        for name in HER_FILES:
            shutil.copy(self.course.root / name, checkout)
        return {name: run_python(checkout, self.sources[name], {}).strip() for name in sorted(self.sources)}


@pytest.mark.parametrize("seed", range(6))
def test_pages_equal_those_of_a_fresh_checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(runner, "run_cells", run_cells)
    course = Lessons(tmp_path / "course")
    author = Author(course, seed)
    for name in HER_FILES:
        course.write(name, name)
    course.commit(*HER_FILES)
    for _ in range(4):
        author.write_chapter(author.word())
    for number in range(8):
        her_texts = list(map(course.read, HER_FILES))
        expected_pages = author.fresh_pages(tmp_path / f"checkout-{number}")
        started_keys: list[object] = []
        course.execute(on_start=lambda result, keys=started_keys: keys.append(result.demo.key))
        assert {name: course.printed(name) for name in author.sources} == expected_pages, author.sources
        assert list(map(course.read, HER_FILES)) == her_texts
        assert max(Counter(started_keys).values(), default=1) == 1
        assert {reasons.why_due(course.settings, result) for result in course.results().values()} == {""}
        author.act()
