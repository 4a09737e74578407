"""Describes each of Matplotlib's plots in words, draws it sharp enough to print, and keeps the plot of an `interact` in its widget.

`kernel_launcher` runs this file, in any Python from 3.8 on and without bookstitch.
"""

from __future__ import annotations

import sys
from functools import partial
from importlib import import_module
from typing import Any

DESCRIPTION = "bookstitch_description"  # in the metadata of a plot's output
DESCRIPTION_CHARS_MAX = 300
IS_SHARP = "bookstitch_sharp"  # in the metadata of a PNG: its width is there only because it has twice the pixels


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


def sharpen_plots(shell: Any) -> None:
    """Draw a PNG with twice the pixels and the same size in the page, while `shell.bookstitch_sharp_plots` is true.

    IPython's option `retina` would not do: turning it off for a slider's states would lose a format that the notebook chose.
    """
    pylabtools = import_module("IPython.core.pylabtools")
    formatter = shell.display_formatter.formatters["image/png"]
    find_printer = formatter.lookup

    def draw_sharp(figure: Any, fmt: str, **options: Any) -> Any:
        drawing = pylabtools.retina_figure(figure, **options)
        # A height would not follow the author's own width.
        return drawing and (drawing[0], {"width": drawing[1]["width"], IS_SHARP: True})

    def find_sharp_printer(value: Any) -> Any:
        printer = find_printer(value)
        is_plain = getattr(printer, "func", None) is pylabtools.print_figure and "dpi" not in printer.keywords
        return partial(draw_sharp, **printer.keywords) if is_plain and shell.bookstitch_sharp_plots else printer

    formatter.lookup = find_sharp_printer
    shell.bookstitch_sharp_plots = True


def keep_plots_in_widgets(shell: Any) -> None:
    enable_matplotlib = shell.enable_matplotlib

    def enable_by_full_name(*arguments: Any, **options: Any) -> Any:
        gui, backend = enable_matplotlib(*arguments, **options)
        if backend == "inline":  # ipywidgets shows a callback's plots only if the backend has its full name
            sys.modules["matplotlib"].rcParams["backend"] = "module://matplotlib_inline.backend_inline"
        return gui, backend

    shell.enable_matplotlib = enable_by_full_name
