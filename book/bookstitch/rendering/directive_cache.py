"""Gives a directive its result: from the `store` if that result is current, and otherwise by computing it.

A result depends on the directive's own arguments, on its folder, on `bookstitch_sources`, and on any other file that its Python
code is seen to use. It does not depend on the page around it, so editing prose runs nothing. The page is read again when any of
those inputs changes.

Limits: the network and environment variables are not watched. Nor is a file elsewhere that only other programs read, or whose
existence or size is all that the code asks for. For the files that native code reads, see `file_groups`.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import Any

from sphinx.util.docutils import SphinxDirective

from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest, fingerprints
from bookstitch.caching.traces import Trace
from bookstitch.config.settings import Settings
from bookstitch.files import file_stamp, files, modified_ns, paths_to_copy
from bookstitch.kernels.parents import Parent
from bookstitch.stitching.build_state import Build, Page, Watched, Work, build_of, page_of

CHILD = store.GENERATOR / "caching" / "child.py"
QUOTED_CHARS = 1000
WARM_MODULES = ["asyncio", "dataclasses", "hashlib", "html", "json", "logging", "random", "tempfile", "xml.etree.ElementTree"]
"""The slow modules of the standard library that the directives' code imports, directly or through an author's."""


class Failed(Exception):
    """A function raised an error in its own process, or that process died. The text names the cause."""


def cached_call(directive: SphinxDirective, kind: str, function: str, *arguments: object, folder: Path | None = None) -> Any:
    """Call the function with this dotted name in a process of its own, and return its value. Raises `Failed`.

    The arguments and the value travel as JSON. With a ``folder``, the function gets its path as a last argument. The function's
    module should not import Sphinx, which would take half a second for each call.
    """
    call_arguments = [*arguments, str(folder)] if folder else list(arguments)
    watched_folder = Watched(folder) if folder else None
    settings = build_of(directive.env).settings
    import_folders = authors_import_folders(settings)
    inputs = (function, arguments, import_folders)
    own_names = (path.stem for name in import_folders for path in (settings.root / name).glob("*"))
    may_fork = sys.stdlib_module_names.isdisjoint(own_names)  # a parent's `queue` would hide the author's
    run = partial(call_in_subprocess, function, call_arguments, may_fork=may_fork)
    return cached(directive, kind, inputs, run, watched_folder)


def authors_import_folders(settings: Settings) -> list[str]:
    """Return the names of the folders on `sys.path` that are inside the book, such as those that conf.py has added."""
    folders_in_book = [folder for folder in map(Path, sys.path) if settings.root in folder.parents]
    names = [settings.name(folder) for folder in folders_in_book if store.is_authors_path(settings, folder)]
    return list(dict.fromkeys(names))


def cached(directive: SphinxDirective, kind: str, inputs: object, run: Callable[[Path], object], folder: Watched | None) -> Any:
    """Return the value of ``run``, after a round trip through JSON. ``run`` is called only if there is no current result.

    ``kind`` is a word for the build's report. ``run`` gets the path for a `file_tracer`'s log, in a temporary folder.
    """
    build = build_of(directive.env)
    page = page_of(directive.env)
    settings = build.settings
    watched_paths = [Watched(source) for source in settings.sources]
    if folder:
        watched_paths.append(folder)
    content_digests = [depend_on(directive.env, watched) for watched in watched_paths]
    result_path = store.locate(settings, kind, inputs, content_digests)
    if result := store.read_if_current(settings, result_path):
        value = result["value"]
        run_seconds = None
    else:
        start_time = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="bookstitch-", ignore_cleanup_errors=True) as work_folder:
            trace_log = Path(work_folder).resolve() / "trace"
            value = json.loads(json.dumps(run(trace_log)))
            watched_files = {name for watched in watched_paths for name in fingerprints_at_first_use(build, watched)}
            trace = Trace(settings, trace_log)
            other_inputs = store.without_hashed_inputs(settings, trace.marks(), watched_files)
        # If a file was saved during the run, the value may come from either version of it.
        if all(is_unchanged(build, watched) for watched in watched_paths):
            store.save(settings, result_path, value, other_inputs)
        run_seconds = time.monotonic() - start_time
    page_file, line_number = directive.get_source_info()
    page.work.append(Work(kind, f"{settings.name(Path(page_file))}:{line_number}", run_seconds))
    page.results[result_path.name] = modified_ns(result_path)
    return value


def call_in_subprocess(function_name: str, arguments: list[object], trace_log: Path, *, may_fork: bool) -> object:
    """Call a function in a new process. Raises `Failed`."""
    work_folder = trace_log.parent
    (work_folder / "request").write_text(json.dumps({"path": sys.path, "function": function_name, "arguments": arguments}), "utf8")
    # With a fixed seed, a set has the same order in every build.
    hash_seed = {"PYTHONHASHSEED": os.environ.get("PYTHONHASHSEED", "0")}
    parent = Parent([sys.executable, "-P", str(CHILD)], WARM_MODULES, hash_seed)
    variables = os.environ | hash_seed | store.tracing_variables(trace_log, [])
    if may_fork and (fork := parent.fork([str(work_folder)], Path.cwd(), variables, work_folder / "console")):
        with fork.connection:
            status = fork.wait()
    else:
        with (work_folder / "console").open("wb") as console:
            command = [*parent.command, str(work_folder)]
            status = subprocess.call(command, env=variables, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
    answer = store.read(work_folder / "answer")
    if "value" in answer:
        return answer["value"]
    console_tail = (work_folder / "console").read_text("utf8", "replace")[-QUOTED_CHARS:]
    raise Failed(answer.get("error") or f"its process ended with status {status}\n{console_tail}".rstrip())


def depend_on(env: Any, watched: Watched) -> str:
    """Have the page read again when a watched file changes, or any file in a watched folder. Returns a hash of the content."""
    current_digest = content_digest(build_of(env), watched)
    page_of(env).watched[watched] = current_digest
    return current_digest


def stale_pages(build: Build, pages: dict[str, Page]) -> set[str]:
    """Return the pages that have a directive whose inputs have changed."""
    settings = build.settings
    results_folder = store.folder(build.settings)
    # Most results share their inputs, so each is looked at only once.
    is_input_unchanged = cache(partial(store.is_input_unchanged, settings))
    digest_of = cache(partial(content_digest, build))

    def is_stale(page: Page) -> bool:
        if any(digest_of(watched) != old_digest for watched, old_digest in page.watched.items()):
            return True
        if any(modified_ns(results_folder / file_name) != saved_ns for file_name, saved_ns in page.results.items()):
            return True
        result_paths = [results_folder / file_name for file_name in page.results]
        return not all(store.read_if_current(settings, path, is_input_unchanged) for path in result_paths)

    return {docname for docname, page in pages.items() if is_stale(page)}


def content_digest(build: Build, watched: Watched) -> str:
    return digest(fingerprints_at_first_use(build, watched))


def fingerprints_at_first_use(build: Build, watched: Watched) -> dict[str, str]:
    """Return the fingerprints of the watched files, as they were when this build first asked."""
    if watched not in build.fingerprints_by_watched:
        build.stamps_by_watched[watched] = stamps_now(watched)  # first, so that a save during the hashing changes a stamp
        build.fingerprints_by_watched[watched] = fingerprints_now(build, watched)
    return build.fingerprints_by_watched[watched]


def is_unchanged(build: Build, watched: Watched) -> bool:
    """Whether the watched files are as at their first use. Every directive asks, so they are read again only after a write."""
    is_untouched = build.stamps_by_watched[watched] == stamps_now(watched)
    return is_untouched or fingerprints_at_first_use(build, watched) == fingerprints_now(build, watched)


def paths_of(watched: Watched) -> Iterator[Path]:
    return paths_to_copy(watched.path) if watched.is_copied else files(watched.path)


def stamps_now(watched: Watched) -> dict[str, str]:
    return {str(path): file_stamp(path) for path in paths_of(watched)}


def fingerprints_now(build: Build, watched: Watched) -> dict[str, str]:
    fingerprint_by_name = fingerprints(build.settings, paths_of(watched))
    return fingerprint_by_name if watched.path.exists() else {build.settings.name(watched.path): ""}
