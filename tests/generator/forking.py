"""Runs a program's `main` in a new process, forked from a server that has imported Sphinx and Jupyter already.

Those imports are most of the time that a small build takes. Each process still starts with nothing of any book in it, and with
the test's current environment. On Windows each process starts afresh.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any

import bookstitch

TIMEOUT_S = 540  # only against a hang, so just below the limit of a whole test
PRELOADED = """
    jupyter_book.cli.main jupyter_book.config jupyter_book.sphinx sphinx_external_toc.events sphinx_book_theme
    sphinx_design.extension sphinxcontrib.bibtex myst_nb.sphinx_ext bookstitch.sphinx_engine.extension
    bookstitch.sphinx_engine.commands bookstitch.kernels.output_limit jupytext IPython.lib.lexers
"""


@cache
def cache_templates() -> None:
    """Compile each of a theme's templates once for all tests. That is half of the work of a small build."""
    from jinja2 import FileSystemBytecodeCache
    from sphinx import jinja2glue

    jinja2glue.SandboxedEnvironment = partial(jinja2glue.SandboxedEnvironment, bytecode_cache=FileSystemBytecodeCache())


@cache
def server() -> subprocess.Popen[str]:
    import_path = Path(bookstitch.__file__).parents[1]  # under `nox -s mutants`, this is not the installed copy
    variables = {**os.environ, "PYTHONUNBUFFERED": "1", "PYTHONPATH": str(import_path)}
    command = [sys.executable, "-P", __file__]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=variables)
    atexit.register(process.communicate)  # it ends when its input does
    return process


def run(module: str, arguments: Sequence[str], folder: Path) -> tuple[int, str]:
    """Return the program's status, and everything that it printed."""
    if not hasattr(os, "fork"):
        command = [sys.executable, "-c", f"import sys, {module}; sys.exit({module}.main())", *arguments]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(command, cwd=folder, encoding="utf8", errors="replace", timeout=TIMEOUT_S, check=False, **pipes)
        return done.returncode, done.stdout
    process = server()
    assert process.stdin
    assert process.stdout
    with tempfile.NamedTemporaryFile("r", encoding="utf8", errors="replace") as log:
        print(json.dumps([module, arguments, str(folder), dict(os.environ), log.name]), file=process.stdin, flush=True)
        return int(process.stdout.readline()), log.read()


def serve() -> list[Any]:
    """Answer each request with the status of a child. Only the children return, each with its request."""
    importlib.import_module("bookstitch.__main__").skip_iri_grammar()
    for name in (*PRELOADED.split(), *importlib.import_module("sphinx.application").builtin_extensions):
        with contextlib.suppress(ImportError):  # not every environment has Jupyter Book 1
            importlib.import_module(name)
    cache_templates()
    gc.freeze()  # or each child would copy all of this memory in its first collection
    for line in sys.stdin:
        if not (child := os.fork()):
            return json.loads(line)
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
    sys.exit()


def become(module: str, arguments: list[str], folder: str, variables: dict[str, str], log: str) -> int:
    """Do what `python -c` would."""
    signal.alarm(TIMEOUT_S)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(os.open(log, os.O_WRONLY | os.O_APPEND), 1)
    os.dup2(1, 2)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(variables)
    sys.argv[:] = ["-c", *arguments]
    sys.path[:0] = ["", *filter(None, variables.get("PYTHONPATH", "").split(os.pathsep))]
    return importlib.import_module(module).main()


if __name__ == "__main__":
    sys.exit(become(*serve()))
