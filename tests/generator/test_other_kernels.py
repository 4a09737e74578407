"""A kernel that is not ipykernel starts, and a failed start names its true cause."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from bookmaker import code
from bookstitch.kernels.kernel import OutputChannel
from bookstitch.problems import BookError
from lessons import Lessons

pytestmark = pytest.mark.slow

PARROT = [sys.executable, str(Path(__file__).with_name("parrot_kernel.py")), "{connection_file}"]


@pytest.fixture
def course(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lessons:
    monkeypatch.setenv("JUPYTER_PATH", str(tmp_path))
    new_course = Lessons(tmp_path / "course")
    new_course.chapter("lesson", code("polly"), kernelspec={"name": "parrot", "display_name": "Parrot", "language": "lua"})
    return new_course


def install_kernel(course: Lessons, *command: str) -> None:
    course.write("../kernels/parrot/kernel.json", json.dumps({"argv": command, "display_name": "Parrot", "language": "lua"}))


@pytest.mark.parametrize("greeting", [{"parent_header": None}, {"content": "null"}], ids=["as in xeus", "without content"])
def test_kernel_may_greet_with_null(course: Lessons, greeting: dict) -> None:
    install_kernel(course, *PARROT, json.dumps(greeting))
    course.execute()
    assert course.printed("lesson") == "POLLY"


def test_builds_own_exception_is_named_and_not_the_kernels_banner(course: Lessons, monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_arguments, **_options):
        raise AttributeError("a slip of ours")

    monkeypatch.setattr(OutputChannel, "get_msg", fail)
    install_kernel(course, *PARROT, "{}")
    with pytest.raises(BookError, match="3 attempts: AttributeError: a slip of ours"):
        course.execute()


def test_kernel_that_dies_at_its_start_is_quoted(course: Lessons) -> None:
    install_kernel(course, sys.executable, "-c", "raise SystemExit('the licence has expired')")
    with pytest.raises(BookError, match="3 attempts: the licence has expired"):
        course.execute()
