"""Says which notebooks a build runs. The build asks here, and so do the messages that announce it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from bookstitch.config.rules import is_number
from bookstitch.notebooks.discovery import Notebook
from bookstitch.notebooks.values import places_in

MYST_NB_TIMEOUT_S = 30  # its default, which Jupyter Book passes on as if the author had chosen it
UNLIMITED_S = 7 * 86_400


@dataclass(frozen=True)
class RunRules:
    """The options of a book that decide whether a chapter runs."""

    run: bool | str  # `bookstitch_run`
    mode: str  # MyST-NB's `execution_mode`
    excluded_patterns: Sequence[str]  # MyST-NB's `execution_excludepatterns`

    def will_run(self, notebook: Notebook) -> bool:
        """Whether a build without earlier results runs a demo or a chapter."""
        if not notebook.is_chapter:
            return not notebook.saved
        if not self.asks_for(notebook) or any(map(notebook.path.match, self.excluded_patterns)):
            return False
        has_code = any(cell["source"].strip() for cell in notebook.code_cells) or bool(places_in(notebook.content["cells"]))
        return has_code and not notebook.saved and self.mode_of(notebook) != "off"

    def asks_for(self, chapter: Notebook) -> bool:
        """Apply `bookstitch_run`. With False, not even a notebook's own metadata can ask for a run."""
        cells_with_outputs = [cell for cell in chapter.code_cells if cell.get("outputs")]
        if self.run == "empty":  # nbsphinx's rule
            own_options = chapter.content["metadata"].get("nbsphinx")
            never_runs = isinstance(own_options, dict) and own_options.get("execute") == "never"
            return not cells_with_outputs and not never_runs
        if self.run == "auto":  # MyST-NB's rule
            return len(cells_with_outputs) < len(chapter.code_cells) or self.mode_of(chapter) != "auto"
        return bool(self.run)

    def mode_of(self, chapter: Notebook) -> str:
        return str(execution_option(chapter, "mode", self.mode))


def myst_nb_timeout_s(chapter: Notebook, books_cell_s: float | None) -> float:
    """Return the time that the author has told MyST-NB to allow for a whole chapter, or 0. MyST-NB's limit is for each cell."""
    cell_s = execution_option(chapter, "timeout", "unset" if books_cell_s == MYST_NB_TIMEOUT_S else books_cell_s)
    if cell_s is None:
        return UNLIMITED_S
    if not is_number(cell_s):
        return 0
    return float(cell_s) * len(chapter.code_cells) if cell_s > 0 else UNLIMITED_S


def execution_option(chapter: Notebook, name: str, books_value: Any) -> Any:
    """Return one of MyST-NB's `execution_*` options. A notebook can override it in two places of its metadata."""
    for section, key in (("mystnb", f"execution_{name}"), ("execution", name)):
        options = chapter.content["metadata"].get(section)
        if isinstance(options, dict) and key in options:
            return options[key]
    return books_value
