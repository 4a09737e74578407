"""Which notebooks run and why, on which Python, and what the author is told."""

from __future__ import annotations

import json
import os
import re
import site
import sys
import venv
from pathlib import Path

import pytest
from bookmaker import code, markdown, ran
from bookstitch.caching import store
from bookstitch.execution import cache_keys, reasons, scheduler
from bookstitch.kernels import environment
from bookstitch.notebooks import discovery
from bookstitch.problems import BookError
from bookstitch.writes import record
from coursemaker import error
from lessons import Lessons

Capture = pytest.CaptureFixture[str]


@pytest.fixture
def course(tmp_path: Path) -> Lessons:
    return Lessons(tmp_path / "course")


def why_due(course: Lessons, name: str) -> str:
    return reasons.why_due(course.settings, course.results()[f"{name}.ipynb"])


def make_environment(prefix: Path, *, has_kernel: bool = True) -> Path:
    """Return the folder of packages of a new environment, which borrows this one's kernel."""
    venv.create(prefix, symlinks=os.name == "posix")
    packages = next(prefix.rglob("site-packages"))
    if has_kernel:
        (packages / "kernel.pth").write_text("\n".join(site.getsitepackages()))
    return packages


@pytest.mark.slow
def test_lesson_with_pandas_and_a_module_depends_only_on_what_it_uses(course: Lessons) -> None:
    course.write("rivers/__init__.py", "try:\n    from . import extra\nexcept ImportError:\n    pass")
    course.write("data/flow.csv", "flow\n417\n")
    cell = code("import sys\nsys.path.append('..')\nimport pandas, rivers\nprint(pandas.read_csv('../data/flow.csv').flow[0])")
    course.chapter("week1/lab", cell)
    course.execute()
    course.chapter("week1/lab", code(""), cell, code("\n"))
    for name in ("week2/rain.csv", "data/rain.csv", "lakes.py", "rivers/notes.txt", "week1/photo.png"):
        course.write(name, "")
    assert course.execute() == []
    assert course.printed("week1/lab") == "417"
    course.write("rivers/extra.py", "")
    assert why_due(course, "week1/lab") == "rivers/extra.py changed"


@pytest.mark.slow
def test_pyarrow_in_a_module_of_the_course_may_read_any_data(course: Lessons) -> None:
    course.write("kit.py", "def load(stem):\n    import pyarrow\n    return pyarrow.memory_map(stem + '.bin').read()")
    course.write("flow.bin", "1")
    course.chapter("lab", code("import kit\nkit.load('flow')"))
    course.execute()
    course.write("flow.bin", "22")
    assert why_due(course, "lab").startswith("a data file changed")


@pytest.mark.slow
def test_chapter_that_lists_its_folder_notices_the_authors_new_data(course: Lessons) -> None:
    course.chapter("a", code("import glob\nglob.glob('*.csv')"))
    course.chapter("b", code("open('out' + '.txt', 'w').close()"))
    course.execute()
    course.page("more", "# More")
    assert why_due(course, "a") == ""
    course.write("rain.csv", "")
    assert why_due(course, "a") == "the list of files in its folder changed"


@pytest.mark.slow
def test_each_notebook_gets_a_line_with_its_reason(course: Lessons, capsys: Capture) -> None:
    course.options = {"workers": 1}
    course.write("flow.csv", "1")
    course.notebook("01-demo", code("1"))
    course.chapter("a", code("open('flow.csv').read()"))
    course.chapter("b", code("1"))
    course.execute()
    assert "[3/3] b.ipynb: it has no result yet" in capsys.readouterr().err
    course.write("demos/rain.csv", "2")
    course.write("flow.csv", "2")
    course.chapter("b", code("2"))
    started_keys = []
    course.execute(on_start=lambda result: started_keys.append(result.demo.key))
    assert started_keys == [1, "a.ipynb", "b.ipynb"]
    assert capsys.readouterr().err.splitlines() == [
        "[1/3] demos/01-demo.ipynb: demos/rain.csv changed",
        "[2/3] a.ipynb: flow.csv changed",
        "[3/3] b.ipynb: its code changed",
    ]


def test_committed_result_that_counts_empty_cells_still_holds(course: Lessons) -> None:
    course.options = {"results": "_results"}
    course.notebook("01-a", code(""), code("1"))
    key = cache_keys.digest(cache_keys.common_digests(course.settings)[0], None, [("", []), ("1", [])])
    store.save(course.settings, store.locate(course.settings, "demo-1", key), {}, {})
    assert course.execute() == []


