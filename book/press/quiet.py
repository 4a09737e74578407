"""Keeps the output of this book's build short: its phases, its demos and its result. `-v` shows Sphinx's progress too."""

from __future__ import annotations

import logging
import os
import sys
from functools import partial
from typing import Any

from jupyter_cache.executors.utils import single_nb_execution
from myst_nb.core.execute import direct
from sphinx.application import Sphinx
from sphinx.util.logging import NAMESPACE

WANTED_LOGGERS = tuple(f"{NAMESPACE}.{name}" for name in ("bookstitch", "press", "sphinx.application"))  # the last has the result


def install(app: Sphinx) -> None:
    if app.verbosity:
        return
    for handler in logging.getLogger(NAMESPACE).handlers:
        handler.addFilter(is_wanted)
    # The kernels of MyST-NB's pages listen on loopback, and would warn at every start that this is not encrypted.
    direct.single_nb_execution = partial(single_nb_execution, extra_arguments=["--IPKernelApp.log_level=40"])
    command_line = sys.modules.get("jupyter_book.cli.main")
    if command_line and os.environ.get("NOX_CURRENT_SESSION"):
        drop_advice(command_line)


def drop_advice(command_line: Any) -> None:
    """Leave it to nox to say how to read the book. Jupyter Book says to open it as a file, where no live figure can run."""
    show_box = command_line._message_box

    def show_other_boxes(message: str, *arguments: Any, **options: Any) -> Any:
        return None if "file://" in message else show_box(message, *arguments, **options)

    command_line._message_box = show_other_boxes


def is_wanted(record: logging.LogRecord) -> bool:
    is_own_line = record.name.startswith(WANTED_LOGGERS) and bool(record.msg)
    lists_new_files = record.getMessage().startswith("bookstitch: joined the site")  # this book has no private file
    return (is_own_line and not lists_new_files) or record.levelno > logging.INFO
