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


def why_unsupported(node: Node) -> str | None:
    """Return the message for a node that Jupyter Book 2 cannot show, or None."""
    if node["type"] == "mystRole" and node["name"] == "demo":
        return "the role {demo} works only in Sphinx and Jupyter Book 1; show the cell with the directive {demo}"
    directive_name = node["name"].removeprefix("bookstitch-") if node["type"] in ("mystDirective", "mystRole") else None
    if node["type"] == "exercise":  # MyST's own, unless its title names a folder of modules
        titles = [child for child in node.get("children", []) if child["type"] == "admonitionTitle"]
        title_nodes = [descendant for title in titles for descendant in walk(title)]
        title_text = "".join(part.get("value", "") for part in title_nodes if part["type"] == "text")
        is_dotted_name = re.fullmatch(r"[a-z_]\w*(\.(?!py$)[a-z_]\w*)+", title_text)
        directive_name = "exercise" if is_dotted_name else None
    if directive_name not in REMEDIES:
        return None
    return f"bookstitch's {{{directive_name}}} works only in Sphinx and Jupyter Book 1; {REMEDIES[directive_name]}"
