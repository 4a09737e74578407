"""What a test needs, and a browser's Python or another system lacks: there the test is skipped, and says why."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from durable.os_compat import LINUX, WINDOWS
from durable.world import IN_BROWSER

threads = pytest.mark.skipif(IN_BROWSER, reason="a browser's Python has no threads")
sockets = pytest.mark.skipif(IN_BROWSER, reason="a browser's Python has no sockets")
disk = pytest.mark.skipif(IN_BROWSER, reason="a browser's Python has no RocksDB")
posix = pytest.mark.skipif(WINDOWS, reason="Windows has no fork, no signals to send, no modes of files and no sh")
linux = pytest.mark.skipif(not LINUX, reason="only Linux has /proc and containers")
clone = pytest.mark.skipif(
    not shutil.which("git") or not (Path(__file__).parents[2] / ".git").exists(), reason="needs git, and a clone of the repository"
)
