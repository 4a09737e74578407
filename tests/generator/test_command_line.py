"""`init` makes a book that runs nothing until its author asks, and the commands find that book and say little."""

from __future__ import annotations

import re
import sys
import tomllib

import pytest
import yaml
from bookmaker import REPOSITORY, code, displayed, markdown, printed, ran
from bookstitch import advice
from bookstitch.__main__ import main
from bookstitch.config.config_files import literal_options
from bookstitch.publishing.github_pages import WORKFLOW
from coursemaker import Course
from support.git_command import git

TOUCH = "open('../has-run', 'w').close()\nprint('fresh')"


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path / "my course 📘")
    new_course.page("README", "# Rivers\n")
    new_course.chapter("week1/lesson", markdown("# Lesson"), ran(TOUCH, printed("saved")))
    return new_course


@pytest.fixture
def init(course, capsys):
    def run_init(*arguments):
        assert main(["init", *arguments, str(course.root)]) == 0
        return capsys.readouterr().out

    return run_init


def workflow_job(repository):
    return yaml.safe_load((repository / WORKFLOW).read_bytes())["jobs"]["publish"]


@pytest.mark.slow
def test_a_course_runs_nothing_until_init_run(course, init):
    course.chapter("week1/eager", code(TOUCH), mystnb={"execution_mode": "inline"})
    course.write("week1/text.py", f"# %% [markdown]\n# # Text\n\n# %%\n{TOUCH}\n")
    assert "2 of 3 notebooks have no outputs" in init()
    course.build("-W")
    assert "init --run" in course.command("execute").text
    assert not (course.root / "has-run").exists()
    assert course.outputs("week1/lesson") == ["saved"]
    assert "will run 3 of 3 notebooks" in init("--run")
    assert "will run 3 of 3 notebooks" in init()
    course.build()
    assert course.outputs("week1/lesson") == ["fresh"]


def test_the_workflow_installs_the_courses_packages_only_if_it_runs_them(course, init):
    course.write("requirements.txt", "numpy==1.14.3\n")
    assert "the packages of requirements.txt" in init()
    course.write(WORKFLOW, (course.root / WORKFLOW).read_text("utf8").replace(".whl", ".whl[publish]"))
    assert main(["workflow", str(course.root)]) == 0
    assert (course.root / "requirements.txt").read_text("utf8") == "numpy==1.14.3\n"
    (wheel,) = re.findall(r"pip install (\S+)\[publish\] -c", str(workflow_job(course.root)))
    assert (course.root / wheel).is_file()
    init("--run")
    assert "pip install -r requirements.txt -c" in str(workflow_job(course.root))
    assert f"{wheel}[publish]" in (course.root / "requirements.txt").read_text("utf8")


def test_init_does_not_take_its_own_requirements_for_the_courses(course, init):
    assert "which needs their packages" in init("--run")
    assert "bookstitch" in (course.root / "requirements.txt").read_text("utf8")
    course.write("environment.yml", "dependencies: [numpy]\n")
    assert "the packages of environment.yml" in init("--run")


def test_the_workflow_fetches_all_that_the_repository_declares(course, init, tmp_path):
    git(tmp_path, "init")
    init()
    assert workflow_job(tmp_path)["steps"][0]["with"] == {"lfs": True}
    (tmp_path / ".gitmodules").touch()
    assert main(["workflow", str(course.root)]) == 0
    assert workflow_job(tmp_path)["steps"][0]["with"] == {"lfs": True, "submodules": "recursive"}
    assert workflow_job(tmp_path)["defaults"]["run"]["working-directory"] == course.root.name


@pytest.mark.parametrize(
    ("name", "text", "run"),
    [
        ("_config.yml", "title: A\n", "auto"),
        ("_config.yml", "execute:\n  execute_notebooks: force\n", True),
        ("_config.yml", "execute:\r\n  execute_notebooks: off\r\n", False),
        ("_config.yml", "sphinx:\n  config:\n", "auto"),
        ("conf.py", "extensions = ['nbsphinx']", "empty"),
        ("conf.py", "extensions = ['nbsphinx']\nnbsphinx_execute = 'never'", False),
        ("conf.py", "extensions = ['myst_nb']\nnb_execution_mode = 'cache'", True),
        ("conf.py", "extensions = ['myst_parser']", False),
    ],
)
def test_a_project_runs_what_it_ran_before(course, init, name, text, run):
    course.write(name, text)
    course.write("_toc.yml", "format: jb-book\nroot: README\n")
    init()
    assert literal_options(course.root / name)["bookstitch_run"] == run
    init("--run")
    assert literal_options(course.root / name)["bookstitch_run"] is True


