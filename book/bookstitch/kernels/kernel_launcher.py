"""Starts an IPython kernel that notes which files its cells use. `kernel` runs this file as a script.

The Python may be the course's own: any version from 3.8 on, with ipykernel and without bookstitch.
"""

from __future__ import annotations

import gc
import importlib
import os
import runpy
import sys
import traceback
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import Any

EDITOR_MODULES = ("debugpy", "jedi")  # the debugger and the completer, which a kernel does without if it cannot import them
QUESTION_SIGN = "BOOKSTITCH_QUESTION_SIGN"  # the variable that names the file which `end_at_first_input` makes
SHARP_PLOTS = "BOOKSTITCH_SHARP_PLOTS"  # the variable that is set if the plots will be printed
POSIX_SHELLS = ("sh", "bash", "dash", "ksh", "zsh")
FLUSH_COMPLAINT = "IOStream.flush timed out"  # ipykernel prints it, and has no other hook for that event
INLINE_BACKEND = "module://matplotlib_inline.backend_inline"
GENERATOR = Path(__file__).parents[1]


class GeneratorFinder:
    """Lets a notebook import bookstitch's quizzes and figures in an environment that lacks bookstitch."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [str(GENERATOR.parent)]) if name == GENERATOR.name else None


def import_kernel() -> None:
    """Import ipykernel quickly. For a short notebook, that is most of the work."""
    gc.disable()  # imports make objects that stay alive
    modules: dict[str, Any] = sys.modules
    blocked_names = [name for name in EDITOR_MODULES if name not in modules]
    modules.update(dict.fromkeys(blocked_names))  # None in `sys.modules` makes an import fail
    with suppress(ImportError):  # ipykernel 5 has no debugger, and `main` repeats the first import with nothing blocked
        importlib.import_module("ipykernel.kernelapp")
        importlib.import_module("ipykernel.debugger")
    for name in blocked_names:
        del modules[name]  # a cell may import them
    gc.freeze()
    gc.enable()


def fork_kernels(arguments: list[str]) -> None:
    """Be a warm parent. Returns only in a fork."""
    os.environ["JPY_PARENT_PID"] = str(os.getpid())  # a kernel ends with this process; ipykernel reads that at its import
    os.environ["MPLBACKEND"] = os.environ.get("MPLBACKEND") or INLINE_BACKEND  # a kernel would set it too late for Matplotlib
    import_kernel()
    runpy.run_path(str(GENERATOR / "kernels" / "fork_server.py"))["serve"](*arguments)


def close_input_of_commands() -> None:
    """Give a `!command` an empty input. Otherwise `!unzip` would ask whether to replace a file, and wait for ever."""
    shell_module: Any = importlib.import_module("ipykernel.zmqshell")
    run_command = shell_module.system
    if os.name == "posix" and Path(os.environ.get("SHELL", "sh")).name in POSIX_SHELLS:
        shell_module.system = lambda command: run_command(f"exec </dev/null; {command}")


def end_at_first_input(kernel: Any, sign_file: Path) -> None:
    """Let `input` end the kernel. A cell that caught its exception would show a wrong result, or ask again for ever."""

    def end_kernel(*_arguments: object, **_options: object) -> None:
        sign_file.touch()
        os._exit(1)

    kernel.raw_input = kernel.getpass = end_kernel


def wait_for_slow_reader(iopub_thread: Any) -> None:
    """Let the kernel wait for a build that has fallen behind. By default, ZeroMQ drops the output, and tells nobody."""
    never_drop = importlib.import_module("zmq").XPUB_NODROP
    iopub_thread.schedule(lambda: iopub_thread.socket.set(never_drop, 1))  # only its own thread may touch a socket


def keep_text_of_slow_flushes() -> None:
    """Let a flush that gives up queue its text, and not complain in the page. That text would otherwise follow its cell's end.

    The flush needs its timeout: a log call flushes with its handler's lock, which a finalizer on the output's thread may wait for.
    """
    streams: Any = (sys.stdout, sys.stderr)
    if not all(hasattr(stream, "_buffer_lock") and hasattr(stream, "_flush") for stream in streams):  # as in ipykernel 6.9
        importlib.import_module("ipykernel.iostream").OutStream.flush_timeout = None  # a rare hang is loud, and a lost line is not
        return

    def replace_complaint(*words: object, **options: Any) -> None:
        if words != (FLUSH_COMPLAINT,):
            print(*words, **options)  # noqa: T201 (it is ipykernel's)
            return
        for stream in streams:
            if stream._buffer_lock.acquire(timeout=1):  # the waiting finalizer may have interrupted the holder of this lock
                stream._buffer_lock.release()
                stream._flush()

    vars(importlib.import_module("ipykernel.iostream"))["print"] = replace_complaint


def finish_last_reply(control_thread: Any) -> None:
    """At exit, ipykernel closes its output first. If this thread were still answering the shutdown, it would hang until a kill."""
    control_thread.stop()
    control_thread.join(1)


def if_it_fits() -> suppress:
    """Skip a hook into the internals of ipykernel or IPython if they have changed. The course chooses their versions."""
    return suppress(AttributeError, ImportError, TypeError)


def main() -> None:
    if not getattr(sys.flags, "safe_path", sys.flags.isolated):
        del sys.path[0]  # this folder, whose modules would hide the author's
    if sys.argv[1:2] == ["--parent"]:
        fork_kernels(sys.argv[2:])
    tracer = runpy.run_path(str(GENERATOR / "caching" / "file_tracer.py"))
    trace_log = os.environ[tracer["VARIABLE"]]
    tracer["note_packages"](trace_log)  # first of all, because the missing package may be ipykernel
    import_kernel()
    with if_it_fits():
        close_input_of_commands()
    from ipykernel.kernelapp import IPKernelApp

    app: Any = IPKernelApp.instance()
    try:
        app.initialize()
    except Exception:  # for example, a port is taken
        traceback.print_exc()
        os._exit(1)  # an ordinary exit can hang on the sockets that are open already
    with if_it_fits():
        wait_for_slow_reader(app.iopub_thread)
        keep_text_of_slow_flushes()
    if QUESTION_SIGN in os.environ:
        end_at_first_input(app.kernel, Path(os.environ.pop(QUESTION_SIGN)))
    plots = runpy.run_path(str(GENERATOR / "kernels" / "kernel_plots.py"))
    with if_it_fits():
        plots["add_descriptions"](app.shell)
    with if_it_fits():
        plots["keep_plots_in_widgets"](app.shell)
    if os.environ.pop(SHARP_PLOTS, None):
        with if_it_fits():
            plots["sharpen_plots"](app.shell)
    app.shell.bookstitch_widgets = runpy.run_path(str(GENERATOR / "widgets" / "in_kernel.py"))["Remote"](app.shell)
    sys.meta_path.append(GeneratorFinder())
    tracer["watch"](trace_log)
    startup_folder = str(GENERATOR / "caching" / "startup")  # traces each Python that a cell starts
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [startup_folder, os.environ.get("PYTHONPATH")]))
    app.start()
    with if_it_fits():
        finish_last_reply(app.control_thread)


if __name__ == "__main__":
    main()
