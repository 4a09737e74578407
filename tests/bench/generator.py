"""The book generator beside Jupyter Book 1 and Quarto: `nox -s bench -- generator`.

Each builds the same made-up course three times: cold, unchanged, and after an edit to the code of one notebook. Each has its cache
turned on, and a build counts only if the site shows what every notebook printed. The notebooks are tiny, so the figures are the
generators' own costs. Quarto takes part if it is on the PATH, and only in the small course.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import psutil

NOTEBOOKS_PER_WEEK = 10
QUARTO_NOTEBOOKS_MAX = 20
BUILD_SECONDS_MAX = 3600
SAMPLE_SECONDS = 0.25


class Cost(NamedTuple):
    wall_s: float
    cpu_s: float  # user and system time of the build and its kernels
    memory_mb: float  # the highest sampled sum of their resident sets
    load: float  # the machine's, in the last minute; if others add to it, only `cpu_s` can be compared


def write_notebook(path: Path, number: int) -> None:
    """Write a lesson without outputs. Only running it gives the words `result-NUMBER-end`."""
    cells = []
    for prose, code in [
        (f"# {path.stem}\n\nThe sum of the first $n$ squares grows like $n^3$.", "squares = [n * n for n in range(10)]"),
        ("## The sum\n\n- Add them up.\n- Compare with the *formula*.", "sum(squares)"),
        ("## The result\n\nPrint it.", f"print('result', {number}, 'end', sep='-')"),
    ]:
        cells.append({"cell_type": "markdown", "metadata": {}, "source": [prose]})
        cells.append({"cell_type": "code", "metadata": {}, "source": [code], "outputs": [], "execution_count": None})
    metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({"cells": cells, "metadata": metadata, "nbformat": 4, "nbformat_minor": 4}))


def set_up_bookstitch(root: Path) -> list[str]:
    subprocess.run([sys.executable, "-m", "bookstitch", "new", root], check=True, stdout=subprocess.DEVNULL)
    return [sys.executable, "-m", "bookstitch", "build"]


def set_up_jupyter_book(root: Path) -> list[str]:
    parts = [{"caption": week.name, "chapters": [{"glob": f"{week.name}/*"}]} for week in sorted(root.glob("week*"))]
    (root / "_toc.yml").write_text(json.dumps({"format": "jb-book", "root": "index", "parts": parts}))
    (root / "_config.yml").write_text("execute: {execute_notebooks: cache}\n")
    return [str(Path(sys.executable).with_name("jupyter-book")), "build", "."]


def set_up_quarto(root: Path) -> list[str]:
    (root / "_quarto.yml").write_text(
        "project: {type: website, output-dir: _build/html}\n"
        "website: {sidebar: {contents: auto}}\n"
        "execute: {enabled: true, freeze: auto, daemon: false}\n"  # a daemon's time would not be counted
    )
    return ["quarto", "render"]


GENERATORS: dict[str, Callable[[Path], list[str]]] = {  # each configures a course, and returns the command that builds it
    "bookstitch": set_up_bookstitch,
    "jupyter-book": set_up_jupyter_book,
    "quarto": set_up_quarto,
}


def children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def resident_bytes(pid: int) -> int:
    total = 0
    with suppress(psutil.Error):  # a process may end while it is looked at
        parent = psutil.Process(pid)
        for process in (parent, *parent.children(recursive=True)):
            total += process.memory_info().rss
    return total


def measure(command: list[str], root: Path) -> Cost:
    environment = {**os.environ, "QUARTO_PYTHON": sys.executable}
    start = time.monotonic()
    start_cpu_s = children_cpu_s()
    peak_bytes = 0
    with tempfile.TemporaryFile("w+") as log:
        build = subprocess.Popen(command, cwd=root, env=environment, stdout=log, stderr=log, start_new_session=True)
        try:
            while build.poll() is None and time.monotonic() - start < BUILD_SECONDS_MAX:
                peak_bytes = max(peak_bytes, resident_bytes(build.pid))
                with suppress(subprocess.TimeoutExpired):
                    build.wait(SAMPLE_SECONDS)
        finally:
            if build.poll() is None:
                os.killpg(build.pid, signal.SIGKILL)
        if build.wait():
            log.seek(0)
            raise RuntimeError(f"{' '.join(command)} failed:\n{log.read()[-2000:]}")
    return Cost(time.monotonic() - start, children_cpu_s() - start_cpu_s, peak_bytes / 1e6, os.getloadavg()[0])


def builds(generator: str, size: int) -> Iterator[tuple[str, Cost]]:
    """Yield the name and the cost of each of the three builds."""
    numbers = {Path(f"week{number // NOTEBOOKS_PER_WEEK:02}/lesson{number:03}.ipynb"): number for number in range(size)}
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        (root / "index.md").write_text("# A course\n\nIt is made up.\n")
        for path, number in numbers.items():
            write_notebook(root / path, number)
        command = GENERATORS[generator](root)
        for name in ("cold", "unchanged", "one edit"):
            if name == "one edit":
                edited_path = min(numbers)
                numbers[edited_path] = size
                write_notebook(root / edited_path, size)
            cost = measure(command, root)
            for path, number in numbers.items():
                if f"result-{number}-end" not in (root / "_build/html" / path.with_suffix(".html")).read_text("utf8"):
                    raise RuntimeError(f"{generator}, {name}: the site lacks the output of {path}")
            yield name, cost


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench generator", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="+", default=[20, 200], help="the numbers of notebooks")
    parser.add_argument("--peers", nargs="+", choices=GENERATORS, default=list(GENERATORS))
    parser.add_argument("--out", type=Path, default=Path(".bench/generator.json"))
    options = parser.parse_args(arguments)
    if min(options.sizes) < 1:
        parser.error("--sizes: a course needs at least one notebook")
    if "quarto" in options.peers and not shutil.which("quarto"):
        print("quarto is left out: it is not on the PATH (conda-forge has it)")
        options.peers.remove("quarto")
    options.out.parent.mkdir(parents=True, exist_ok=True)
    machine = {"python": platform.python_version(), "system": platform.system(), "processors": os.cpu_count()}
    for generator in options.peers:
        next(builds(generator, 1))  # not counted: a fresh installation compiles its modules first
    runs = []
    print(f"{'notebooks':10}{'generator':14}{'build':10}", *(f"{field:>10}" for field in Cost._fields))
    for size in options.sizes:
        for generator in options.peers:
            if generator == "quarto" and size > QUARTO_NOTEBOOKS_MAX:
                continue
            for name, cost in builds(generator, size):
                print(f"{size:<10}{generator:14}{name:10}", *(f"{value:10.1f}" for value in cost), flush=True)
                runs.append({"notebooks": size, "generator": generator, "build": name, **cost._asdict()})
                options.out.write_text(json.dumps({"machine": machine, "runs": runs}, indent=1) + "\n")
    return 0
