"""What the pages of "Build your own" ask their Python."""

from __future__ import annotations

import byo
from byo.stages import progress


def judge(stage: str, sources: dict[str, str]) -> dict[str, object]:
    """Check a stage. Return the verdict as `exercise.js` shows it, and for `passed.js` the stages that were passed on the way."""
    verdict = byo.judge(int(stage), sources)
    passed = [each.stage for each in progress(byo.STAGES[int(stage)].files, sources, int(stage)) if each.passed]
    return {"outcome": "right" if verdict.passed else "wrong", "said": verdict.said, "picture": verdict.picture(), "passed": passed}


def verdict(stage: int, sources: dict[str, str]) -> tuple[int, bool, str, str, str]:
    """Check a stage while the book is built, and return what `press.track` shows of the verdict."""
    found = byo.judge(stage, sources)
    return found.stage, found.passed, found.said, found.picture(), found.text()
