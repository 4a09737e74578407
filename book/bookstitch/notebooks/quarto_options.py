"""Reads Quarto's further cell options, such as `fig-subcap`, and notes those that bookstitch does not support.

These lines stay in a cell's source, and so in the hash of its result, until `remove_option_lines` takes them out of the copy that
is run and shown. So a stored result holds whichever of them a release understands.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from bookstitch.notebooks.cell_options import (
    BLANK_CAPTION,
    OPTION_BLOCK,
    OPTION_VALUE,
    OPTIONS,
    UNSUPPORTED,
    set_option,
    switches_of_page,
    take_switches,
)
from bookstitch.notebooks.quarto_project import is_for_quarto, project_defaults
from bookstitch.prose.divs import attributes_of, is_hidden

ANY_OPTION = re.compile(rf"^# ?\| ?([a-zA-Z][\w.-]*) *:{OPTION_VALUE}", re.MULTILINE)  # nbdev's `#| export` has no colon
SUPPORTED = {
    *("fig-subcap", "tbl-subcap", "layout", "layout-ncol", "layout-nrow", "lst-label", "lst-cap", "code-summary"),
    *("fig.cap", "fig.subcap", "fig.alt"),  # knitr's spellings
}


def read_quarto_options(notebook: dict[str, Any], path: Path) -> None:
    """Give each code cell the switches and further options of its own, its page and its project. Raises `BookError`."""
    page_switches = switches_of_page(notebook, project_defaults(path))
    is_quartos = is_for_quarto(path)
    for cell in notebook["cells"]:
        if cell["cell_type"] == "code":
            take_switches(cell, page_switches)
            note_options(cell, is_quartos=is_quartos)
            label_folded_code(cell.get("metadata", {}), page_switches)


def note_options(cell: dict[str, Any], *, is_quartos: bool) -> None:
    """Copy a cell's further options into its metadata. Outside a Quarto book, an unknown option is a comment."""
    option_block = OPTION_BLOCK.match(cell["source"])
    for name, raw_value in ANY_OPTION.findall(option_block[0] if option_block else ""):
        if name in SUPPORTED:
            set_option(cell.setdefault("metadata", {}), name.replace(".", "-"), raw_value)
        elif is_quartos and name == "classes" and is_hidden(attributes_of(raw_value)):
            take_switches(cell, {"include": "false"})
        elif is_quartos:
            cell.setdefault("metadata", {}).setdefault(UNSUPPORTED, []).append(name)
    options = cell.get("metadata", {}).get(OPTIONS, {})
    is_numbered_by_label = is_quartos and options.get("label", "").startswith(("fig-", "tbl-"))
    if is_numbered_by_label or "subcaptions" in options:
        options["caption"] = options.get("caption") or BLANK_CAPTION


def label_folded_code(metadata: dict[str, Any], page_switches: dict[str, Any]) -> None:
    summary = metadata.get(OPTIONS, {}).get("code-summary") or page_switches.get("code-summary")
    if summary and "hide-input" in metadata.get("tags", ()):
        metadata["mystnb"] = {"code_prompt_show": str(summary), "code_prompt_hide": str(summary), **metadata.get("mystnb", {})}


def remove_option_lines(cell: Any) -> None:
    """Take the options that `note_options` has seen out of a cell's source, unless it has no code: an empty cell has no result."""
    option_block = OPTION_BLOCK.match(cell["source"])
    if not option_block or not (code := cell["source"][option_block.end() :]).strip():
        return
    seen_names = {*SUPPORTED, *cell["metadata"].get(UNSUPPORTED, ())}
    comments = ANY_OPTION.sub(lambda option: "" if option[1] in seen_names else option[0], option_block[0])
    if comments != option_block[0]:
        cell["source"] = (comments + code).lstrip("\r\n")
