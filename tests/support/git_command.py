"""Runs git for a test. The README asks only for Python, so on a machine without git that test is skipped."""

import shutil
import subprocess
from functools import cache
from pathlib import Path

import pytest


def git(folder: Path, *arguments: str) -> str:
    """Run git in a folder, and return what it printed."""
    if not has_git():
        pytest.skip("needs git")
    options = ["-c", "user.name=A", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false"]
    return subprocess.run(["git", *options, *arguments], cwd=folder, capture_output=True, encoding="utf8", check=True).stdout


@cache
def has_git() -> bool:
    """Whether git works. A Mac without Apple's developer tools has a `git` that only offers to install them."""
    return bool(shutil.which("git")) and subprocess.run(["git", "--version"], capture_output=True, check=False).returncode == 0
