"""In the later weeks of a course, nothing is published, run or erased in silence."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import replace

import pytest
from bookmaker import code, example, markdown, marker, printed, ran
from bookstitch.adoption.course import adopt
from bookstitch.browser import bundle
from bookstitch.config.settings import Settings
from bookstitch.privacy.public import public_file
from bookstitch.publishing import github_pages
from manual_course import ManualCourse
from sitefiles import files_with, site_files
from test_running import make_environment

RELEASE = json.loads("{" + example("term", '"assignments"') + '"other": 1}')
MARKED_SOLUTION = "### BEGIN SOLUTION\nanswer = '{}'\n### END SOLUTION"
LEAVE_A_TRACE = "open('{}.ran', 'w').close()"


@pytest.fixture
def course(tmp_path, monkeypatch):
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)
    monkeypatch.delenv("CONDA_PREFIX", raising=False)
    new_course = ManualCourse(tmp_path / "this year")
    new_course.page("README", "# Waves")
    new_course.chapter("week1/lab", markdown("# Lab"))
    return new_course


def init(course, *, run=False):
    return "\n".join(adopt(course.root, run=run))


def edit(course, name, pattern, replacement):
    text, count = re.subn(pattern, replacement, (course.root / name).read_text("utf8"))
    assert count
    course.write(name, text)


def write_sheet(course, name, answer, **metadata):
    course.chapter(name, markdown("# Sheet"), ran(MARKED_SOLUTION.format(answer), printed(answer)), **metadata)


def removed(cell, tag="remove-cell"):
    return cell | {"metadata": {"tags": [tag]}}


def public_words(course):
    """Return the words that follow `zebra` anywhere in the site. The search index keeps each of them whole."""
    pattern = rb"zebra(exam|resit|tutor|work|first|second|week|draft)"
    return {word.decode() for content in site_files(course.root).values() for word in re.findall(pattern, content)}


def pretend_vendored_version(course, version):
    [wheel] = course.root.glob("vendor/*.whl")
    wheel.rename(wheel.with_name(f"bookstitch-{version}-py3-none-any.whl"))


@pytest.mark.slow
def test_the_manuals_term_publishes_each_secret_only_while_it_is_released(course, tmp_path):
    def build_and_expect(*words):
        text = course.build("-W").text
        assert public_words(course) == set(words)
        return text

    course.page("README", "# Waves\n\n[The worked lab](week1/lab-solved.ipynb) and [the exam](exams/final.ipynb)")
    course.chapter("week1/lab", markdown("# Lab"), removed(markdown("zebratutor")), code("1"))
    course.chapter("week1/lab-solved", markdown("# Worked lab\n\nzebrawork"))
    course.chapter("exams/final", markdown("# Exam\n\nzebraexam"))
    write_sheet(course, "week1/sheet", "zebrafirst")
    init(course)

    # Name your secrets first
    course.paste_options("term", "bookstitch_private")
    edit(course, "_toc.yml", r".*- file: .*(exams/|solved).*\n", "")
    build_and_expect()

    # Add a week
    course.chapter("week2/lab", markdown("# Springs\n\nzebraweek"))
    course.chapter("week2/lab-solved", markdown("# Worked springs\n\nzebradraft"))
    course.chapter("resit", markdown("# Resit\n\nzebraresit"))
    shutil.copy(course.root / "exams/final.ipynb", course.root / "exams/final-Copy1.ipynb")
    write_sheet(course, "week2/sheet", "zebrasecond")
    assert "bookstitch add week2/lab.ipynb`" in build_and_expect()
    course.paste_commands("term", "add week2")
    build_and_expect("week")

    # Rename a lesson
    (course.root / "week2/lab.ipynb").rename(course.root / "week2/springs.ipynb")
    edit(course, "_toc.yml", r".*week2/lab.ipynb\n", example("term", "springs"))
    build_and_expect("week")
    assert "week2/lab.html" not in site_files(course.root)

    # Release solutions
    write_sheet(course, "week1/sheet", "zebrafirst", **RELEASE)
    notice = example("term", "are published")
    assert notice in build_and_expect("week", "first")
    assert notice in course.build().text, "an unchanged build repeats the notice"
    course.paste_options("term", "bookstitch_public")
    course.paste_commands("term", "add week1/lab-solved")
    build_and_expect("week", "first", "work")

    # Upgrade bookstitch
    pretend_vendored_version(course, "0.7.0")
    assert "publishes with bookstitch 0.7.0" in course.build().text
    course.paste_commands("term", "bookstitch workflow")
    assert "publishes with" not in build_and_expect("week", "first", "work")

    # Keep a custom domain
    course.write("CNAME", "waves.example.org")
    course.paste_options("publishing", "CNAME")
    build_and_expect("week", "first", "work")

    # Start next year
    course.root = shutil.copytree(course.root, tmp_path / "next year", ignore=shutil.ignore_patterns("_build"))
    assert notice in build_and_expect("week", "first", "work")
    write_sheet(course, "week1/sheet", "zebrafirst")
    edit(course, "_toc.yml", r"- file: .*(week2|solved)", r"# \g<0>")
    edit(course, "conf.py", r"bookstitch_public = .*", "")
    assert "solutions are published" not in build_and_expect()
    assert site_files(course.root)["CNAME"] == b"waves.example.org"


@pytest.mark.slow
def test_build_advises_a_command_for_each_notebook_that_can_be_added(course, tmp_path):
    course.page("README", "# Waves\n\n" + marker(1))
    course.saved("01-demo", ran("1"))
    init(course)
    course.chapter("week 2/Ohm's law", markdown("# Ohm"))
    course.write("week 2/Ohm's law.py", "# %% [markdown]\n# # Ohm\n")
    course.write("week1/lab.py", "# %% [markdown]\n# # Lab\n")
    course.chapter("Untitled")
    output = ManualCourse(tmp_path).build(str(course.root)).text
    [command] = re.findall(r"as a page, run `(.*)`", output)
    subprocess.run([sys.executable, *shlex.split(command)[1:]], cwd=tmp_path, check=True)
    assert "to publish it" not in course.build("-W").text
    assert "Ohm" in course.html("week 2/Ohm's law")


@pytest.mark.slow
def test_build_names_the_sheets_that_the_books_option_releases(course):
    write_sheet(course, "released", "zebrafirst")
    write_sheet(course, "held", "zebrasecond", bookstitch={"assignments": "student"})
    course.chapter("only-tests", markdown("# Tests"), code("### BEGIN HIDDEN TESTS\n1\n### END HIDDEN TESTS"))
    init(course)
    course.append("conf.py", "bookstitch_assignments = 'solutions'")
    assert "bookstitch: released.ipynb: the solutions are published, as bookstitch_assignments asks" in course.build().text
    assert public_words(course) == {"first"}


@pytest.mark.slow
@pytest.mark.parametrize("options", ["bookstitch_launch = ['jupyterlite']", "bookstitch_chapters = False"])
def test_removed_prose_is_in_no_download_and_removed_code_stays(course, options):
    raw_cell = {"cell_type": "raw", "source": "zebratutor"}
    cells = [markdown("# Lab"), removed(markdown("zebratutor")), removed(raw_cell, "remove_cell"), removed(ran("zebrawork = 1"))]
    course.chapter("week1/lab", *cells)
    course.saved("01-demo", *cells)
    header = "---\nfile_format: mystnb\nkernelspec: {name: python3, display_name: Python}\n---\n"
    note = '+++ {"tags": ["remove-cell"]}\nzebratutor\n'
    course.page("text", f"{header}# Text\n\n{note}\n```{{code-cell}} python\n1\n```\n")
    course.page("README", "# Waves\n\n{download}`extra.ipynb`\n\n" + marker(1))
    init(course)
    course.chapter("extra", *cells)
    theme_options = {"repository_url": "https://github.com/a/b", "launch_buttons": {"binderhub_url": "https://mybinder.org"}}
    course.append("conf.py", f"nb_execution_mode = 'off'\nhtml_theme_options = {theme_options}\n{options}")
    course.build()
    assert files_with(course.root, "zebratutor") == []
    assert "_sources/week1/lab.ipynb" in files_with(course.root, "zebrawork")


@pytest.mark.parametrize(("source", "metadata"), [(MARKED_SOLUTION, {}), ("1", {"colab": {}})], ids=["sheet", "colab"])
def test_removed_prose_is_not_in_a_linked_notebook_that_is_cleaned_for_another_reason(course, source, metadata):
    course.chapter("extra", markdown("zebrawork"), removed(markdown("zebratutor")), code(source), **metadata)
    settings = Settings.make(course.root, course.root / "_build", {})
    text = public_file(settings, course.root / "extra.ipynb").read_text("utf8")
    assert "zebrawork" in text
    assert "zebratutor" not in text


@pytest.mark.slow
def test_downloads_keep_the_addresses_that_lecturers_have_handed_out(course):
    course.chapter("week1/lab", markdown("# Lab"), code("1"))
    course.saved("01-demo", ran("1"))
    course.page("README", "# Waves\n\n{download}`sheet.ipynb`\n\n" + marker(1))
    write_sheet(course, "sheet", "zebrafirst")
    course.configure("extensions += ['bookstitch.toc']\nhtml_theme = 'sphinx_book_theme'", run=False)
    course.write("_toc.yml", "format: jb-book\nroot: README\nchapters:\n  - file: week1/lab\n")
    course.build()
    assert {name for name in site_files(course.root) if name.endswith(".ipynb")} == {
        "_sources/week1/lab.ipynb",
        "_downloads/220777cd0c5d5e900a28b7438d084d5a/lab.ipynb",
        "_downloads/4f2ffad3595b809b52d532a7ad21358e/sheet.ipynb",
        "_downloads/5722e023e10832b2f4fbba9656275f5a/01-demo.ipynb",
    }


@pytest.mark.slow
def test_download_keeps_its_address_when_it_gets_a_note_for_tutors(course):
    course.page("README", "# Waves\n\n{download}`extra.ipynb`")
    course.write("week1/script.py", "# %% [markdown]\n# # Script\n\n# %%\nzebrawork = 1\n")
    init(course)
    course.chapter("extra", code("zebrawork = 1"))
    course.build()
    addresses = files_with(course.root, "zebrawork")
    course.append("week1/script.py", '\n# %% [markdown] tags=["remove-cell"]\n# zebratutor')
    course.chapter("extra", code("zebrawork = 1"), removed(markdown("zebratutor")))
    course.build()
    assert files_with(course.root, "zebrawork") == addresses
    assert public_words(course) == {"work"}
    assert course.body("README").select_one("a.download")["href"] in addresses


@pytest.mark.parametrize(
    ("source", "metadata", "is_named"),
    [
        ("g = 9.81\nweight = ...", {}, True),
        ("g = 9.81\nweight = ...", RELEASE, False),
        ("g = 9.81\n" + MARKED_SOLUTION, {}, False),
        ("# YOUR CODE HERE\nraise NotImplementedError()", {}, False),
    ],
)
def test_init_names_a_sheet_whose_answer_cells_are_emptied(course, source, metadata, is_named):
    course.chapter("sheet", code(source) | {"metadata": {"nbgrader": {"solution": True}}}, **metadata)
    assert ("starter code:\n  ./: sheet.ipynb" in init(course)) == is_named
    course.append("conf.py", "bookstitch_assignments = 'solutions'")
    assert "starter code" not in init(course)


@pytest.mark.slow
def test_no_chapter_runs_whatever_its_format_but_a_demo_does(course):
    headers = {
        "plain": "---\nfile_format: mystnb",
        "quoted": '--- \n{"file_format": "mystnb"}',
        "forced": "---\nfile_format: mystnb\nkernelspec:\n  name: python3\nmystnb: {execution_mode: force}",
    }
    for name, header in headers.items():
        source = f"{LEAVE_A_TRACE.format(name)}\n{MARKED_SOLUTION.format('zebrafirst')}"
        course.page(name, f"{header}\n---\n# Sheet\n\n```{{code-cell}} python\n{source}\n```\n")
    course.notebook("01-demo", code(LEAVE_A_TRACE.format("demo")))
    course.page("README", "# Waves\n\n" + marker(1))
    assert "will run 1 of 5 notebooks" in init(course)
    course.chapter("custom", markdown("# Custom"), code(LEAVE_A_TRACE.format("custom")), code(MARKED_SOLUTION))
    (course.root / "custom.ipynb").rename(course.root / "custom.nb")
    course.append(
        "conf.py", "nb_custom_formats = {'.nb': ['nbformat.reads', {'as_version': 4}]}\nsource_suffix = {'.nb': 'myst-nb'}"
    )
    edit(course, "_toc.yml", r"(.*)plain.md\n", r"\g<0>\1custom.nb\n")
    assert "custom.nb: only MyST-NB reads this format, so the solutions are published" in course.build().text
    assert [path.stem for path in course.root.rglob("*.ran")] == ["demo"]
    assert public_words(course) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("execute", "names"),
    [
        ("{}", {"silent", "empty", "forced"}),
        ("{execute_notebooks: force, exclude_patterns: ['emp*']}", {"silent", "complete", "forced"}),
        ("{execute_notebooks: off}", set()),
    ],
)
def test_init_counts_the_notebooks_that_a_jupyter_book_then_runs(course, execute, names):
    course.chapter("silent", code("import math"), ran(LEAVE_A_TRACE.format("silent"), printed("1")))
    course.chapter("complete", ran(LEAVE_A_TRACE.format("complete"), printed("1")))
    course.chapter("forced", ran(LEAVE_A_TRACE.format("forced"), printed("1")), mystnb={"execution_mode": "force"})
    course.chapter("empty", code(LEAVE_A_TRACE.format("empty")))
    course.write("_config.yml", f"execute: {execute}\n")
    lines = [f"  - file: {name}\n" for name in ("silent", "complete", "forced", "empty")]
    course.write("_toc.yml", "format: jb-book\nroot: README\nchapters:\n" + "".join(lines))
    assert (f"will run {len(names)} of 4 notebooks" if names else "runs no code") in init(course)
    course.build()
    assert {path.stem for path in course.root.glob("*.ran")} == names


@pytest.mark.slow
def test_committed_results_let_a_checkout_without_the_packages_publish_the_outputs(course, tmp_path):
    packages = make_environment(course.root / ".venv")
    (packages / "gauges.py").write_text("LEVEL = 417")
    course.chapter("week1/lab", markdown("# Lab"), code("import gauges\ngauges.LEVEL"))
    assert 'set bookstitch_results to "_results"' in init(course, run=True)
    course.append("conf.py", 'bookstitch_results = "_results"')
    assert "bookstitch_results" not in init(course)
    course.build("-W")
    course.root = shutil.copytree(course.root, tmp_path / "checkout", ignore=shutil.ignore_patterns("_build", ".venv"))
    course.build("-W")
    assert course.outputs("week1/lab") == ["417"]


@pytest.mark.parametrize(("name", "is_advised"), [("environment.yml", True), ("requirements.txt", False)])
def test_results_are_advised_once_notebooks_run_without_requirements(course, name, is_advised):
    course.chapter("week1/lab", code("import numpy"))
    course.write(name, "numpy\n")
    assert "bookstitch_results" not in init(course)
    assert ("bookstitch_results" in init(course, run=True)) == is_advised


def test_results_are_advised_for_a_demo_whose_workflow_ignores_the_requirements(course):
    course.notebook("01-demo", code("import numpy"))
    course.page("README", marker(1))
    course.write("requirements.txt", "numpy\n")
    assert "installs only bookstitch" in init(course)


def test_init_says_once_that_it_has_added_to_the_requirements(course):
    assert "Added bookstitch to requirements.txt" not in init(course)
    assert "Added bookstitch to requirements.txt" in init(course, run=True)
    assert github_pages.set_up(course.root) == []


def test_init_says_why_it_passes_over_the_courses_environment(course):
    make_environment(course.root / ".venv", has_kernel=False)
    assert f"{course.root / '.venv'} lacks ipykernel" in init(course, run=True)


def test_co_author_with_an_older_bookstitch_is_not_told_to_downgrade_the_workflow(course):
    init(course)
    pretend_vendored_version(course, "0.100.0")
    [note] = github_pages.version_notes(course.root)
    assert "Upgrade yours" in note


@pytest.mark.slow
def test_linked_table_is_published_as_its_lesson_makes_it(course):
    course.write("week1/table.csv", "zebrafirst")
    course.chapter("week1/lab", markdown("# Lab\n\n[Table](table.csv)"), code("open('table.csv', 'w').write('zebra' + 'second')"))
    init(course, run=True)
    assert "week1/table.csv is made anew by a notebook; your version is" in course.build().text
    assert public_words(course) == {"second"}


@pytest.mark.slow
def test_notebook_among_the_demos_is_held_back_like_any_other(course):
    for name in ("01-first", "02-exam", "03-week", "04-resit"):
        course.notebook(name, markdown(f"# zebra{name[3:]}"), code(LEAVE_A_TRACE.format(name)))
    course.page("README", "# Waves\n\n[Exam](demos/02-exam.ipynb)\n\n```{include} parts/later.md.txt\n```")
    course.write("parts/later.md.txt", marker(1))
    course.notebook("scratch", markdown("# zebradraft"))
    course.page("later", "# Later\n\n```{demo} 1\n:cell: 1\n```\n\n" + marker(3))
    init(course)
    edit(course, "_toc.yml", r"- file: (later|demos/0[24]|demos/scratch)", r"# \g<0>")
    course.write("demos/02-exam.py", "# %% [markdown]\n# zebraexam\n")
    (course.root / "demos/04-resit.ipynb").rename(course.root / "demos/05-resit.ipynb")
    course.append("conf.py", "bookstitch_private = ['*resit*']")
    assert "will run 1 of 2 notebooks" in init(course)
    course.build("-W")
    assert [path.stem for path in course.root.rglob("*.ran")] == ["01-first"]
    assert public_words(course) == {"first"}
    course.append("conf.py", "bookstitch_editable = [3]")
    assert "03-week.ipynb is held back" in course.command("check").text
    course.append("conf.py", "bookstitch_editable = []")
    edit(course, "_toc.yml", "# - file: later", "- file: later")
    course.build("-W")
    assert public_words(course) == {"first", "week"}
    course.page("later", "# Later")
    assert "no page shows demo 3" in course.command("check").text


@pytest.mark.slow
def test_book_builds_once_a_marker_that_init_saw_mistyped_is_corrected(course):
    course.saved("01-dice", ran("6 * 6", printed("zebrathrows")))
    course.page("README", f"# Waves\n\n{marker('01')}")
    init(course)
    assert "leading zeros" in course.command("check").text
    course.page("README", f"# Waves\n\n{marker(1)}")
    course.build("-W")
    assert "zebrathrows" in course.html("README")


@pytest.mark.slow
def test_errors_lead_to_a_book_whose_first_marker_came_after_init(course):
    course.saved("01-dice", ran("6 * 6", printed("zebrathrows")))
    init(course)
    course.page("README", f"# Waves\n\n{marker(1)}")
    assert "set that option to the folder of 01-name.ipynb, and keep that file out of" in course.command("check").text
    course.append("conf.py", "bookstitch_notebooks = 'demos'")
    edit(course, "_toc.yml", "- file: demos/01-dice.ipynb", "")
    course.build("-W")
    assert "zebrathrows" in course.html("README")


@pytest.mark.slow
def test_mistyped_marker_holds_a_demo_back_and_releases_none(course):
    for name in ("01-exam", "02-resit"):
        course.notebook(name, code(LEAVE_A_TRACE.format(name)))
    course.page("README", f"# Waves\n\n{marker('01')}")
    course.page("later", f"# Later\n\n{marker(1, '02')}")
    init(course)
    edit(course, "_toc.yml", "- file: later", r"# \g<0>")
    course.append("conf.py", "bookstitch_lookalikes = 'none'")
    course.build("-W")
    assert list(course.root.rglob("*.ran")) == []


def test_init_obeys_what_a_project_has_told_nbsphinx_and_sphinx(course):
    course.write("conf.py", "extensions = ['nbsphinx']\nexclude_patterns = ['old']\n")
    course.chapter("week1/lab", code("1"))
    course.chapter("never", code("1"), nbsphinx={"execute": "never"})
    course.chapter("old/lab", code("1"))
    output = init(course)
    assert "will run 1 of 2 notebooks" in output
    assert "1 of the notebooks that do not run has no outputs" in output


@pytest.mark.slow
@pytest.mark.parametrize(("name", "text"), [("colons", "```text\n:::{code-cell}\n:::\n```"), ("01-numbered", "")])
def test_page_whose_header_is_only_myst_nbs_is_neither_refused_nor_a_demo(course, name, text):
    course.configure(notebooks=".", run=False)
    course.toc("**")
    course.page(name, f"---\nfile_format: mystnb\n---\n# Page\n\nIts words.\n\n{text}")
    course.build("-W")
    assert "Its words." in course.html(name)


def test_wheel_that_was_renamed_by_hand_is_passed_over(course):
    init(course)
    pretend_vendored_version(course, "old")
    assert github_pages.version_notes(course.root) == []


def test_init_does_not_count_a_notebook_that_is_listed_as_saved(course):
    course.chapter("quick", code("1"))
    course.chapter("slow", code("1"))
    init(course)
    course.append("conf.py", "bookstitch_saved = ['slow.ipynb']")
    assert "will run 1 of 3 notebooks" in init(course, run=True)


def test_browser_gets_an_ignored_module_of_a_library_until_it_is_private(course):
    course.write("kit/keys.py", "")
    course.write(".gitignore", "keys.py")
    settings = Settings.make(course.root, course.root / "_build", {"sources": ["kit"]})
    assert "keys.py" in bundle.library_code(settings)
    assert "keys.py" not in bundle.library_code(replace(settings, private=("keys.py",)))


def test_init_names_the_option_for_the_language(course):
    assert 'language = "en"' in init(course)


@pytest.mark.slow
@pytest.mark.parametrize("command", [["add", "week2"], ["init"]])
@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("root: README  # café".encode("cp1252"), "is not UTF-8"),
        ("root: README".encode("utf-16"), "is not UTF-8"),
        (b"- file: README", "is not a table of contents: toc is not a mapping"),
        (b"root: README\nparts:\n- caption: Week 1: Waves", "is not valid YAML: mapping values are not allowed here at line 3"),
    ],
)
def test_unreadable_table_of_contents_is_named_with_the_cause_and_left_alone(course, command, content, cause):
    init(course)
    course.chapter("week2/lab", markdown("# Second lab"))
    (course.root / "_toc.yml").write_bytes(content)
    outcome = course.command(*command)
    assert outcome.status == 1
    assert f"_toc.yml: {cause}" in outcome.text
    assert (course.root / "_toc.yml").read_bytes() == content


@pytest.mark.slow
def test_build_names_a_new_text_that_no_page_shows_and_does_not_publish_it(course):
    init(course)
    course.page("masks", "# Masks\n\nzebramask")
    course.write("waves.rst", "Waves\n=====\n")
    course.page("CHANGELOG", "# Changes")
    course.page("later", "---\ndraft: true\n---\n# Later")
    course.page("notes/ideas", "# Ideas")
    course.append("conf.py", "exclude_patterns += ['notes']")
    course.page("contact", "Room 12.")
    course.append("README.md", "\n\n```{include} contact.md\n```")
    assert sorted(re.findall(r"(\S+) is not in _toc.yml", course.build("-W").text)) == ["masks.md", "waves.rst"]
    assert files_with(course.root, "zebramask") == []
    course.command("add", "masks.md", "waves.rst")
    assert "is not in _toc.yml" not in course.build("-W").text


@pytest.mark.slow
def test_missing_page_is_reported_once_in_each_build_until_it_is_back(course):
    page = course.page("masks", "# Masks")
    init(course)
    course.build()
    renamed_page = page.rename(page.with_name("filters.md"))
    for _ in range(2):
        [warning] = re.findall(".*WARNING.*", course.build().text)
        assert warning.startswith("WARNING: _toc.yml: the page masks.md is missing")
    assert course.command("build", "-W").status == 1
    renamed_page.rename(page)
    assert "WARNING" not in course.build().text
    assert 'href="masks.html"' in course.html("README")


@pytest.mark.slow
def test_warning_of_a_missing_page_can_be_suppressed(course):
    page = course.page("masks", "# Masks")
    init(course)
    page.unlink()
    course.append("conf.py", "suppress_warnings += ['etoc.ref']")
    assert "WARNING" not in course.build("-W").text


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_table_of_contents_in_another_encoding_is_named(course, encoding):
    init(course)
    toc_path = course.root / "_toc.yml"
    toc_path.write_text(toc_path.read_text("utf8") + "# Año\n", encoding)
    assert "_toc.yml: is not UTF-8" in course.command("build").text


def test_version_0_9_is_older_although_it_sorts_later_as_text(course):
    init(course)
    pretend_vendored_version(course, "0.9.0")
    [note] = github_pages.version_notes(course.root)
    assert "The older one may publish" in note


def test_a_damaged_picture_in_a_chapter_is_named(course):
    course.chapter("week1/lab", {**markdown("# Lab\n\n![x](attachment:a)"), "attachments": {"a": {"image/png": "x"}}})
    init(course)
    assert "week1/lab.ipynb: cell 1: the attachment 'a' is damaged" in course.command("build").text
