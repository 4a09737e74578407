"""Plants each bug of `mutants.bugs` in a copy of the source, and demands that its test fails.

The tests first run without any bug, so that one which fails anyway, or is skipped, does not count as a catch.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from importlib.util import cache_from_source
from pathlib import Path
from xml.etree import ElementTree

from mutants.bugs import BUGS, ROOT, Bug

TEST_S = 300
"""A test that takes longer than this with a bug has hung, which is no verdict."""

ON_ONE_STORE = "not (test_streams or test_divergence) or folder or local"
"""These files repeat each test on every store, and one store is enough here."""


def outcomes(copy: Path, *tests: str) -> tuple[set[str], str]:
    """Run tests in the copy until one fails. Return their outcomes (passed, failure, error, skipped), and pytest's output."""
    report = copy / "report.xml"
    command = [sys.executable, "-m", "pytest", "-xq", "--tb=short", f"--junitxml={report}"]
    command += ["-k", ON_ONE_STORE, *(f"tests/{test}" for test in tests)]
    import_path = os.pathsep.join([str(copy), str(copy / "book")])
    environment = {**os.environ, "PYTHONPATH": import_path}  # the processes that a test starts must get the bug too
    try:
        done = subprocess.run(command, cwd=copy, env=environment, capture_output=True, text=True, timeout=TEST_S * len(tests))
    except subprocess.TimeoutExpired:
        return {"hung"}, ""
    cases = ElementTree.parse(report).iter("testcase")
    return {case[0].tag if len(case) else "passed" for case in cases}, done.stdout + done.stderr


def is_caught(copy: Path, bug: Bug) -> bool:
    source = copy / bug.path
    original = source.read_text("utf8")

    def write(text: str) -> None:
        source.write_text(text, "utf8")
        Path(cache_from_source(source)).unlink(missing_ok=True)  # Python would miss an edit of equal length within one second

    write(bug.planted_in(original))
    try:
        return "failure" in outcomes(copy, bug.test)[0]
    finally:
        write(original)


def main() -> int:
    parser = argparse.ArgumentParser("nox -s mutants --", description=__doc__)
    parser.add_argument("words", nargs="*", help="plant only the bugs whose promise or description contains one of these")
    words = parser.parse_args().words or [""]
    bugs = [bug for bug in BUGS if any(word in str(bug) for word in words)]
    if not bugs:
        parser.error("no bug matches")
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder)
        for name in ("durable", "book", "tests"):
            shutil.copytree(ROOT / name, copy / name)
        shutil.copy(ROOT / "pyproject.toml", copy)
        found, output = outcomes(copy, *dict.fromkeys(bug.test for bug in bugs))
        if found != {"passed"}:
            print(f"{output}\nThe tests must all pass before a bug is planted.")
            return 2
        missed = 0
        for bug in bugs:
            caught = is_caught(copy, bug)
            missed += not caught
            print(f"caught  {bug}" if caught else f"MISSED  {bug}, by {bug.test}", flush=True)
    print(f"{len(bugs) - missed} of {len(bugs)} bugs were caught")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
