"""Traces say where the time goes. Each adds its part to a result file, and is named on the command line like a workload."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench import commit, profile

TRACES: dict[str, Callable[[dict[str, Any], Path], None]] = {"PROFILE": profile.add, "COMMIT": commit.add}
"""By name: given the document, and a folder that is on a real disk."""
