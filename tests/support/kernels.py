"""A real Jupyter kernel that a test drives cell by cell."""

from __future__ import annotations

import os
import re
import sys
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

PATIENCE_S = 120


@dataclass
class Output:
    """What a cell has shown."""

    printed: str = ""
    stderr: str = ""
    error: str = ""
    """The traceback, without colours."""
    notices: list[str] = field(default_factory=list)
    """The library's notices, whether they were displayed or went to standard error."""

    def note(self, text: str) -> None:
        self.notices += [line.removeprefix("durable: ") for line in text.splitlines() if line.startswith("durable: ")]


class Kernel:
    """Runs in ``folder``, which also gets its IPython profile. Close it at the end."""

    def __init__(self, folder: Path) -> None:
        jupyter_client = pytest.importorskip("jupyter_client", reason="the extra `book` is not installed")
        # Jupyter releases the ports that it picks, and another test may take one.
        sockets = {"transport": "ipc", "ip": f"@kernel-{uuid.uuid4().hex}"} if sys.platform == "linux" else {}
        self._manager = jupyter_client.KernelManager(**sockets)
        self._manager.start_kernel(cwd=str(folder), env={**os.environ, "IPYTHONDIR": str(folder / "ipython")})
        self._client = self._manager.client()
        self._client.start_channels()
        self._client.wait_for_ready(PATIENCE_S)

    def interrupt(self, code: str, *, at: str) -> Output:
        """Run a cell, and press the interrupt button when it prints this text."""
        return self.run(code, may_raise=True, on_text={at: self._manager.interrupt_kernel})

    def run(self, code: str, *, may_raise: bool = False, on_text: Mapping[str, Callable[[], object]] = {}) -> Output:
        """Run a cell. ``on_text`` says what to do when it prints certain texts."""
        output = Output()

        def hear(message: dict[str, Any]) -> None:
            content = message["content"]
            if message["msg_type"] == "error":
                output.error += re.sub(r"\x1b\[[\d;]*m", "", "\n".join(content["traceback"]))
            elif message["msg_type"] == "stream" and content["name"] == "stderr":
                output.stderr += content["text"]
                output.note(content["text"])
            elif message["msg_type"] == "display_data":
                output.note(content["data"].get("text/plain", ""))
            elif message["msg_type"] == "stream":
                output.printed += content["text"]
            for text, act in on_text.items():
                if text in content.get("text", ""):
                    act()

        self._client.execute_interactive(code, output_hook=hear, timeout=PATIENCE_S, stop_on_error=False)
        assert may_raise or not output.error, output.error
        output.printed = output.printed.strip()
        return output

    def close(self) -> None:
        """Kill the kernel, as a crash would."""
        self._client.stop_channels()
        if self._manager.has_kernel:
            self._manager.shutdown_kernel(now=True)
