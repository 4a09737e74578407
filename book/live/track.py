"""What the pages of "Build your own" ask their Python."""

from __future__ import annotations

import byo


def judge(stage: str, sources: dict[str, str]) -> dict[str, str]:
    """Check a stage, and return the verdict as `exercise.js` shows it."""
    verdict = byo.judge(int(stage), sources)
    return {"outcome": "right" if verdict.passed else "wrong", "said": verdict.said, "picture": verdict.picture()}


def verdict(stage: int, sources: dict[str, str]) -> tuple[int, bool, str, str, str]:
    """Check a stage while the book is built, and return what `press.track` shows of the verdict."""
    found = byo.judge(stage, sources)
    return found.stage, found.passed, found.said, found.picture(), found.text()
