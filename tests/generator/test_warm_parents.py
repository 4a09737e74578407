"""A kernel that is forked from a warm parent is like a new one, and no parent outlives its build."""

import json
import signal
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

import psutil
import pytest
from bookmaker import code
from bookstitch.kernels import early_start, parents
from bookstitch.problems import BookError
from bookstitch.rendering.directive_cache import CHILD
from coursemaker import Course
from lessons import PAUSE, Lessons

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="only Linux has warm parents")]

IMPORTS = "import numpy as np\nimport pandas as pd\nimport matplotlib.pyplot as plt"
IS_WARM = "import psutil\nprint('--parent' in psutil.Process().cmdline())"
PARENT_ID = "import os\nprint(os.getppid())"
FIGURES = """
import json, os
def one():
    json.mark = getattr(json, "mark", 0) + 1
    return f"{json.mark} {os.getppid()}"
two = one
"""
STATE = """
import gc, inspect, json, os, signal, sys, tempfile, threading
of_this_run = ("BOOKSTITCH_", "IPYTHONDIR", "JPY_PARENT_PID", "PYTEST_")
print(json.dumps({
    "variables": {name: name.startswith(of_this_run) or value for name, value in os.environ.items()},
    "path": [folder for folder in sys.path if not folder.endswith("ipython")],
    "arguments": [argument for argument in sys.argv if not argument.endswith(".json")],
    "folder": os.getcwd(),
    "depth": len(inspect.stack(0)),
    "signals": [repr(signal.getsignal(number)) for number in (signal.SIGTERM, signal.SIGCHLD)],
    "leads a session": os.getsid(0) == os.getpid(),
    "thread's id": threading.main_thread().native_id == os.getpid(),
    "collects": gc.isenabled(),
    "pandas": [line for line in pd.describe_option(_print_desc=False).splitlines() if "currently" in line],
    "matplotlib": str(plt.rcParams),
    "numpy": str(np.get_printoptions()),
}))
"""


@pytest.fixture
def course(tmp_path):
    return Lessons(tmp_path / "course")


@pytest.fixture
def packages(course, tmp_path):
    """The folder of packages of the course's own environment, in which a stand-in hides the real package."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path / "environment"], check=True)
    [folder] = tmp_path.glob("environment/lib/python*/site-packages")
    (folder / "kernel.pth").write_text(sysconfig.get_path("purelib") + "\n")
    (folder / "__pycache__").mkdir()
    course.options["python"] = str(tmp_path / "environment")
    return folder


def wait_until_gone(*processes):
    """An orphan may stay as a zombie, if nobody reaps it."""
    for process in processes:
        deadline = time.monotonic() + 60
        try:
            while process.status() != psutil.STATUS_ZOMBIE:
                assert time.monotonic() < deadline, process.cmdline()
                time.sleep(0.01)
        except psutil.NoSuchProcess:
            pass


def rerun(course, *sources):
    course.chapter("lesson", *map(code, sources))
    course.execute(force=True)
    return course.printed("lesson")


def test_lessons_with_the_same_imports_share_a_parent_and_no_random_numbers(course):
    for name in ("one", "two"):
        course.chapter(
            name,
            code(IMPORTS),
            code(IS_WARM),
            code(PARENT_ID),
            code(f"import random\nprint(np.random.rand(), random.random()) # {name}"),
        )
    course.execute()
    first, second = (course.printed(name).split() for name in ("one", "two"))
    assert first[0] == "True"
    assert first[1] == second[1]
    assert set(first[2:]).isdisjoint(second[2:])


def test_lesson_sees_what_it_would_in_a_new_kernel(course, monkeypatch):
    warm_state, is_warm = rerun(course, IMPORTS, STATE, IS_WARM).splitlines()
    monkeypatch.setattr(parents.Parent, "fork", lambda *_: None)
    cold_state, is_also_warm = rerun(course, IMPORTS, STATE, IS_WARM).splitlines()
    assert (is_warm, is_also_warm) == ("True", "False")
    assert json.loads(warm_state) == json.loads(cold_state)


def test_no_module_remembers_the_parents_folder_or_id(course):
    search = """
