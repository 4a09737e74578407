"""However a program ends, the order that it had taken is finished by the next one: its end is not the failure of a function."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

PROGRAM = Path(__file__).parents[1] / "support" / "ending_program.py"
WAYS = {
    "asyncio.run": signal.SIGINT,
    "a block around the runtime": signal.SIGINT,
    "a runner": signal.SIGINT,
    "a task group": signal.SIGINT,
    "uvloop": signal.SIGINT,
    "every task is cancelled": signal.SIGTERM,
    "an exit in a handler": signal.SIGTERM,
    "an interrupted body": signal.SIGINT,
    "a process pool": signal.SIGINT,
    "a body that answers when it is cancelled": signal.SIGINT,
    "a body that fails when it is cancelled": signal.SIGINT,
    "without async code": signal.SIGINT,
    "an exit in a handler, without async code": signal.SIGTERM,
    "a block without async code": signal.SIGINT,
}


@pytest.mark.parametrize("way", WAYS)
def test_an_order_survives_the_end_of_its_program(way: str, tmp_path: Path) -> None:
    command = [sys.executable, str(PROGRAM), str(tmp_path / "orders")]
    with subprocess.Popen([*command, way], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, process_group=0) as first:
        assert first.stdout is not None
        assert first.stdout.readline() == "begun\n"
        os.killpg(first.pid, WAYS[way])  # as a terminal does: to everything that the program has started
        try:
            said, _ = first.communicate(timeout=60)
        except subprocess.TimeoutExpired:
            os.killpg(first.pid, signal.SIGKILL)
            raise
    assert said == ""
    second = subprocess.run([*command, "finish"], capture_output=True, text=True, timeout=60)
    assert second.stdout == "payment unknown, order-7 is baked\n", second.stderr
