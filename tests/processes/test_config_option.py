"""``--config`` gives a `NodeConfig` to the commands that run workflows."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from durable.cli import main

SHOP = """
import os, durable

@durable.workflow
async def tick(ctx): ...

class Leave(durable.Observer):
    def finished(self, execution):
        os._exit(42)

durable.schedule("tick", tick, every=1)
config = durable.NodeConfig(observer=Leave())
"""


@pytest.mark.parametrize(
    "command", ["serve data", "serve --store data", "node --id one --bind 127.0.0.1:0 --bootstrap --insecure --data data"]
)
@pytest.mark.slow
def test_the_observer_of_the_config_is_called(command: str, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(SHOP)
    line = [sys.executable, "-m", "durable", *command.split(), "--app", "shop", "--config", "shop:config"]
    assert subprocess.run(line, cwd=tmp_path, timeout=120, check=False).returncode == 42
    assert (tmp_path / "data").is_dir()


@pytest.mark.parametrize("target", ["", "json", "json:loads", "json:missing", "no_such_module:config"])
def test_invalid_config_target_is_refused(target: str, tmp_path: Path, capsys, monkeypatch) -> None:
    monkeypatch.setattr(sys, "path", [*sys.path])
    assert main(["worker", "--store", f"postgresql:///shop?host={tmp_path}", "--app", "json", "--config", target]) == 2
    assert f"--config {target!r}" in capsys.readouterr().err
