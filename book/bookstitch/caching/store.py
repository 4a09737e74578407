"""The results of a book: one JSON file each, named `KIND-HASH.json`.

A file holds the `value`, the `environment` that made it, and its `inputs`: the fingerprints of the files that the run was seen to
use and that the hash in its name does not cover. Only a good run leaves a result, and a damaged file counts as a missing one.

Results are kept below `_build`, or in the folder that `bookstitch_results` names, which is meant to be committed.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Collection, Iterable
from functools import partial
from pathlib import Path
from time import time_ns
from typing import Any

from bookstitch import git
from bookstitch.caching import file_groups, file_tracer
from bookstitch.caching.fingerprints import DIGEST_CHARS, ORIGINALS, digest, environment, fingerprint, paths_in_every_checkout
from bookstitch.config.settings import Settings, pythonpath
from bookstitch.files import RESULTS_MARK, modified_ns, write_atomically

FORMAT = 1
"""Part of every name. Raise it when a kind of value changes its shape, because committed results outlive this version."""
RESULT_NAME = re.compile(rf"(?P<kind>[a-z0-9-]+)-[0-9a-f]{{{DIGEST_CHARS}}}\.json")

WRITTEN = "written"  # in place of a fingerprint: the run made this file, which only has to exist
OVERTAKEN = "overtaken"  # matches no fingerprint: the file changed after the run had read it
OPTIONAL = "?"  # before a fingerprint: git ignores this file, so another checkout may lack it

PACKAGES_CHANGED = "the installed packages changed"
CHANGE_BY_GROUP = {
    file_tracer.DATA_FILES: "a data file changed, and its code may read any",
    file_tracer.PICTURES: "a picture changed, and its code may read any",
    file_groups.LISTING: "the list of files in its folder changed",
    file_groups.PACKAGES: PACKAGES_CHANGED,
}

HOME = Path.home().as_posix()
SYSTEM_FOLDERS = (
    *("/proc/", "/sys/", "/dev/", "/etc/", "/usr/", "/run/", f"{HOME}/."),
    *("/System/", "/Library/", f"{HOME}/Library/Caches/", f"{HOME}/AppData/Roaming/"),
    *([f"{Path(os.environ['SYSTEMROOT']).as_posix()}/"] if "SYSTEMROOT" in os.environ else []),
)
GENERATOR = Path(__file__).parents[1]


def folder(settings: Settings) -> Path:
    """Return the folder of results. Sites that are built from one source have a folder each, so that none prunes another's."""
    variant = digest(settings.name(settings.notebooks), settings.parameters, settings.leaks, sys.prefix)[:8]
    return settings.committed_folder or settings.cache / "results" / variant


def locate(settings: Settings, kind: str, *inputs: object) -> Path:
    """Return the file of the result that has these inputs, whether it exists or not."""
    return folder(settings) / f"{kind}-{digest(FORMAT, settings.leaks, inputs)}.json"


def read(path: Path) -> dict[str, Any]:
    """Return the JSON object in a file, or an empty one if the file is missing or damaged."""
    try:
        content = json.loads(path.read_bytes())
    except (OSError, ValueError):
        return {}
    return content if isinstance(content, dict) else {}


def read_if_current(
    settings: Settings, path: Path, is_unchanged: Callable[[str, str], bool] | None = None
) -> dict[str, Any] | None:
    """Return the content of a result's file, or None if the result is missing or stale.

    If ``is_unchanged`` is given, it is called instead of `is_input_unchanged`.
    """
    result = read(path)
    return None if why_stale(settings, result, is_unchanged) else result


def why_stale(settings: Settings, result: dict[str, Any], is_unchanged: Callable[[str, str], bool] | None = None) -> str:
    """Return what has changed since a result was made, or an empty string if the result is current."""
    if "value" not in result or not isinstance(result.get("inputs"), dict):
        return "its result is damaged"
    if not settings.committed_folder and result.get("environment") != environment(settings.root):
        return PACKAGES_CHANGED
    is_unchanged = is_unchanged or partial(is_input_unchanged, settings)
    for name, mark in result["inputs"].items():
        if not is_unchanged(name, str(mark)):
            return describe_change(settings, settings.root / name)
    return ""


def describe_change(settings: Settings, path: Path) -> str:
    if path.name in CHANGE_BY_GROUP:
        return CHANGE_BY_GROUP[path.name]
    return f"{settings.name(path)} {'changed' if os.path.exists(path) else 'is missing'}"


def is_input_unchanged(settings: Settings, input_name: str, recorded_mark: str) -> bool:
    """Whether an input still matches the fingerprint that a result recorded."""
    path = settings.root / input_name
    if recorded_mark == WRITTEN:
        return path.exists()
    current_fingerprint = fingerprint(settings, path)
    if recorded_mark.startswith(OPTIONAL):
        return current_fingerprint in (recorded_mark.removeprefix(OPTIONAL), "")  # a missing file's fingerprint is empty
    return current_fingerprint == recorded_mark


