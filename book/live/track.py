"""What the pages of "Build your own" ask their Python."""

from __future__ import annotations

import byo


def judge(stage: str, sources: dict[str, str]) -> dict[str, str]:
    """Check a stage, and return the verdict as `exercise.js` shows it."""
    verdict = byo.judge(int(stage), sources)
    return {"outcome": "right" if verdict.passed else "wrong", "said": verdict.said, "picture": verdict.picture()}
