"""Starts an IPython kernel that notes which files its cells use. `kernel` runs this file as a script."""

from __future__ import annotations

import os
import runpy
import sys
import traceback
from pathlib import Path
from typing import Any


def main() -> None:
    if not sys.flags.safe_path:
        del sys.path[0]  # this folder, whose modules would hide the author's
    from ipykernel.kernelapp import IPKernelApp

    app: Any = IPKernelApp.instance()
    try:
        app.initialize()
    except Exception:  # for example, a port is taken
        traceback.print_exc()
        os._exit(1)  # an ordinary exit can hang on the sockets that are open already
    tracer = runpy.run_path(str(Path(__file__).parents[1] / "caching" / "file_tracer.py"))
    tracer["watch"](os.environ.pop(tracer["VARIABLE"]))
    app.start()


if __name__ == "__main__":
    main()