def test_result_is_stale_after_an_interrupted_run(course: Lessons) -> None:
    course.chapter("lab", code("1"))
    store.save(course.settings, course.result("lab").path, {}, {})
    assert not scheduler.is_due(course.settings, course.result("lab"))
    with pytest.raises(KeyboardInterrupt), reasons.noting_run(course.settings, course.result("lab")):
        raise KeyboardInterrupt
    assert why_due(course, "lab") == "its last run was interrupted"


@pytest.mark.slow
@pytest.mark.parametrize(
    "launcher", [["-m", "ipykernel_launcher"], ["-c", "import runpy; runpy.run_module('ipykernel', {}, '__main__')"]]
)
def test_named_python_kernel_is_traced(
    course: Lessons, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, launcher: list[str]
) -> None:
    spec = {"argv": [sys.executable, *launcher, "-f", "{connection_file}"], "display_name": "Rivers", "language": "python"}
    course.write("../kernels/rivers/kernel.json", json.dumps(spec))
    monkeypatch.setenv("JUPYTER_PATH", str(tmp_path))
    course.write("rivers.py", "")
    course.chapter("lab", code("__import__('riv' + 'ers');"), kernelspec={"name": "rivers", "language": "python"})
    course.execute()
    assert course.root / "rivers.py" in record.paths_read(course.settings, course.result("lab"))
    course.write("rain.csv", "")
    assert why_due(course, "lab") == ""
    course.write("rivers.py", "LITRES = 1000")
    assert why_due(course, "lab") == "rivers.py changed"


REQUIRE_THE_COMPLETER = """
import sys
class Finder:
    def find_spec(self, name, *_):
        if name == "ipykernel.kernelapp":
            import jedi
sys.meta_path.insert(0, Finder())
"""
CHANGED_INTERNALS = {
    "commands": "import ipykernel.zmqshell; del ipykernel.zmqshell.system",
    "plots": "from IPython import InteractiveShell; del InteractiveShell.enable_matplotlib",
    "completer": REQUIRE_THE_COMPLETER,
}


@pytest.mark.slow
@pytest.mark.parametrize("change", CHANGED_INTERNALS)
def test_notebook_runs_in_a_kernel_whose_internals_have_changed(course: Lessons, change: str) -> None:
    course.options = {"python": ".venv"}
    packages = make_environment(course.root / ".venv")
    (packages / "changed_internals.py").write_text(CHANGED_INTERNALS[change])
    (packages / "zz-last.pth").write_text("import changed_internals")  # by its name, Python reads it after kernel.pth
    course.chapter("lab", code("import sys; print('changed_internals' in sys.modules)"))
    course.execute()
    assert course.printed("lab") == "True"


@pytest.mark.slow
def test_notebook_runs_in_the_courses_environment_and_follows_its_packages(course: Lessons) -> None:
    course.options = {"python": ".venv", "on_error": "saved"}
    packages = make_environment(course.root / ".venv")
    course.write("requirements.txt", "tides")
    course.chapter("lab", code('import bookstitch.quiz, tides\n!python -c "import tides"'))
    course.execute()
    report = course.result("lab").fallback_cause
    assert f"{environment.configured_python(course.settings)} lacks" in report
    assert "install tides`" in report
    assert str(course.root / "requirements.txt") in report
    assert course.execute() == []
    (packages / "tides.py").write_text("print('high')")
    course.execute()
    assert course.printed("lab").split() == ["high", "high"]
    (packages / "tides-2.dist-info").mkdir()
    assert why_due(course, "lab") == "the installed packages changed"


@pytest.mark.slow
def test_clone_without_the_environment_uses_the_building_python(course: Lessons, capsys: Capture) -> None:
    course.options = {"python": ".venv"}
    course.chapter("lab", code("import tides"))
    with pytest.raises(BookError, match=re.escape(f"{sys.executable} lacks")):
        course.execute()
    assert "there is no Python at .venv" in capsys.readouterr().err


