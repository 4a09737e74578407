"""Calls one function for a directive, in a process of its own: `python child.py FOLDER`.

So a result cannot depend on the pages that were read before it, and a function that crashes does not take the build with it.
The folder has the file `request`, and receives `answer`. Both are JSON. The process may be the fork of a warm parent, which has
run only this script.
"""

from __future__ import annotations

import atexit
import importlib
import json
import os
import sys


def fork_children(arguments: list[str]) -> None:
    """Be a warm parent. Returns only in a fork, which is traced from then on."""
    import runpy

    generator = os.path.dirname(os.path.dirname(__file__))
    tracer = runpy.run_path(os.path.join(generator, "caching", "file_tracer.py"))
    runpy.run_path(os.path.join(generator, "kernels", "fork_server.py"))["serve"](*arguments)
    tracer["watch"](os.environ[tracer["VARIABLE"]])


def main(folder: str) -> None:
    with open(os.path.join(folder, "request"), encoding="utf8") as file:
        request = json.load(file)
    sys.path[:] = request["path"]
    module_name, _, function_name = request["function"].rpartition(".")
    try:
        function = getattr(importlib.import_module(module_name), function_name)
        answer = json.dumps({"value": function(*request["arguments"])})
    except SystemExit as error:
        answer = json.dumps({"error": f"it ended with sys.exit({error})"})
    except Exception as error:
        answer = json.dumps({"error": f"{type(error).__name__}: {error}"})
    with open(os.path.join(folder, "answer"), "w", encoding="utf8") as file:
        file.write(answer)
    atexit._run_exitfuncs()  # `os._exit` skips them
    os._exit(0)  # an ordinary exit would wait for any thread that the function has left running


if __name__ == "__main__":
    if sys.argv[1] == "--parent":
        fork_children(sys.argv[2:])
    main(sys.argv[1])
