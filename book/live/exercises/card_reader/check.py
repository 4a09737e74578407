"""Whether a card is charged once, although its reader cannot recognise a repetition."""

from __future__ import annotations

from types import ModuleType

import shop
from bookstitch.cell import Wrong
from exercises.runs import everywhere


def check(code: ModuleType) -> str:
    ending, worlds, problems = everywhere(code.checkout, 4200, shop.begin)
    if worlds[0].receipts != 1:
        raise Wrong(f"Even without a crash there are {worlds[0].receipts} receipts, and not one. The workflow ends as {ending}")
    if any(world.receipts > 1 for world in worlds):
        raise Wrong("The process died when the card was charged, before the journal knew it. The next one charged it again.")
    if any("OutcomeUnknown" in problem for problem in problems):
        raise Wrong("The card is not charged twice. But after a crash the workflow fails with `OutcomeUnknown`, and nobody looks.")
    if not all(world.receipts for world in worlds):
        raise Wrong("The process died before the card was charged. The workflow treats it as paid, and there is no receipt.")
    if problems:
        raise Wrong(f"A crash changes how the workflow ends. {problems[0]}")
    return "When the workflow cannot know whether the card was charged, a person looks before it is charged again."
