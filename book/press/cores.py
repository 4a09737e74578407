"""Says how many processes this book's build, and the quick tests, should run side by side on this machine."""

from __future__ import annotations

import math
import os
from contextlib import suppress
from pathlib import Path

import psutil

WORKERS_MAX = 8
CONTAINER_MEMORY = Path("/sys/fs/cgroup/memory.max")  # a number of bytes, or "max"
CONTAINER_CPU = Path("/sys/fs/cgroup/cpu.max")  # "200000 100000" after `docker run --cpus=2`; the first may be "max"


def worker_count(*, gigabytes_each: float) -> int:
    """Return one worker for each core that we may use, or fewer if they would not fit into the memory."""
    core_count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    with suppress(OSError, ValueError):
        quota, period = map(int, CONTAINER_CPU.read_text("ascii").split())
        core_count = min(core_count, math.ceil(quota / period))
    memory_bytes = psutil.virtual_memory().total
    with suppress(OSError, ValueError):
        memory_bytes = min(memory_bytes, int(CONTAINER_MEMORY.read_text("ascii")))
    workers_that_fit = int(memory_bytes / 1e9 / gigabytes_each)
    return max(1, min(core_count, workers_that_fit, WORKERS_MAX))
