"""Runs long work in slices of time, so that the event loop can do other things in between: answer web requests, run executions.

Long work is written as a generator, which yields wherever other code may run. Its driver takes steps until a slice is used up, and
then lets the loop turn. So the work itself has no ``await``, and nothing else runs between two yields.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

SLICE_S = 0.01


class Slices:
    """Tells when a slice of time is used up, and lets the event loop turn."""

    __slots__ = ("_ends_at_s", "_loop")

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._ends_at_s = self._loop.time() + SLICE_S

    @property
    def is_used_up(self) -> bool:
        return self._loop.time() >= self._ends_at_s

    async def turn(self) -> None:
        """Let the event loop run everything that is ready, then begin a new slice."""
        await asyncio.sleep(0)
        self._ends_at_s = self._loop.time() + SLICE_S

    async def run(self, steps: Iterable[None]) -> None:
        """Take all steps, and let the event loop turn whenever a slice is used up."""
        for _ in steps:
            if self.is_used_up:
                await self.turn()
