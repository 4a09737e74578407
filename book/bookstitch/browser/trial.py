"""Runs the author's code in the browser's Python, under Node, so that the build finds what would fail in a page.

A trial that passed is a result in the `store`, like that of a notebook. So a checkout with committed results runs no trial.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from bookstitch.browser import editable, runtime
from bookstitch.browser.bundle import figures
from bookstitch.browser.downloads import node, read_json
from bookstitch.caching import store
from bookstitch.caching.fingerprints import fingerprints
from bookstitch.config.settings import Settings
from bookstitch.files import files
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import Program

KIND = "browser-trial"
START_TIMEOUT_S = 300  # for Python to start and to import the live figures, on a busy machine
QUOTED_CHARS = 2000
FOR_A_PACKAGE = "if PyPI has it for Pyodide, add it to bookstitch_packages"
FOR_A_CELL = "if the editable cell does not need that cell, tag it skip-in-browser"


def try_all(settings: Settings, bundle: Path, programs: Iterable[Program]) -> dict[Path, bool]:
    """Import the live figures, and run the editable cells. Returns whether each result is new. Raises `BookError`."""
    version = read_json(runtime.manifest(settings) / "package-lock.json")["packages"]["node_modules/pyodide"]["version"]
    code = [path for place in filter(None, (*settings.sources, settings.live)) for path in files(place)]
    common = version, fingerprints(settings, code), settings.packages, settings.distribution
    trials: dict[Path, Program | None] = {store.locate(settings, KIND, common): None} if settings.live else {}
    trials |= {store.locate(settings, KIND, common, each.digest): each for each in programs}
    due = {path: each for path, each in trials.items() if not store.current(settings, path)}
    answers = carry_out(settings, bundle, [request(settings, each) for each in due.values()]) if due else []
    problems = []
    for (path, each), failed in zip(due.items(), answers, strict=False):
        if failed:
            problems.append(complaint(each, failed))
        else:
            store.save(settings, path, "passed", {})
    if problems:
        raise BookError(problems)
    return {path: path in due for path in trials}


def request(settings: Settings, program: Program | None) -> dict[str, object]:
    if program is None:
        return {"modules": figures(settings)}
    return {"cells": program.cells, "files": str(editable.archive(settings, program) or "")}


def complaint(program: Program | None, failed: dict[str, Any]) -> str:
    if program is None:
        return f"the live figures and exercises cannot be imported in a browser:\n{failed['error'].strip()[-QUOTED_CHARS:]}"
    is_earlier = failed.get("number", program.cells[-1]["number"]) != program.cells[-1]["number"]
    said = failed["error"].strip()  # a cell's exception, or the whole error if the failure was outside the cells
    error = said.partition("\n")[0][:QUOTED_CHARS] if "number" in failed else said[-QUOTED_CHARS:]
    remedies = [FOR_A_PACKAGE] * error.startswith("ModuleNotFoundError") + [FOR_A_CELL] * is_earlier
    cause = f"cell {failed['number']} raises {error}" if is_earlier else error
    return "; ".join([f"{program.where}: is editable, but cannot run in a browser: {cause}", *remedies])


def carry_out(settings: Settings, bundle: Path, requests: list[dict[str, object]]) -> list[dict[str, Any] | None]:
    """Return the error of each request, or None if it passed. The list ends with the first request that crashes Python."""
    timeout_s = START_TIMEOUT_S + settings.timeout_s * len(requests)
    pyodide = runtime.pyodide(settings) / "vendor" / "pyodide"
    with tempfile.TemporaryDirectory(prefix="bookstitch-") as work:
        Path(work, "requests").write_text(json.dumps(requests), "utf8")
        Path(work, "answers").touch()
        command: list[str | Path] = [node(), Path(__file__).with_suffix(".mjs"), pyodide, bundle, work]
        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout_s, check=False)
            ended = f"Python ended: {done.stderr.decode('utf8', 'replace').strip()[-QUOTED_CHARS:]}"
        except subprocess.TimeoutExpired:
            ended = f"it did not finish within {timeout_s:g} s (bookstitch_timeout)"
        answers = [json.loads(line) for line in Path(work, "answers").read_bytes().splitlines()]
    return [*answers, {"error": ended}][: len(requests)]
