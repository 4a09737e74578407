"""The processes of a preview. Each writes the pages, or else finds that notebooks are due, and runs those.

Each job is a new process, so it sees a changed configuration or library, and a crash does not end the preview. It is forked from a
server that has imported Sphinx already, which is most of the time that a small build takes.
"""

from __future__ import annotations

import gc
import io
import multiprocessing
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sphinx.application import builtin_extensions

from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest
from bookstitch.execution.scheduler import execute
from bookstitch.kernels import parents
from bookstitch.notebooks.results import Result
from bookstitch.privacy.leaks import COLOUR
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import drafts
from bookstitch.sphinx_engine.commands import open_book, status_stream
from bookstitch.stitching.build_state import BUILDS, DRAFT, PREVIEW, Build

PRELOADED = [
    *(__name__, "bookstitch.sphinx_engine.extension", "bookstitch.kernels.output_limit", "bookstitch.toc", *builtin_extensions),
    *("jupytext", "pathspec", "IPython.lib.lexers", "myst_parser.sphinx_ext.myst_refs"),
    *("myst_nb.sphinx_ext", "myst_nb.ext.glue.directives", "myst_nb.ext.execution_tables", "jupyter_book.config"),
    *("sphinx_book_theme", "sphinx_copybutton", "sphinx_design.extension", "sphinx_external_toc.events", "sphinxcontrib.bibtex"),
]


@dataclass
class Outcome:
    """How a job has ended."""

    has_succeeded: bool
    problems: str = ""  # the faults and warnings
    outside_paths: set[Path] = field(default_factory=set)  # what the book uses outside its folder
    all_code: dict[str, str] = field(default_factory=dict)  # a hash of the code of each notebook that the book runs, by its name
    due_code: dict[str, str] = field(default_factory=dict)  # the same for the notebooks that are out of date


class Job:
    """One build in a new process. ``tags`` may have one of those in `drafts`."""

    def __init__(self, root: Path, tags: list[str], verbose: bool) -> None:
        context: Any = multiprocessing.get_context("spawn" if sys.platform == "win32" else "forkserver")
        if sys.platform != "win32":
            context.set_forkserver_preload(PRELOADED)
        self.progress = ""  # its last report
        self.outcome: Outcome | None = None
        self.pipe, other_end = context.Pipe()
        self.process = context.Process(target=run_job, args=(other_end, parents.home, root, tags, verbose))
        with other_end:
            self.process.start()

    def wait(self, timeout_s: float | None = None) -> Outcome | None:
        """Wait for its next message, and return its outcome once it has ended."""
        try:
            message = self.pipe.recv() if self.pipe.poll(timeout_s) else self.progress
        except (EOFError, ConnectionError):
            message = Outcome(False, "The build crashed; the terminal shows why.")
        if isinstance(message, Outcome):
            self.outcome = message
        else:
            self.progress = message
        return self.outcome

    def run_notebooks(self) -> None:
        """Let a job go on that has found notebooks due. It then has a second outcome."""
        self.outcome = None
        with suppress(ConnectionError):  # `wait` reports the crash
            self.pipe.send(True)

    def close(self) -> None:
        """End the process, and wait until it has ended its kernels and put the author's files back."""
        if self.outcome is None:
            self.process.terminate()
            self.process.join()  # before the pipe closes, since it may still report its progress
        self.pipe.close()  # this ends a job that waits for `run_notebooks`
        self.process.join()


def run_job(pipe: Any, parents_home: Path | None, root: Path, tags: list[str], verbose: bool) -> None:
    def stop(*_: object) -> None:
        signal.signal(signal.SIGTERM, lambda *_: None)  # a second one would interrupt the clean-up
        sys.exit(1)  # an exception, so that the kernels are ended

    signal.signal(signal.SIGINT, lambda *_: None)  # the parent passes Ctrl-C on, so that it arrives once
    signal.signal(signal.SIGTERM, stop)
    gc.freeze()  # the collector would copy every page of the server's memory that it searches
    parents.home = parents_home
    pipe.send(write_pages(root, tags, verbose))
    try:
        pipe.recv()
    except (EOFError, ConnectionError):
        return
    [build] = BUILDS.values()
    pipe.send(run_notebooks(pipe.send, root, build))


def run_notebooks(report: Callable[[str], None], root: Path, build: Build) -> Outcome:
    """Run what is out of date, and report the names of the notebooks that are running."""
    running_names: list[str] = []

    def on_start(result: Result) -> None:
        running_names.append(build.settings.name(result.demo.path))
        report(", ".join(running_names))

    def on_end(result: Result) -> None:
        running_names.remove(build.settings.name(result.demo.path))
        report(", ".join(running_names))

    try:
        execute(build.settings, build.results.values(), on_start=on_start, on_end=on_end)
    except BookError as error:
        return Outcome(False, str(error), paths_used_outside(root))
    return Outcome(True)


def write_pages(root: Path, tags: list[str], verbose: bool) -> Outcome:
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