@pytest.mark.slow
@pytest.mark.parametrize(("run", "names"), [("auto", {"partial", "empty"}), ("empty", {"empty"})])
def test_a_project_may_run_only_the_notebooks_that_lack_outputs(course, run, names):
    course.configure(run=run)
    course.chapter("partial", ran("1", printed("1")), code("2"))
    course.chapter("empty", code("3"))
    course.toc("**")
    assert set(re.findall(r"\[\d/\d\] (\S+)\.ipynb", course.command("execute").text)) == names


def test_init_names_every_page_and_leaves_out_drafts(course, init):
    course.chapter("week1/10 key", markdown("# Key"))
    course.chapter("_drafts/next", markdown("# Next"))
    course.chapter("Submissions/ada", markdown("# Work"))
    course.chapter("raw", markdown("---\ndraft: true\n---") | {"cell_type": "raw"})
    course.page("notes", "---\r\ndraft: true\r\n---\r\n# Notes")
    assert "_toc.yml:\n  ./: README.md\n  week1/: 10 key.ipynb, lesson.ipynb\nWrote" in init()


def test_init_keeps_grades_out_of_git_and_warns_of_solutions(course, init):
    course.chapter("año [1]/source/ps1/sheet", code("### BEGIN SOLUTION\n1\n### END SOLUTION"))
    git(course.root, "init")
    assert "the repository must be private" in init()
    course.write("año [1]/gradebook.db", "")
    course.write("año [1]/submitted/ada/sheet.txt", "")
    staged = git(course.root, "add", "--all", "--dry-run")
    assert re.findall(r"sheet\.ipynb|gradebook|submitted", staged) == ["sheet.ipynb"]


@pytest.mark.slow
def test_commands_find_the_book_and_keep_sphinx_quiet(course, init, tmp_path):
    init("--run")
    subfolder = Course(course.root / "week1")
    assert "1 of 1 notebooks executed" in subfolder.command("execute", "lesson.ipynb").text
    assert "Sphinx" not in subfolder.build().text
    assert "Running Sphinx" in Course(tmp_path).build("-v", course.root.name).text
    assert "no new pages" in subfolder.command("init").text
    assert "typo: is not a folder" in course.command("build", "typo").text


def test_version_is_that_of_the_package(capsys):
    with pytest.raises(SystemExit):
        main(["--version"])
    version = tomllib.loads((REPOSITORY / "book/pyproject.toml").read_text("utf8"))["project"]["version"]
    assert capsys.readouterr().out == f"bookstitch {version}\n"


def test_advice_is_spelled_as_the_program_was_started(tmp_path, monkeypatch):
    program, quoted = ("bookstitch.exe", '"a $b"') if sys.platform == "win32" else ("bookstitch", "'a $b'")
    (tmp_path / program).touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert advice.command("serve") == advice.shell_line(sys.executable, "-m", "bookstitch", "serve")
    monkeypatch.setattr("sys.argv", [str(tmp_path / "bookstitch")])
    assert advice.command("serve", "a $b") == f"bookstitch serve {quoted}"


@pytest.mark.slow
def test_a_reworded_subheading_rewrites_only_the_pages_that_show_it(course, init):
    course.page("edited", "# Edited\n\n(part)=\n## Old part")
    course.page("by-label", "# Label\n\n{ref}`part`")
    course.page("by-anchor", "# Anchor\n\n[there](edited.md#New-part)")
    course.page("by-title", "# Title\n\n[](edited.md)")
    init()
    course.build()
    pages = [course.root / f"_build/html/{name}.html" for name in ("edited", "by-label", "by-anchor", "by-title", "week1/lesson")]
    old_times = {page: page.stat().st_mtime_ns for page in pages}
    course.page("edited", "# Edited\n\n(part)=\n## New part")
    course.build()
    assert [page.stem for page in pages if page.stat().st_mtime_ns != old_times[page]] == ["edited", "by-label", "by-anchor"]
    assert course.texts("by-label", "p") == ["New part"]


@pytest.mark.slow
def test_plotlys_script_comes_from_the_courses_own_environment(course):
    course.configure(run=False, python=".venv")
    course.write(".venv/bin/python", "")
    course.write(".venv/lib/python3.9/site-packages/plotly/package_data/plotly.min.js", "// the course's")
    course.chapter("figure", ran("figure", displayed({"application/vnd.plotly.v1+json": {"data": []}})))
    course.toc("**")
    course.build()
    assert (course.root / "_build/html/_static/plotly.min.js").read_text() == "// the course's"