def save(settings: Settings, result_path: Path, value: object, inputs: dict[Path, str], **details: object) -> None:
    """Keep a result, with the fingerprints of the files that its run used. Each of the ``details`` becomes a key of the file."""
    prepare(settings)
    if settings.committed_folder:
        inputs = portable_inputs(settings, inputs)
    result: dict[str, object] = {} if settings.committed_folder else {"environment": environment(settings.root)}
    named_inputs = sorted((settings.name(input_path), mark) for input_path, mark in inputs.items())
    result |= {"inputs": dict(named_inputs), **details, "value": value}
    write_atomically(result_path, json.dumps(result, indent=1, default=str) + "\n")


def prepare(settings: Settings) -> None:
    """Make the folder of results, and mark it, so that it is never taken for one of the book's inputs."""
    marker_file = folder(settings) / RESULTS_MARK
    if not marker_file.exists():
        marker_file.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(marker_file, "bookstitch writes and deletes the files in this folder.\n")


def portable_inputs(settings: Settings, inputs: dict[Path, str]) -> dict[Path, str]:
    """Return the inputs that can be checked in another checkout."""
    checked_paths = [path for path, mark in inputs.items() if mark != WRITTEN and path.name != file_groups.PACKAGES]
    authors_inputs = {path: inputs[path] for path in paths_in_checkout(settings, checked_paths)}
    unignored_paths = set(paths_in_every_checkout(settings, authors_inputs))
    return {path: mark if path in unignored_paths else OPTIONAL + mark for path, mark in authors_inputs.items()}


def paths_in_checkout(settings: Settings, paths: Iterable[Path]) -> list[Path]:
    """Return the paths that have the same name in another checkout, without bookstitch's own."""
    checkout = git.checkout_of(settings.root) or settings.root.resolve().parent
    return [path for path in paths if path.resolve().is_relative_to(checkout) and not path.is_relative_to(GENERATOR)]


def prune(settings: Settings, names_to_keep: Collection[str], *, of_notebooks: bool) -> None:
    """Delete the results of notebooks, or those of directives, unless their files are named in ``names_to_keep``."""
    for path in folder(settings).glob("*.json"):
        name_match = RESULT_NAME.fullmatch(path.name)
        if not name_match:
            continue
        is_of_notebook = name_match["kind"].startswith("demo-")
        if is_of_notebook == of_notebooks and path.name not in names_to_keep:
            path.unlink(missing_ok=True)


def tracing_variables(trace_log: Path, python_path: Iterable[Path]) -> dict[str, str]:
    """Return the variables that make every Python in a command log its files, and import from these folders."""
    startup_folder = Path(__file__).with_name("startup")  # its `sitecustomize` starts the tracer
    return {file_tracer.VARIABLE: str(trace_log), **pythonpath([startup_folder, *python_path])}


def group_mark(settings: Settings, group: str, since_ns: int, written_files: Collection[Path] = ()) -> str:
    """Return the fingerprint of a group that a run may have read from this time on, or `OVERTAKEN` if it has changed since."""
    group_fingerprint = fingerprint(settings, settings.root / group)
    write_times_ns = [modified_ns(path) for path in file_groups.members(settings, group) if path not in written_files]
    now_ns = time_ns()
    has_changed = any(since_ns < write_ns <= now_ns for write_ns in write_times_ns)
    return OVERTAKEN if has_changed else group_fingerprint


def foreign_folders(settings: Settings) -> tuple[str, ...]:
    """Return how the paths begin that are not the author's code or data: those of Python itself, the system and caches."""
    python_folders = [prefix for prefix in map(Path, (sys.prefix, sys.base_prefix)) if not settings.root.is_relative_to(prefix)]
    folders = (settings.cache, folder(settings), settings.root / ORIGINALS, *python_folders)
    return (*(f"{path.as_posix()}/" for path in folders), *SYSTEM_FOLDERS)


def is_authors_path(settings: Settings, path: Path, foreign_prefixes: tuple[str, ...] = ()) -> bool:
    """Whether a path may be the author's code or data. A caller with many paths passes the `foreign_folders`."""
    slashed_path = f"{path.as_posix()}/"
    slashed_root = f"{settings.root.as_posix()}/"
    prefixes = foreign_prefixes or foreign_folders(settings)
    # The book itself may lie in a folder of the system.
    if slashed_root.startswith(prefixes) and slashed_path.startswith(slashed_root):
        prefixes = tuple(prefix for prefix in prefixes if not slashed_root.startswith(prefix))
    return not slashed_path.startswith(prefixes)


def without_hashed_inputs(settings: Settings, inputs: dict[Path, str], hashed_names: Collection[str]) -> dict[Path, str]:
    """Leave out the inputs that a result's name covers: the files in ``hashed_names``, and the listings of their folders."""
    hashed_folders = {name.rpartition("/")[0] for name in hashed_names}
    other_inputs = {}
    for path, mark in inputs.items():
        name = settings.name(path)
        is_covered = name in hashed_names or name in hashed_folders
        if mark == OVERTAKEN or not is_covered:
            other_inputs[path] = mark
    return other_inputs
