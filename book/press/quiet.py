"""Keeps the output of this book's build short: its phases, its demos and its result. `-v` shows Sphinx's progress too."""

from __future__ import annotations

import logging
from functools import partial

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


def is_wanted(record: logging.LogRecord) -> bool:
    is_own_line = record.name.startswith(WANTED_LOGGERS) and bool(record.msg)
    return is_own_line or record.levelno > logging.INFO
