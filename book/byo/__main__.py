"""The command `python -m byo`. Its status is 0 if all is well, 1 if a stage goes wrong, and 2 if it cannot do what was asked."""

from __future__ import annotations

import argparse
import io
import math
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from byo import grading, real, workspace
from byo.program import Program
from byo.stages import CLUSTER, ENGINE, STAGES, progress
from byo.timeline import Failed, printable
from byo.workspace import Unreadable, read


def start(given: argparse.Namespace) -> bool:
    for name, written in workspace.start(given.folder).items():
        print(f"wrote {name}" if written else f"kept {name}, which is there already")
    print(f"Now {'' if given.folder == Path() else f'go to {given.folder}, and '}run `python -m byo check`.")
    return True


def check(given: argparse.Namespace) -> bool:
    parts = [STAGES[given.stage].files] if given.stage else grading.PARTS.values()
    for files in parts:
        for verdict in progress(files, {name: read(given.folder / name) for name in files}, given.stage or len(STAGES)):
            print(verdict.text(full=given.full), flush=True)
            if not verdict.passed:
                return False
            if verdict.stage == grading.STAGE_COUNTS["engine"]:
                print("\nThat completes part I. Now `python -m byo real` kills your engine for real.\n")
    return True


def run_for_real(given: argparse.Namespace) -> bool:
    try:
        Program(given.file.name, read(given.file))
    except Failed as failed:
        print(printable(failed.story))
        return False
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        return real.demonstrate(given.file, Path(folder))


def grade(given: argparse.Namespace) -> bool:
    entries = [entry for path in given.paths for entry in grading.entries(path) if entry != given.csv]
    found = list(filter(grading.is_submission, entries))
    if not found:
        raise Unreadable("there are no submissions: no folder, no .py file and no notebook. Unpack any archives first")
    if given.csv:
        given.csv.touch()  # fail now, and not when all the work is done
    print("This is no sandbox: each submission runs with your rights.", file=sys.stderr)
    grades = []

    def graded() -> Iterator[grading.Grade]:
        for submission in found:
            grades.append(grading.grade(submission, given.limit))
            yield grades[-1]

    for line in grading.table(graded(), max(len("submission"), *(len(printable(path.name)) for path in found))):
        print(line, flush=True)
    for path in entries:
        if path not in found:
            print(f"not graded, since it is not a folder, a .py file or a notebook: {printable(path.name)}", file=sys.stderr)
    if given.csv:
        grading.save(grades, given.csv)
    return True


def seconds(text: str) -> float:
    if not (math.isfinite(value := float(text)) and 0 < value <= 86_400):
        raise argparse.ArgumentTypeError("the limit is more than 0 seconds, and at most a day")
    return value


def parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(prog="python -m byo", description="Build your own engine, and your own cluster.")
    commands = top.add_subparsers(required=True, metavar="COMMAND")

    command = commands.add_parser("start", help="write the starting files; no file is overwritten")
    command.add_argument("folder", nargs="?", type=Path, default=Path(), help="the default is the current one")
    command.set_defaults(act=start)

    command = commands.add_parser("check", help="check one stage after another, until one goes wrong")
    command.add_argument("stage", nargs="?", type=int, choices=STAGES, metavar="STAGE", help="check its part, up to this stage")
    command.add_argument("--full", action="store_true", help="show every event and every packet")
    command.add_argument("--folder", type=Path, default=Path(), help=f"where {ENGINE} and {CLUSTER} are")
    command.set_defaults(act=check)

    command = commands.add_parser("real", help="run the engine on a real file, and kill it twice")
    command.add_argument("file", nargs="?", type=Path, default=Path(ENGINE), help=f"the default is {ENGINE}")
    command.set_defaults(act=run_for_real)

    about = "grade a folder of submissions; this is no sandbox, and each of them runs with your rights"
    command = commands.add_parser("grade", help=about, description=about)
    about = "a folder with a folder, a .py file or a notebook for each student; or one such file"
    command.add_argument("paths", nargs="+", type=Path, metavar="PATH", help=about)
    command.add_argument("--limit", type=seconds, default=60, metavar="SECONDS", help="for each part of a submission (default: 60)")
    command.add_argument("--csv", type=Path, metavar="FILE", help="also write the table to this file, with the whole stories")
    command.set_defaults(act=grade)
    return top


def main() -> int:
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # a pipe on Windows cannot encode every name
    given = parser().parse_args()
    try:
        return 0 if given.act(given) else 1
    except Unreadable as error:
        print(f"byo: {error}.", file=sys.stderr)
    except OSError as error:
        print(f"byo: {error.filename}: {error.strerror}." if error.filename else f"byo: {error}.", file=sys.stderr)
    except KeyboardInterrupt:
        return 130
    return 2


if __name__ == "__main__":
    sys.exit(main())
