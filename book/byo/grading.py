"""A folder of submissions, as a table. Each submission is checked in a process of its own, which has a time limit.

This is no sandbox. A submission runs with the rights of whoever grades it, and could do harm or forge its result.
"""

from __future__ import annotations

import csv
import json
import multiprocessing
import os
import re
import time
from collections.abc import Iterable, Iterator
from contextlib import redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

from byo.stages import CLUSTER, ENGINE, STAGES, progress
from byo.timeline import clipped, printable
from byo.workspace import Unreadable, read, starter

PARTS = {"engine": (ENGINE,), "cluster": (CLUSTER,), "finale": (ENGINE, CLUSTER)}
STAGE_COUNTS = {part: sum(stage.files == files for stage in STAGES.values()) for part, files in PARTS.items()}
BEFORE_FINALE = {"engine": 7, "cluster": 4}  # the stages that it needs; its workflow has no branches
SIGNS = {ENGINE: re.compile(r"^def run\b", re.MULTILINE), CLUSTER: re.compile(r"^class (Ring|Detector|Replica)\b", re.MULTILINE)}
MAGIC = re.compile(r"\s*%%check +(\S+) *(?=\r?\n)")
NOTE_CHARS_MAX = 140  # in the table
SUFFIXES = (".py", ".ipynb")
NOT_WORK = {"__pycache__", "__MACOSX", "byo", "venv", "site-packages"}  # the download for students has the checker in it


class Note(NamedTuple):
    """Why a part got no further, or what was passed over."""

    whole: str  # for the CSV file
    brief: str = ""  # for the table, if the whole is a long story


class Grade(NamedTuple):
    name: str
    passed: dict[str, int]  # the number of stages, for each part
    notes: list[Note]


def entries(path: Path) -> list[Path]:
    """Return what may be a submission in a folder. A file stands for itself."""
    found = [path] if path.is_file() else [entry for entry in path.iterdir() if is_work(entry.name)]
    return sorted(found, key=lambda entry: entry.name.casefold())


def is_submission(path: Path) -> bool:
    return path.is_dir() or path.suffix.lower() in SUFFIXES


def is_work(name: str) -> bool:
    return not name.startswith(".") and name not in NOT_WORK


def files_of(submission: Path) -> Iterator[Path]:
    if not submission.is_dir():
        yield submission
    for folder, inner, names in os.walk(submission):
        inner[:] = sorted(filter(is_work, inner))
        yield from (Path(folder, name) for name in sorted(names) if is_work(name) and name.lower().endswith(SUFFIXES))


def programs(path: Path) -> Iterator[tuple[str, str]]:
    """Yield the part's file name and the text of each program in a file. Students rename files, so the content counts too."""
    text = read(path)
    if path.suffix.lower() == ".py":
        named = [name for name in SIGNS if name == path.name.lower()]
        yield from ((name, text) for name in named or [name for name, sign in SIGNS.items() if sign.search(text)])
        return
    try:
        cells = ["".join(cell["source"]) for cell in json.loads(text)["cells"] if cell["cell_type"] == "code"]
    except (ValueError, LookupError, TypeError):
        raise Unreadable(f"{path} is not a notebook") from None
    for cell in cells:
        if (magic := MAGIC.match(cell)) and magic[1] in SIGNS and SIGNS[magic[1]].search(cell):
            yield magic[1], cell[magic.end() :]


def plain(text: str) -> str:
    """Return a program without the differences that saving it makes."""
    return "\n".join(text.strip().splitlines())


def work_in(path: Path, notes: list[Note]) -> dict[str, str]:
    """Return the programs of a file that are not untouched starting files. As in a notebook itself, its last cell counts."""
    work: dict[str, str] = {}
    for name, text in programs(path):
        if plain(text) == plain(starter(name)):
            continue
        note = Note(f"An earlier version of {name} in {path.name} was passed over.")
        if plain(work.get(name, text)) != plain(text) and note not in notes:
            notes.append(note)
        work[name] = text
    return work


