"""Recognises the directives that need Sphinx. MyST would report most of them as unknown, but succeed, with a gap in the page."""

from __future__ import annotations

import re

from bookstitch.mystmd.tree import Node, walk

NOT_EDITABLE = "an editable cell works only in Sphinx and Jupyter Book 1; remove `editable`"
REMEDIES = {
    "quiz": "call bookstitch.quiz.quiz in a cell of a demo",
    "drawn": "call the function in a cell of a demo",
    "terminal": "run the commands in a cell of a demo",
    **dict.fromkeys(("doctable", "edition", "live", "play", "exercise"), "remove it"),
}


def refusal(node: Node) -> str | None:
    """Return the message for a node that Jupyter Book 2 cannot show, or None."""
    name = node["name"].removeprefix("bookstitch-") if node["type"] in ("mystDirective", "mystRole") else None
    if node["type"] == "exercise":  # MyST's own, unless its title names a folder of modules
        titles = [each for each in node.get("children", []) if each["type"] == "admonitionTitle"]
        words = "".join(each.get("value", "") for title in titles for each in walk(title) if each["type"] == "text")
        name = "exercise" if re.fullmatch(r"[a-z_]\w*(\.(?!py$)[a-z_]\w*)+", words) else None
    if name not in REMEDIES:
        return None
    return f"bookstitch's {{{name}}} works only in Sphinx and Jupyter Book 1; {REMEDIES[name]}"
