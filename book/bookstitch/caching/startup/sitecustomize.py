"""Python runs this at its start if the folder is on PYTHONPATH. It starts `file_tracer`, and then steps aside."""

import os
import sys

startup_folder = os.path.dirname(__file__)
sys.path[:] = [entry for entry in sys.path if entry != startup_folder]

if hasattr(sys, "addaudithook"):  # a command may start a Python older than 3.8
    from importlib.machinery import SourceFileLoader

    # By its path, because this Python may be another one, which cannot import bookstitch.
    tracer = type(sys)("file_tracer")
    SourceFileLoader(tracer.__name__, os.path.join(os.path.dirname(startup_folder), "file_tracer.py")).exec_module(tracer)
    if os.environ.get(tracer.VARIABLE):
        tracer.watch(os.environ[tracer.VARIABLE])

this_module = sys.modules.pop(__name__)
try:
    import sitecustomize  # type: ignore[import-not-found, unused-ignore]  # noqa: F401 (the system's own, which this one hides)
except ImportError:
    sys.modules[__name__] = this_module
