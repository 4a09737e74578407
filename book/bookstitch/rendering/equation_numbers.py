"""Gives a LaTeX environment one number, where both MyST and MathJax would number it.

MathJax's number stays, because `\\eqref` shows that one. Nothing can refer to MyST's, whose label is drawn at random.
"""

from __future__ import annotations

import re

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.config import Config

OWN_TAG = re.compile(r"\\tag\b")


def on_resolved(app: Sphinx, doctree: nodes.document, _docname: str) -> None:
    if getattr(app.builder, "math_renderer_name", None) != "mathjax":
        return
    for formula in doctree.findall(nodes.math_block):
        if "amsmath" in formula["classes"] and (is_numbered_by_mathjax(app.config) or OWN_TAG.search(formula.astext())):
            formula["number"] = None


def is_numbered_by_mathjax(config: Config) -> bool:
    """Whether the book has told MathJax to number equations."""
    options = getattr(config, "mathjax4_config", None) or config.mathjax3_config or {}
    return options.get("tex", {}).get("tags") in ("ams", "all")
