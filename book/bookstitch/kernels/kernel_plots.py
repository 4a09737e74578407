"""Describes each of Matplotlib's plots in words, and keeps the plot of an `interact` inside its widget.

`kernel_launcher` runs this file, in any Python from 3.8 on and without bookstitch.
"""

from __future__ import annotations

import sys
from typing import Any

DESCRIPTION = "bookstitch_description"  # in the metadata of a plot's output
DESCRIPTION_CHARS_MAX = 300


def describe(figure: Any) -> str:
    """Return a figure's titles and axes, as in `Cooling tea; x: minutes; y: °C`. That needs no translation."""
    phrases = [text.get_text() for text in figure.texts]
    for axes in figure.axes:
        phrases += [axes.get_title(side) for side in ("left", "center", "right") if hasattr(axes, "get_title")]
        phrases += [f"{name}: {label}" for name, label in (("x", axes.get_xlabel()), ("y", axes.get_ylabel())) if label]
    description = "; ".join(dict.fromkeys(filter(None, phrases)))
    return " ".join(description.split())[:DESCRIPTION_CHARS_MAX]


def add_descriptions(shell: Any) -> None:
    format_value = shell.display_formatter.format

    def format_with_description(value: Any, *arguments: Any, **options: Any) -> Any:
        data, metadata = format_value(value, *arguments, **options)
        is_figure = isinstance(value, getattr(sys.modules.get("matplotlib.figure"), "Figure", ()))
        if is_figure and (description := describe(value)):
            metadata[DESCRIPTION] = description
        return data, metadata

    shell.display_formatter.format = format_with_description


def keep_plots_in_widgets(shell: Any) -> None:
    enable_matplotlib = shell.enable_matplotlib

    def enable_by_full_name(*arguments: Any, **options: Any) -> Any:
        gui, backend = enable_matplotlib(*arguments, **options)
        if backend == "inline":  # ipywidgets shows a callback's plots only if the backend has its full name
            sys.modules["matplotlib"].rcParams["backend"] = "module://matplotlib_inline.backend_inline"
        return gui, backend

    shell.enable_matplotlib = enable_by_full_name