import os, sys, psutil
traces = (os.getppid(), psutil.Process().parent().cwd())
found = [(name, key) for name, module in list(sys.modules.items()) for key, value in vars(module).items()
         if type(value) in (int, str) and value in traces and name != "__main__"]
print(found)
"""
    assert rerun(course, IMPORTS, search) == "[]"


def test_log_counts_its_time_from_the_kernels_start(course):
    age = "import logging, time\nprint(time.time() - logging.makeLogRecord({}).relativeCreated / 1000)"
    with parents.kept_alive():
        rerun(course, age)
        second_run_began = time.time()
        assert float(rerun(course, age)) > second_run_began


def test_spawned_pool_finds_the_module_beside_the_lesson(course):
    course.write("helpers.py", "def double(number):\n    return 2 * number\n")
    pool = "import multiprocessing, helpers\nwith multiprocessing.get_context('spawn').Pool(1) as pool:\n"
    pool += "    print(pool.apply_async(helpers.double, [21]).get(60))"
    assert rerun(course, IMPORTS, pool, IS_WARM).split() == ["42", "True"]


@pytest.mark.parametrize(
    ("stand_in", "printed"),
    [
        ("__version__ = '2.0.0'", "True"),
        ("__version__ = '1.26.4'", "False"),
        ("__version__ = '2.0.0'\nprint('hello')", "hello\nFalse"),
        ("__version__ = '2.0.0'\nimport warnings\nwarnings.warn('old', DeprecationWarning, stacklevel=2)", "False"),
        ("__version__ = '2.0.0'\nimport threading\nthreading.Thread(target=threading.Event().wait, daemon=True).start()", "False"),
        ("__version__ = '2.0.0'\nimport sys\nassert '--parent' not in sys.argv", "False"),
    ],
    ids=["plain", "old", "prints", "deprecated", "thread", "fails"],
)
def test_kernel_is_new_if_the_import_leaves_a_doubt(course, packages, stand_in, printed):
    (packages / "numpy.py").write_text(stand_in)
    assert rerun(course, "import numpy", IS_WARM).endswith(printed)


def test_kernel_is_new_if_a_package_imports_a_module_of_the_authors(course, packages):
    (packages / "numpy.py").write_text("__version__ = '2.0.0'\nimport optional_speedups")
    course.write("library/optional_speedups.py", "")
    course.options["sources"] = ["library"]
    assert rerun(course, "import numpy", IS_WARM) == "False"


def test_parent_is_replaced_after_a_package_has_changed(course, packages):
    with parents.kept_alive():
        old_parent = psutil.Process(int(rerun(course, "import numpy", PARENT_ID)))
        (packages / "numpy.py").write_text("__version__ = '9.0.0'")
        assert rerun(course, "import numpy", "print(numpy.__version__)") == "9.0.0"
        assert rerun(course, "import numpy", "print(numpy.__version__)", IS_WARM).split() == ["9.0.0", "True"]
        wait_until_gone(old_parent)


def test_parent_is_replaced_after_it_was_killed(course):
    with parents.kept_alive():
        old_parent = psutil.Process(int(rerun(course, PARENT_ID)))
        old_parent.kill()
        wait_until_gone(old_parent)
        assert rerun(course, IS_WARM) == "True"


def test_kernel_is_new_if_its_parent_does_not_answer(course, monkeypatch):
    with parents.kept_alive():
        parent = psutil.Process(int(rerun(course, PARENT_ID)))
        parent.suspend()
        with monkeypatch.context() as impatience:
            impatience.setattr(parents, "ANSWER_TIMEOUT_S", 0.1)
            printed = rerun(course, IS_WARM)
        parent.resume()
        assert printed == "False"
        assert rerun(course, PARENT_ID) == str(parent.pid)
        wait_until_gone(*parent.children())


def test_parent_that_was_used_least_recently_makes_room(course, monkeypatch):
    monkeypatch.setattr(parents, "PARENTS_MAX", 2)

    def parent_in(term):
        monkeypatch.setenv("TERM_NAME", term)
        return psutil.Process(int(rerun(course, PARENT_ID)))

    with parents.kept_alive():
        spring, summer, _, _ = map(parent_in, ["spring", "summer", "spring", "autumn"])
        wait_until_gone(summer)
        assert parent_in("spring") == spring


def test_owner_has_no_limit_for_the_parents_that_it_outlives(tmp_path):
    variables = {"BOOKSTITCH_TRACE": str(tmp_path / "trace")}
    with parents.kept_alive():
        for number in range(140):  # more than a socket's backlog
            parent = parents.Parent([sys.executable, "-S", "-P", str(CHILD)], [], {"NUMBER": str(number)})
            fork = parent.fork([str(tmp_path)], tmp_path, variables, tmp_path / "console")
            assert fork.wait() == 1  # the child fails, since its folder lacks the file `request`


def test_mended_copy_of_a_failed_run_passes(course):
    course.chapter("lesson", code("print(flow)"))
    with pytest.raises(BookError, match="NameError"):
        course.execute()
    failed_copy = json.loads((course.settings.cache / "failed/lesson.ipynb").read_bytes())
    failed_copy["cells"][0].update(source="print(42)", outputs=[])
    course.write("lesson.ipynb", json.dumps(failed_copy))
    course.execute()
    assert course.printed("lesson") == "42"


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_nothing_outlives_a_build_that_is_stopped(course, signal_number):
    course.chapter("lesson", code("import subprocess\nsleeper = subprocess.Popen(['sleep', '100'])"), code(PAUSE))
    with course.paused_process() as (process, kernel_id):
        folder = Path(psutil.Process(kernel_id).parent().cwd())
        descendants = psutil.Process(process.pid).children(recursive=True)
        assert len(descendants) == 3  # the parent, the kernel and its command
        process.send_signal(signal_number)
        wait_until_gone(psutil.Process(process.pid), *descendants)
        assert not folder.exists()


def test_build_starts_the_last_parent_early_only_after_a_notebook_was_saved(course):
    rerun(course, "import numpy")
    with parents.kept_alive():
        early_start.start_last_parent(course.root, is_preview=False)
        assert not parents.STARTED
        course.chapter("lesson", code("import numpy"), code(PARENT_ID))
        early_start.start_last_parent(course.root, is_preview=False)
        [early_parent] = parents.STARTED
        course.execute()
    assert course.printed("lesson") == str(early_parent.pid)


def test_directives_share_a_parent_and_no_module(tmp_path):
    course = Course(tmp_path)
    course.configure(workers=1)
    course.write("code/figures.py", FIGURES)
    course.page("index", "# Figures\n" + "".join(f"```{{drawn}} figures.{name}\n:folder: code\n```\n" for name in ("one", "two")))
    course.write("conf.py", (tmp_path / "conf.py").read_text() + "\nimport os\nprint('build', os.getpid())")
    build_output = course.build().text
    first, second = (text.strip("'") for text in course.texts("index", ".drawn"))
    mark, parent_id = first.split()
    assert (mark, second) == ("1", first)
    assert f"build {parent_id}\n" not in build_output


def test_directive_finds_the_authors_module_with_a_name_of_the_standard_library(tmp_path):
    course = Course(tmp_path)
    course.configure("import os, sys\nsys.path.insert(0, os.path.abspath('lib'))")
    course.write("lib/signal.py", "def picture():\n    return 42\n")
    course.page("index", "# Figures\n```{drawn} signal.picture\n```")
    course.build()
    assert course.texts("index", ".drawn") == ["42"]


def test_build_imports_no_arrays_of_its_own(tmp_path):
    course = Course(tmp_path)
    course.configure("import atexit, sys\natexit.register(lambda: print('loaded', {'numpy', 'papermill'} & set(sys.modules)))")
    course.chapter("lesson", code("6 * 7"))
    course.toc("lesson")
    build = subprocess.run([sys.executable, "-m", "bookstitch", "build"], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert course.outputs("lesson") == ["42"]
    assert "loaded set()" in build.stdout