def test_only_an_environment_with_a_kernel_is_found(course: Lessons, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CONDA_PREFIX", raising=False)
    monkeypatch.setenv("VIRTUAL_ENV", str(course.root / "active"))
    make_environment(course.root / "active", has_kernel=False)
    assert environment.find(course.root) == ""
    make_environment(course.root / ".venv")
    assert environment.find(course.root) == ".venv"
    make_environment(course.root / "active")
    assert environment.find(course.root) == "active"
    monkeypatch.setenv("VIRTUAL_ENV", sys.prefix)
    assert environment.find(course.root) == ".venv"


@pytest.mark.parametrize(
    ("folder", "conda_name", "is_tool_active", "is_found"),
    [
        ("conda", "rivers", True, True),
        ("conda", "base", True, False),
        ("conda", "base", False, True),
        (".pixi/envs/default", "", True, True),
    ],
)
def test_tools_environment_outranks_only_condas_base(
    course: Lessons, monkeypatch: pytest.MonkeyPatch, folder: str, conda_name: str, is_tool_active: bool, is_found: bool
) -> None:
    make_environment(course.root / folder)
    monkeypatch.setenv("VIRTUAL_ENV", sys.prefix if is_tool_active else "")
    monkeypatch.setenv("CONDA_PREFIX", str(course.root / folder) if conda_name else "")
    monkeypatch.setenv("CONDA_DEFAULT_ENV", conda_name)
    assert environment.find(course.root) == (folder if is_found else "")


@pytest.mark.slow
def test_failed_run_without_saved_outputs_shows_those_of_the_cells_that_ran(course: Lessons) -> None:
    course.options = {"on_error": "saved", "leaks": ["/token-\\d+/"]}
    course.chapter(
        "lab", code("open('pl' + 'ot.svg', 'w').close()\nprint(4321)"), code("pair = (1, 2)\npair[0] = 3"), code("print(5)")
    )
    course.chapter("leaks", code("print('token-' + '7')"), code("1 +* 2"))
    course.execute()
    assert [output.get("text") for output in course.shown("lab")] == ["4321\n"]
    assert "line    pair[0] = 3" in course.result("lab").fallback_cause
    assert course.names(record.files_written(course.settings, course.result("lab"))) == {"plot.svg"}
    assert course.shown("leaks") == []
    assert "line    1 +* 2" in course.result("leaks").fallback_cause


@pytest.mark.slow
def test_endless_printing_stops_at_the_limit_and_names_its_cell(course: Lessons) -> None:
    animation = (
        "from IPython.display import clear_output\nfor _ in range(3):\n    clear_output(wait=True)\n    print('x' * 600_000)"
    )
    course.chapter("lab", code(animation), code("n = 1\nwhile n: print('x' * 100)"), bookstitch={"output_limit": 1, "timeout": 30})
    with pytest.raises(BookError, match="cell 2: printed more than 1 MB or 25,000 lines of text, 10 MB of pictures and HTML"):
        course.execute()


@pytest.mark.slow
def test_endless_displays_stop_sooner_than_flushed_prints_and_the_frames_of_a_widget(course: Lessons) -> None:
    prints = "for number in range(300):\n    print(number, flush=True)"
    frames = (
        "import ipywidgets\nscreen = ipywidgets.Output()\ndisplay(screen)\nwith screen:\n    for number in range(300):\n"
        "        screen.clear_output(wait=True)\n        display(number)"
    )
    flood = "for number in range(300):\n    display(number)"
    course.chapter("lab", code(prints), code(frames), code(flood), bookstitch={"output_limit": 1})
    with pytest.raises(BookError, match=r"cell 3: printed more than .* 250 displayed values, or 5,000 pieces"):
        course.execute()


@pytest.mark.slow
def test_tracebacks_lack_the_books_path_and_an_untagged_one_is_named(course: Lessons, capsys: Capture) -> None:
    course.write("kit.py", "import warnings\ndef fit():\n    warnings.warn('slow')\n    open(__file__ + '.gone')")
    mended_cell = ran("1", error("NameError"))
    course.chapter("lab", ran("import kit\nkit.fit()", error("FileNotFoundError")), code("1 / 0", "raises-exception"), mended_cell)
    course.execute()
    assert course.printed("lab").startswith("kit.py:3: UserWarning")
    assert course.root.parent.name not in str(course.shown("lab"))
    capsys.readouterr()
    assert course.execute() == []
    [line] = capsys.readouterr().err.splitlines()
    assert line.startswith("lab.ipynb: cell 1: the page shows FileNotFoundError")


@pytest.mark.parametrize("script", ["week1/loops.py", "scripts/loops.py"])
def test_chapter_that_differs_from_its_pair_is_named(course: Lessons, capsys: Capture, script: str) -> None:
    options = {"formats": "ipynb,py:percent"}
    if script.startswith("scripts"):
        course.write("jupytext.toml", 'formats = "week1///ipynb,scripts///py:percent"')
        options = {}
    course.chapter("week1/loops", markdown("Old"), jupytext=options, bookstitch={"saved": True})
    course.write(script, "# %% [markdown]\n# Old\n")
    course.execute()
    assert capsys.readouterr().err == ""
    course.write(script, "# %% [markdown]\n# New\n")
    course.execute()
    assert f"{script}: differs from its pair week1/loops.ipynb" in capsys.readouterr().err


def test_pointer_of_git_lfs_is_recognised(course: Lessons) -> None:
    course.write("lab.ipynb", "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n")
    with pytest.raises(ValueError, match="git lfs pull"):
        discovery.load(course.root / "lab.ipynb")
