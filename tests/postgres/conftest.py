"""Each test gets a schema of its own on a real server, and may start workers in processes of their own."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import databases
import nodes
import pytest


@pytest.fixture
def db(monkeypatch: pytest.MonkeyPatch) -> databases.Schema:
    monkeypatch.setattr(nodes, "PATIENCE_S", 180.0)
    return databases.Schema()


@pytest.fixture
def spawn() -> Iterator[Callable[[str], subprocess.Popen[str]]]:
    started: list[subprocess.Popen[str]] = []

    def start(url: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-m", "durable", "worker", "--store", url, "--app", "postgres_app.py"]
        environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
        started.append(worker := subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True))
        assert "worker" in (line := worker.stdout.readline()) and "hunter2" not in line
        return worker

    yield start
    for worker in started:
        worker.kill()
        worker.communicate()
