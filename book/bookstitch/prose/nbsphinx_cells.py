"""Obeys the marks that a Sphinx project's cells have for nbsphinx, whose place bookstitch has taken."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote

TOCTREE_MARKS = ("nbsphinx-toctree", "nbsphinx-gallery")  # a key of the metadata, with the options, or a tag
LINK = re.compile(r"(?<!!)\[([^\]\n]*)\]\(<?([^)>#\n]+)[^)\n]*\)")
HEADING = re.compile(r"^#+ +(.+)", re.MULTILINE)


def convert_cell(cell: dict[str, Any]) -> None:
    """Rewrite a cell for MyST-NB: remove it if it is hidden, and make a toctree of its links if it asks for one."""
    metadata = cell.setdefault("metadata", {})
    tags = metadata.get("tags", [])
    if metadata.get("nbsphinx") == "hidden":
        metadata["tags"] = [*tags, "remove-cell"]
    for mark in TOCTREE_MARKS:
        if cell["cell_type"] == "markdown" and (mark in metadata or mark in tags):
            options = metadata.get(mark)
            cell["source"] = toctree(cell["source"], options if isinstance(options, dict) else {})
            return


def toctree(source: str, options: dict[str, Any]) -> str:
    heading = HEADING.search(source)
    options = {"caption": heading[1], **options} if heading else options
    option_lines = [f":{name}:" if value is True else f":{name}: {value}" for name, value in options.items() if value is not False]
    entries = [f"{title} <{unquote(address)}>" if title else unquote(address) for title, address in LINK.findall(source)]
    return "\n".join(["```{toctree}", *option_lines, "", *entries, "```"])
