"""The book generator beside Jupyter Book 1, Quarto and mystmd: `nox -s bench -- generator`.

Each builds the same made-up courses four times: cold, unchanged, after an edit to the code of one notebook, and after a week is
added. Each has its cache turned on, and a build counts only if the site shows what every notebook printed. The tiny courses give
the generators' own costs, and the course on rivers is like a real one. With `--page`, each row that was measured replaces its row
on the page of benchmarks.

Only bookstitch builds the first tiny course again with a PDF, which needs Chromium, with a zip, and with a zip beside much data.

Quarto and mystmd take part if they are on the PATH, and only in courses of up to 20 notebooks. mystmd would have to download its
theme, so it writes each page as JSON, and no HTML. It runs notebooks in Jupyter's server, which by default does not start as root.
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

from bench.courses import Course, DataCourse, PdfCourse, RiverCourse, TinyCourse, ZipCourse

BOOK = Path(__file__).resolve().parents[2] / "book"
PAGES = (BOOK / "measures/generator.md", BOOK / "chapters/measures.md")  # `bench.page` copies the first into the second
TITLES = {"bookstitch": "bookstitch", "jupyter-book": "Jupyter Book", "quarto": "Quarto", "mystmd": "mystmd, without HTML"}
PROGRAMS = {"quarto": ("quarto", "conda-forge"), "mystmd": ("myst", "npm")}  # each one's command, and where to get it
PROGRAMS_NOTEBOOKS_MAX = 20
BUILD_SECONDS_MAX = 3600
LEFTOVER_SECONDS_MAX = 5
SAMPLE_SECONDS = 0.25


class Cost(NamedTuple):
    wall_s: float
    cpu_s: float  # user and system time of the build and its kernels
    memory_mb: float  # the highest sampled sum of their resident sets
    load: float  # the machine's, in the last minute; if others add to it, only `cpu_s` can be compared


def set_up_bookstitch(root: Path) -> list[str]:
    subprocess.run([sys.executable, "-m", "bookstitch", "new", root], check=True, stdout=subprocess.DEVNULL)
    return [sys.executable, "-m", "bookstitch", "build"]


def set_up_jupyter_book(root: Path) -> list[str]:
    parts = [{"caption": week.name, "chapters": [{"glob": f"{week.name}/*"}]} for week in sorted(root.glob("week*"))]
    (root / "_toc.yml").write_text(json.dumps({"format": "jb-book", "root": "index", "parts": parts}))
    (root / "_config.yml").write_text("execute: {execute_notebooks: cache}\n")
    return [str(Path(sys.executable).with_name("jupyter-book")), "build", "."]


def set_up_quarto(root: Path) -> list[str]:
    # Without a list, Quarto may run a lesson before the one that writes its data.
    pages = ["index.md", *sorted(path.relative_to(root).as_posix() for path in root.glob("week*/*.ipynb"))]
    (root / "_quarto.yml").write_text(
        f"project: {{type: website, output-dir: _build/html, render: {json.dumps(pages)}}}\n"
        "website: {sidebar: {contents: auto}}\n"
        "execute: {enabled: true, freeze: auto, daemon: false}\n"  # a daemon's time would not be counted
    )
    return ["quarto", "render"]


def set_up_mystmd(root: Path) -> list[str]:
    pages = ["index.md", *sorted(path.relative_to(root).as_posix() for path in root.glob("week*/*.ipynb"))]
    project = {"toc": [{"file": page} for page in pages]}
    (root / "myst.yml").write_text(json.dumps({"version": 1, "project": project, "site": {"template": "theme"}}))
    (root / "theme").mkdir(exist_ok=True)
    (root / "theme/template.yml").write_text("jtex: v1\ntitle: No theme\n")
    return ["myst", "build", "--execute", "--site"]


GENERATORS: dict[str, Callable[[Path], list[str]]] = {  # each lists a course's pages, and returns the command to build it
    "bookstitch": set_up_bookstitch,
    "jupyter-book": set_up_jupyter_book,
    "quarto": set_up_quarto,
    "mystmd": set_up_mystmd,
}


def built_page(generator: str, root: Path, lesson: Path) -> Path:
    if generator == "mystmd":
        return root / "_build/site/content" / f"{lesson.stem}.json"
    return root / "_build/html" / lesson.with_suffix(".html")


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


def end_leftovers(process_group: int) -> float:
    """End the processes that a build has left, such as mystmd's Jupyter server. Returns their CPU seconds, with their kernels'."""
    leftovers = []
    cpu_s = 0.0
    for process in psutil.process_iter():
        with suppress(psutil.Error, ProcessLookupError):
            if os.getpgid(process.pid) == process_group:
                times = process.cpu_times()
                cpu_s += times.user + times.system + times.children_user + times.children_system
                process.terminate()
                leftovers.append(process)
    psutil.wait_procs(leftovers, timeout=LEFTOVER_SECONDS_MAX)
    return cpu_s


def measure(command: list[str], root: Path) -> Cost:
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])  # mystmd starts the first Python that it finds
    environment = {**os.environ, "QUARTO_PYTHON": sys.executable, "PATH": path}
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
            wall_s = time.monotonic() - start
            leftover_cpu_s = end_leftovers(build.pid)
        if build.wait():
            log.seek(0)
            raise RuntimeError(f"{' '.join(command)} failed:\n{log.read()[-2000:]}")
    cpu_s = children_cpu_s() - start_cpu_s + leftover_cpu_s
    return Cost(wall_s, cpu_s, peak_bytes / 1e6, os.getloadavg()[0])


def builds(generator: str, course: Course) -> Iterator[tuple[str, Cost]]:
    """Yield the name and the cost of each of the four builds."""
    steps = {"cold": course.write, "unchanged": None, "one edit": course.edit, "new week": course.add_week}
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        for name, change in steps.items():
            if change:
                change(root)
            if name in ("cold", "new week"):
                command = GENERATORS[generator](root)
            if name == "cold" and course.extra_options:
                with (root / "conf.py").open("a") as conf:
                    conf.write(course.extra_options)
            cost = measure(command, root)
            if course.download and not (root / "_build/html" / course.download).exists():
                raise RuntimeError(f"{generator}, {name}: the site lacks {course.download}")
            for path, number in course.numbers.items():
                if f"result-{number}-end" not in built_page(generator, root, path).read_text("utf8"):
                    raise RuntimeError(f"{generator}, {name}: the site lacks the output of {path}")
            yield name, cost


def takes_part(generator: str, course: Course) -> bool:
    if course.extra_options:
        return generator == "bookstitch"
    return generator not in PROGRAMS or course.size <= PROGRAMS_NOTEBOOKS_MAX


def rewrite_row(course: Course, generator: str, costs: list[Cost]) -> None:
    start = f"| {course.title} | {TITLES[generator]} |"
    times = " | ".join(f"{cost.cpu_s:.1f} ({cost.wall_s:.1f})" for cost in costs)
    row = f"{start} {times} | {costs[0].memory_mb:.0f} | {max(cost.load for cost in costs):.1f} |"
    for page in PAGES:
        lines = [row if line.startswith(start) else line for line in page.read_text("utf8").splitlines()]
        page.write_text("\n".join(lines) + "\n", "utf8")


def parse_options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench generator", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="*", default=[20, 200], help="the numbers of notebooks in the tiny courses")
    parser.add_argument("--rivers", action=argparse.BooleanOptionalAction, default=True, help="build the course on rivers")
    parser.add_argument("--page", action="store_true", help="write the figures into the page of benchmarks")
    parser.add_argument("--peers", nargs="+", choices=GENERATORS, default=list(GENERATORS))
    parser.add_argument("--out", type=Path, default=Path(".bench/generator.json"))
    options = parser.parse_args(arguments)
    if min(options.sizes, default=1) < 1:
        parser.error("--sizes: a course needs at least one notebook")
    return options


def main(arguments: Sequence[str]) -> int:
    options = parse_options(arguments)
    for generator, (program, source) in PROGRAMS.items():
        if generator in options.peers and not shutil.which(program):
            print(f"{generator} is left out: `{program}` is not on the PATH ({source} has it)")
            options.peers.remove(generator)
    options.out.parent.mkdir(parents=True, exist_ok=True)
    machine = {"python": platform.python_version(), "system": platform.system(), "processors": os.cpu_count()}
    for generator in options.peers:
        next(
            builds(generator, RiverCourse(6) if options.rivers else TinyCourse(1))
        )  # not counted: a fresh installation compiles its modules first
    runs = []
    courses: list[Course] = [RiverCourse(20)] if options.rivers else []
    courses += map(TinyCourse, options.sizes)
    courses += [kind(size) for size in options.sizes[:1] for kind in (PdfCourse, ZipCourse, DataCourse)]
    print(f"{'course':36}{'generator':14}{'build':10}", *(f"{field:>10}" for field in Cost._fields))
    for course in courses:
        for generator in options.peers:
            if not takes_part(generator, course):
                continue
            costs = []
            for name, cost in builds(generator, course):
                costs.append(cost)
                print(f"{course.title:36}{generator:14}{name:10}", *(f"{value:10.1f}" for value in cost), flush=True)
                runs.append(
                    {"course": course.kind, "notebooks": course.size, "generator": generator, "build": name, **cost._asdict()}
                )
                options.out.write_text(json.dumps({"machine": machine, "runs": runs}, indent=1) + "\n")
            if options.page:
                rewrite_row(course, generator, costs)
    return 0
