"""The processes of a preview: one writes the pages, and another runs the notebooks.

Each job is a new process, so it sees a changed configuration or library, and a crash does not end the preview. It is forked from a
server that has imported Sphinx already, which is most of the time that a small build takes.
"""

from __future__ import annotations

import io
import multiprocessing
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sphinx.application import builtin_extensions

from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest
from bookstitch.execution.scheduler import execute
from bookstitch.notebooks.results import Result
from bookstitch.privacy.leaks import COLOUR
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import drafts
from bookstitch.sphinx_engine.commands import open_book, open_dry, status_stream
from bookstitch.stitching.build_state import BUILDS, DRAFT, PREVIEW, build_of

PRELOADED = [__name__, "bookstitch.sphinx_engine.extension", "papermill", "jupytext", "myst_nb.sphinx_ext", *builtin_extensions]
PRELOADED += ["jupyter_book.config", "sphinx_book_theme", "sphinx_design.extension", "sphinxcontrib.bibtex", "IPython.lib.lexers"]


@dataclass
class Outcome:
    """How a job has ended."""

    has_succeeded: bool
    problems: str = ""  # the faults and warnings
    outside_paths: set[Path] = field(default_factory=set)  # what the book uses outside its folder
    all_code: dict[str, str] = field(default_factory=dict)  # a hash of the code of each notebook that the book runs, by its name
    due_code: dict[str, str] = field(default_factory=dict)  # the same for the notebooks that are out of date


class Job:
    """A function in a new process. It is given a function that reports its progress, and returns an `Outcome`."""

    def __init__(self, function: Callable[..., Outcome], *arguments: object) -> None:
        context: Any = multiprocessing.get_context("spawn" if sys.platform == "win32" else "forkserver")
        if sys.platform != "win32":
            context.set_forkserver_preload(PRELOADED)
        self.progress = ""  # its last report
        self.outcome: Outcome | None = None
        self.receiver, sender = context.Pipe(duplex=False)
        self.process = context.Process(target=run_job, args=(sender, function, *arguments))
        with sender:
            self.process.start()

    def wait(self, timeout_s: float | None = None) -> Outcome | None:
        """Wait for its next message, and return its outcome once it has ended."""
        try:
            message = self.receiver.recv() if self.receiver.poll(timeout_s) else self.progress
        except (EOFError, BrokenPipeError):
            message = Outcome(False, "The build crashed; the terminal shows why.")
        if isinstance(message, Outcome):
            self.outcome = message
        else:
            self.progress = message
        return self.outcome

    def close(self) -> None:
        """End the process, and wait until it has ended its kernels and put the author's files back."""
        if self.outcome is None:
            self.process.terminate()
        self.process.join()
        self.receiver.close()


def run_job(pipe: Any, function: Callable[..., Outcome], *arguments: object) -> None:
    def stop(*_: object) -> None:
        signal.signal(signal.SIGTERM, lambda *_: None)  # a second one would interrupt the clean-up
        sys.exit(1)  # an exception, so that the kernels are ended

    signal.signal(signal.SIGINT, lambda *_: None)  # the parent passes Ctrl-C on, so that it arrives once
    signal.signal(signal.SIGTERM, stop)
    pipe.send(function(pipe.send, *arguments))


def run_notebooks(report: Callable[[str], None], root: Path) -> Outcome:
    """Run what is out of date, and report the names of the notebooks that are running."""
    running_names: list[str] = []

    def on_start(result: Result) -> None:
        running_names.append(build.settings.name(result.demo.path))
        report(", ".join(running_names))

    def on_end(result: Result) -> None:
        running_names.remove(build.settings.name(result.demo.path))
        report(", ".join(running_names))

    try:
        with open_dry(root) as app:
            build = build_of(app.env)
        execute(build.settings, build.results.values(), on_start=on_start, on_end=on_end)
    except BookError as error:
        return Outcome(False, str(error), paths_used_outside(root))
    return Outcome(True)


def write_pages(_report: object, root: Path, tags: list[str], verbose: bool) -> Outcome:
    """Run one build. ``tags`` may have one of those in `drafts`."""
    warnings = io.StringIO()
    site_name = drafts.SITE_NAME if DRAFT in tags else "html"
    try:
        with (
            status_stream(verbose=verbose, shows_phases=False) as status,
            open_book(root, root / "_build", site_name=site_name, status=status, warning=warnings, tags=[PREVIEW, *tags]) as app,
        ):
            app.build()
    except drafts.NotebooksDue:
        return outcome_of_build(root, False, "")
    except BookError as error:
        return outcome_of_build(root, False, str(error))
    return outcome_of_build(root, True, COLOUR.sub("", warnings.getvalue()).strip())


def outcome_of_build(root: Path, has_succeeded: bool, problems: str) -> Outcome:
    outcome = Outcome(has_succeeded, problems, paths_used_outside(root))
    for build in BUILDS.values():
        for key, result in build.results.items():
            name = build.settings.name(result.demo.path)
            if result.fallback_cause or not result.demo.saved:
                outcome.all_code[name] = digest([cell["source"] for cell in result.demo.code_cells if cell["source"].strip()])
            if key in build.due_keys:
                outcome.due_code[name] = outcome.all_code[name]
    return outcome


def paths_used_outside(root: Path) -> set[Path]:
    """Return the files and folders outside the book that this process's build has used, however far it got."""
    paths: set[Path] = set()
    for env, book_build in BUILDS.items():
        result_files = store.folder(book_build.settings).glob("*.json")
        name_lists = [*env.dependencies.values(), *(store.read(path).get("inputs", ()) for path in result_files)]
        paths |= {watched_entry.path for page in env.bookstitch.values() for watched_entry in page.watched}
        input_paths = {(root / name).resolve() for name in set().union(*name_lists)}
        paths |= {book_build.settings.notebooks, *book_build.settings.sources, *filter(Path.is_file, input_paths)}
    return {path for path in paths if not path.is_relative_to(root)}