def sources_of(submission: Path, notes: list[Note]) -> dict[str, str]:
    """Return a submission's engine and cluster. A file with the part's own name wins, and other rivals cancel each other out."""
    versions: dict[str, dict[str, tuple[Path, str]]] = {ENGINE: {}, CLUSTER: {}}
    for path in sorted(files_of(submission), key=lambda path: path.name.lower() not in versions):  # a copy must not hide it
        try:
            for name, text in work_in(path, notes).items():
                versions[name].setdefault(plain(text), (path, text))
        except Unreadable as error:
            notes.append(Note(f"{str(error).replace(str(path), path.name)}."))

    def listed(rivals: Iterable[tuple[Path, str]]) -> str:
        return ", ".join(path.relative_to(submission.parent).as_posix() for path, _ in rivals)

    sources = {}
    for name, found in versions.items():
        chosen = [each for each in found.values() if each[0].name.lower() == name] or list(found.values())
        if len(chosen) == 1:
            sources[name] = chosen[0][1]
            if others := [each for each in found.values() if each not in chosen]:
                notes.append(Note(f"Another version of {name} was passed over: {listed(others)}."))
        elif chosen:
            notes.append(Note(f"There are {len(found)} versions of {name}, and none was graded: {listed(found.values())}."))
    return sources


def grade(submission: Path, limit_s: float) -> Grade:
    result = Grade(submission.name, dict.fromkeys(PARTS, 0), [])
    sources = sources_of(submission, result.notes)
    for part, files in PARTS.items():
        may_try = part != "finale" or all(result.passed[each] >= count for each, count in BEFORE_FINALE.items())
        if may_try and all(name in sources for name in files):
            for passed, note in verdicts(part, sources, limit_s):
                result.passed[part] += passed
                result.notes.extend([] if passed else [note])
    if not sources and not result.notes:
        result.notes.append(Note("No engine or cluster was found, apart from any starting files."))
    return result


def verdicts(part: str, sources: dict[str, str], limit_s: float) -> Iterator[tuple[bool, Note]]:
    """Check one part in a new process, and yield each verdict as it comes. So a part that hangs keeps the stages before."""
    context = multiprocessing.get_context("spawn")
    receiver, sender = context.Pipe(duplex=False)
    process = context.Process(target=report, args=(part, sources, sender), daemon=True)
    with mock.patch.dict(os.environ, PYTHONHASHSEED="0"):  # or a set of names would have another order at every grading
        process.start()
    sender.close()
    deadline = time.monotonic() + limit_s
    try:
        for _ in range(STAGE_COUNTS[part]):
            if not receiver.poll(max(0, deadline - time.monotonic())):
                yield False, Note(f"The {part} was stopped after {limit_s:g} s.")
                return
            passed, note = receiver.recv()
            yield passed, note
            if not passed:
                return
    except (EOFError, OSError):
        yield False, Note(f"The process that checked the {part} ended without a verdict.")
    finally:
        process.kill()
        process.join()
        receiver.close()


def report(part: str, sources: dict[str, str], sender: Any) -> None:
    """Send each verdict through a pipe, whose class differs from system to system."""
    with Path(os.devnull).open("w", encoding="utf8") as void, redirect_stdout(void), redirect_stderr(void), suppress(BaseException):
        for verdict in progress(PARTS[part], sources):
            sender.send((verdict.passed, Note(verdict.said) if verdict.passed else Note(verdict.said, verdict.brief())))


def table(grades: Iterable[Grade], width: int) -> Iterator[str]:
    """Yield the lines of a table whose first column is ``width`` characters wide. Long notes are cut short."""
    yield f"{'submission':{width}}  {'  '.join(f'{part:7}' for part in PARTS)}  notes"
    for name, passed, notes in grades:
        counts = "  ".join(f"{f'{passed[part]}/{STAGE_COUNTS[part]}':7}" for part in PARTS)
        brief = " ".join(clipped(note.brief or note.whole, NOTE_CHARS_MAX) for note in notes)
        yield f"{printable(name):{width}}  {counts}  {printable(brief)}".rstrip()


def save(grades: Iterable[Grade], path: Path) -> None:
    """Write a CSV file with the whole stories. Its byte order mark tells Excel that it is UTF-8."""
    with path.open("w", encoding="utf-8-sig", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["submission", *PARTS, "total", "notes"])
        for name, passed, notes in grades:
            writer.writerow(
                [as_text(name), *passed.values(), sum(passed.values()), as_text(" ".join(note.whole for note in notes))]
            )


def as_text(cell: str) -> str:
    """Keep a spreadsheet from taking a cell for a formula."""
    return "'" * cell.lstrip().startswith(("=", "+", "-", "@")) + printable(cell)
