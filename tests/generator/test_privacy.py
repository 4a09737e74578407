"""A site holds only what its author meant to publish, and the author is told what that is."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote

import nbformat
import pytest
from bookmaker import REPOSITORY, code, example, markdown, marker, printed, ran
from bookstitch import privacy
from bookstitch.adoption.course import adopt
from bookstitch.config.settings import Settings
from bookstitch.site_files import site_record
from coursemaker import PICTURE, Course
from sitefiles import files_with, site_files
from support.git_command import git
from support.symlinks import symlink

SECRET = "topsecret"
MANUAL_PAGE = (REPOSITORY / "book/chapters/bookstitch/privacy.md").read_text("utf8")


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path / "teaching" / "course")
    new_course.page("README", "# Rivers\n")
    new_course.chapter("lesson", markdown("# Lesson"))
    return new_course


def append(course, name, line):
    course.write(name, (course.root / name).read_text("utf8") + f"{line}\n")


def unlist(course, name):
    course.write("_toc.yml", re.sub(rf".*{name}.*\n", "", (course.root / "_toc.yml").read_text("utf8")))


def reason_for(course, name, **options):
    path = Path(os.path.normpath(course.root / name))
    return privacy.why_private(Settings.make(course.root, course.root / "_build", options), [path]).get(path)


# --- the rules


@pytest.mark.parametrize("layout", ["no repository", "top", "subfolder", "linked", "nested", "damaged", "no git", "in a hook"])
def test_an_ignored_file_is_private_in_every_layout(course, layout, monkeypatch, tmp_path):
    course.write(".gitignore", "\ufeffstaff/\r\n*.key\r\n!open.key\r\n")
    private_names = ["staff/deep/june.txt", "été 1.key", "odd[1].key" if sys.platform == "win32" else ":odd[1].key"]
    for name in [*private_names, "open.key"]:
        course.write(name, "")
    if layout != "no repository":
        git(course.root.parent if layout == "subfolder" else course.root, "init")
    if layout == "linked":
        symlink(tmp_path / "link", course.root)
        course = Course(tmp_path / "link")
    elif layout == "nested":
        git(course.root / "staff", "init")
    elif layout == "damaged":
        course.write(".git/index", "damaged")
    elif layout == "no git":
        monkeypatch.setenv("PATH", "")
    elif layout == "in a hook":
        git(tmp_path, "init", "other")
        monkeypatch.setenv("GIT_WORK_TREE", str(tmp_path / "other"))
    assert {reason_for(course, name) for name in private_names} == {privacy.IGNORED}
    assert reason_for(course, "open.key") is None
    symlink(course.root / "alias", "staff/deep")
    assert reason_for(course, "alias/june.txt") == privacy.IGNORED


@pytest.mark.parametrize("has_git", [True, False])
@pytest.mark.parametrize(("on_disk", "in_rule"), [("u\u0308", "\u00fc"), ("\u00fc", "u\u0308"), ("u\u0308", "u\u0308")])
def test_a_path_is_ignored_if_either_spelling_of_its_accents_is(course, has_git, on_disk, in_rule):
    if has_git:
        git(course.root, "init")
    course.write(".gitignore", f"Pr{in_rule}fung/\n")
    course.write(f"f{on_disk}r/.gitignore", f"Schl{in_rule}ssel.csv\n")
    assert reason_for(course, f"Pr{on_disk}fung/a.csv") == privacy.IGNORED
    assert reason_for(course, f"f{on_disk}r/Schl{on_disk}ssel.csv") == privacy.IGNORED
    assert not reason_for(course, f"f{on_disk}r/a.csv")


def test_a_committed_file_with_an_accent_is_ignored_in_neither_spelling(course):
    course.write(".gitignore", "*.csv\n")
    course.write("donn\u00e9es.csv", "")
    git(course.root, "init")
    git(course.root, "add", "--force", "donn\u00e9es.csv")
    assert not reason_for(course, "donn\u00e9es.csv")


def test_a_whole_path_in_an_option_may_spell_the_books_folder_in_either_way(tmp_path):
    course = Course(tmp_path / "U\u0308bung")
    assert reason_for(course, "keys/a.csv", private=[str(tmp_path / "\u00dcbung" / "keys")]) == privacy.CHOSEN


def test_the_repository_is_the_boundary_of_a_book(course):
    assert reason_for(course, "../examples/a.py") == privacy.OUTSIDE
    git(course.root.parent, "init")
    assert reason_for(course, "../examples/a.py") is None
    assert reason_for(course, "../../grades.csv") == privacy.OUTSIDE


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("Exams/2025.pdf", privacy.CHOSEN),
        ("week1/sheet-key.pdf", privacy.CHOSEN),
        ("exams/2024.pdf", None),
        ("data/large.csv", None),
        ("data/other.csv", privacy.IGNORED),
        ("Submissions/a.txt", privacy.GRADING),
        (".staff/notes.txt", privacy.HIDDEN),
    ],
)
def test_the_manuals_options_overrule_the_rules(course, name, reason):
    course.write(".gitignore", "data/")
    options = {option: json.loads(value) for option, value in re.findall(r"(?m)^bookstitch_(\w+) = (.*)", MANUAL_PAGE)}
    assert reason_for(course, name, **options) == reason


@pytest.mark.parametrize("entry", ["/w1/", "w1", "./w1", "**/*.csv", "a*.csv", "w1\\a[1].csv", "W1/*"])
def test_an_entry_may_be_written_as_in_gitignore(course, entry):
    assert reason_for(course, "w1/a[1].csv", private=[entry]) == privacy.CHOSEN
    assert reason_for(course, "w10/b.txt", private=[entry]) is None


def test_a_public_folder_keeps_its_hidden_files_private(course):
    assert reason_for(course, "data/.env", public=["data"]) == privacy.HIDDEN
    assert reason_for(course, "data/submitted/a.txt", public=["data"]) == privacy.GRADING
    assert reason_for(course, "data/.env", public=["data/.env"]) is None


@pytest.mark.parametrize(
    ("name", "options", "reason"),
    [
        ("data/key.csv", {"public": ["data/"], "private": ["data/key.csv"]}, privacy.CHOSEN),
        ("data/rain.csv", {"public": ["data/"], "private": ["data/key.csv"]}, None),
        ("data/key.csv", {"public": ["data/"], "private": ["data/"]}, privacy.CHOSEN),
        ("data/key.csv", {"public": ["data/*"], "private": ["data/", "data/key.csv"]}, privacy.CHOSEN),
        ("env/setup.txt", {"private": [".env"]}, None),
        ("to-key.csv", {"private": ["data/key.csv"]}, privacy.CHOSEN),
        ("to-readme.md", {"private": ["to-*"]}, privacy.CHOSEN),
        ("to-readme.md", {}, None),
        (".demos/plot.svg", {}, privacy.HIDDEN),
        (".demos/plot.svg", {"notebooks": ".demos"}, None),
        ("../kit/table.csv", {"sources": ["../kit/tools.py"]}, None),
        ("../grades.csv", {"sources": ["../kit"]}, privacy.OUTSIDE),
        ("nbgrader/feedback/ann.html", {}, privacy.GRADING),
        ("feedback/form.html", {}, None),
        ("otter/autograder/tests.zip", {}, privacy.GRADING),
        ("autograder/manual.pdf", {}, None),
    ],
)
def test_each_rule_holds_back_its_own_files_and_no_others(course, name, options, reason):
    for neighbour in ("data/key.csv", "../kit/tools.py", "nbgrader/source/week1/task.ipynb", "otter/student/task.ipynb"):
        course.write(neighbour, "")
    course.write(".gitignore", "rain.csv")
    if name.startswith("to-") or sys.platform != "win32":  # there, a link may skip the test
        symlink(course.root / "to-key.csv", "data/key.csv")
        symlink(course.root / "to-readme.md", "README.md")
    assert reason_for(course, name, **options) == reason


def test_a_book_behind_a_hidden_link_keeps_its_own_rules(course, tmp_path):
    course.write(".gitignore", "rain.csv")
    symlink(course.root / "to-key.csv", "data/key.csv")
    symlink(tmp_path / ".link", course.root)
    linked_course = Course(tmp_path / ".link")
    assert reason_for(linked_course, "to-key.csv", private=["/data/key.csv"]) == privacy.CHOSEN
    assert reason_for(linked_course, "data/rain.csv", public=["data/"]) is None


def test_a_withheld_file_is_private_and_its_neighbour_is_not(course):
    withheld = {course.root / "answer.csv": privacy.ANSWER}
    settings = replace(Settings.make(course.root, course.root / "_build", {}), withheld=withheld)
    assert privacy.why_private(settings, [course.root / "answer.csv", course.root / "task.csv"]) == withheld


# --- the routes


@pytest.mark.slow
@pytest.mark.parametrize("has_chapters", [True, False])
def test_no_kind_of_link_or_picture_publishes_a_private_file(course, has_chapters):
    course.configure("exclude_patterns = ['README.md', 'lesson*']", chapters=has_chapters)
    course.write(".gitignore", "staff/")
    for name in ("staff/exam.md", "staff/a b.csv", "staff/scan.svg", ".env", "../outside.txt"):
        course.write(name, SECRET)
    links = [
        "[*one*]({0}staff/exam.md#part) [two]({0}staff/a%20b.csv) [three]({0}.env) [four]({0}../outside.txt)",
        "{{doc}}`five </staff/exam>` [![six]({0}staff/scan.svg)]({0}staff/scan.svg) [seven](path:{0}.env)",
        "```{{figure}} {0}staff/scan.*\nA caption.\n```",
    ]
    html = "<div><a href='../staff/exam.md#a'>eight</a><img srcset='../staff/scan.svg 2x'><iframe src=../.env></iframe></div>"
    course.saved("01-links", markdown("\n\n".join(links).format("../")), markdown(html))
    course.write("old.rst", "Old\n===\n\n.. image:: staff/scan.svg\n\n:doc:`staff/exam`\n")
    course.toc("old", text="\n\n".join([*links, marker(1)]).format(""))
    said = course.build("-W").text
    assert files_with(course.root, SECRET) == []
    assert course.body("index").get_text().count("one two three four") == 2
    assert course.body("index").get_text().count("five six seven") == 2
    assert not re.search("staff|bookstitch-held|bookstitch-linked", str(course.body("index")))
    assert ".env (it is hidden; plain text in index.md)" in said


@pytest.mark.slow
def test_a_withdrawn_page_leaves_the_site_and_comes_back(course):
    course.page("README", "# Rivers\n\n[Solutions](week1/solutions.ipynb)")
    course.chapter("week1/solutions", markdown(f"# Solutions\n\n{SECRET}"))
    adopt(course.root, run=False)
    whole_toc = (course.root / "_toc.yml").read_text("utf8")
    assert "joined the site:\n  ./: README.md, lesson.ipynb (a page)\n  week1/solutions.ipynb (a page)" in course.build().text
    unlist(course, "solutions")
    assert re.findall(r"(?s)```text\n(.*?)```", MANUAL_PAGE)[0] in course.build("-W").text
    assert files_with(course.root, SECRET) == []
    assert not (course.root / "_build/html/week1").exists()
    assert "the site:" not in course.build().text
    assert "  lesson.ipynb: a page\nNot published:\n  week1/solutions.ipynb: the table" in course.command("files").text
    course.write("_toc.yml", whole_toc)
    course.build()
    assert course.body("README").select_one("p a")["href"] == "week1/solutions.html"


@pytest.mark.slow
@pytest.mark.parametrize("unlisted", ["private", "download"])
def test_a_page_listed_by_hand_is_held_back_and_the_option_decides_about_the_others(course, unlisted):
    course.page("README", "# Rivers\n\n[a](exam.ipynb) [b](exam.pdf) [c](exam.html) [d](new.ipynb) [e](LICENSE.md)")
    course.page("LICENSE", "licencetext")
    adopt(course.root, run=False)
    append(course, "conf.py", f"bookstitch_unlisted = {unlisted!r}")
    course.chapter("exam", markdown(SECRET))
    course.write("exam.pdf", SECRET)
    course.chapter("new", markdown("neverlisted"))
    append(course, "_toc.yml", "      - file: exam.ipynb")
    course.build()
    unlist(course, "exam")
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    assert bool(files_with(course.root, "neverlisted")) == (unlisted == "download")
    assert files_with(course.root, "licencetext")


@pytest.mark.slow
def test_files_that_are_published_on_purpose_stay_and_a_clone_builds_without_the_ignored_ones(course):
    course.configure("exclude_patterns = ['README.md']", public=["out/chosen.csv"])
    course.write(".gitignore", "out/")
    for name in ("out/role.csv", "out/chosen.csv", ".github/logo.svg", "out/listed.md"):
        course.write(name, f"text of {name}")
    git(course.root, "init")
    git(course.root, "add", ".github")
    links = "{download}`out/role.csv` [a](out/chosen.csv) ![](.github/logo.svg) [b](out/absent.csv) [c](out/plot.html)"
    course.chapter("lesson", markdown(links), code("with open('out/plot' + '.html', 'w') as f: f.write('text of ' + f.name)"))
    course.toc("lesson", "out/listed")
    assert "out/listed.md (although git ignores it)" in course.build("-W").text
    for name in ("out/role.csv", "out/chosen.csv", ".github/logo.svg", "out/listed.md", "out/plot.html"):
        assert files_with(course.root, f"text of {name}"), name


@pytest.mark.slow
def test_code_in_the_browser_gets_no_private_file_and_loses_one_that_becomes_private(course):
    pytest.importorskip("jupyterlite_pyodide_kernel")
    for name in ("exam/paper.tex", "data/unread.csv", "kit/answers.py"):
        course.write(name, SECRET)
    course.write("kit/__init__.py", "")
    course.write("data/rain.csv", "drizzlefigures")
    course.chapter("solutions", markdown(SECRET))
    source = "import kit, os\nweights = {'exam': 0.6, '*.ipynb': 0}  # 'data/unread.csv'\n"
    source += "len(open(os.path.join('data', 'ra' + 'in.csv')).read())"
    course.chapter("lesson", markdown("[a](solutions.ipynb)"), code(source, "editable"))
    adopt(course.root)
    unlist(course, "solutions")
    append(course, "conf.py", "bookstitch_launch = ['jupyterlite']")
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    assert [Path(name).suffix for name in files_with(course.root, "drizzlefigures")] == [".zip", ".csv"]
    assert "data/rain.csv: a file for lesson.ipynb; in JupyterLite, for lesson.ipynb" in course.command("files").text
    append(course, "conf.py", "bookstitch_launch = []")
    course.build()
    assert not (course.root / "_build/html/lite").exists()
    append(course, ".gitignore", "data/")
    course.build()
    assert files_with(course.root, "drizzlefigures") == []


@pytest.mark.slow
def test_a_download_is_the_notebook_that_the_page_shows(course):
    colab = {"metadata": {"executionInfo": {"user": {"displayName": SECRET}}}}
    warning = ran("import kit\nprint(6 * 7)", printed(SECRET)) | colab
    hidden = code(f"print({SECRET[::-1]!r}[::-1])", "remove-output")
    course.write("kit.py", "import warnings\nwarnings.warn('careful')")
    course.chapter("lesson", markdown("{download}`_other.ipynb`"), warning, hidden, colab={"authorship_tag": SECRET})
    course.chapter("_other", code("1") | colab)
    adopt(course.root)
    append(course, "conf.py", "bookstitch_public = ['_other.ipynb']")
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    assert files_with(course.root, str(course.root)) == []
    copies = [nbformat.reads(text, 4) for name, text in site_files(course.root).items() if name.endswith("lesson.ipynb")]
    assert len(copies) == 2
    for copy in copies:
        nbformat.validate(copy)
        assert "42\n" in [output.text for output in copy.cells[1].outputs]


@pytest.mark.slow
def test_files_dated_1970_keep_their_addresses_and_their_secrets(course):
    course.write("img/a dot.svg", PICTURE)
    pasted = markdown("![](attachment:Shot%20(1).svg)") | {"attachments": {"Shot (1).svg": {"image/svg+xml": PICTURE}}}
    solution = code(f"### BEGIN SOLUTION\n{SECRET}\n### END SOLUTION")
    course.chapter("lesson", markdown('<img src="img/a dot.svg">'), pasted, solution)
    for path in course.root.rglob("*.*"):
        os.utime(path, (0, 0))
    adopt(course.root, run=False)
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    site = site_files(course.root)
    assert [site[unquote(image["src"])] for image in course.body("lesson").select("img")] == [PICTURE.encode()] * 2


@pytest.mark.slow
def test_an_address_has_no_backslash_where_sphinx_names_a_download_by_a_windows_path(course):
    imitation = """
import pathlib, sphinx.environment
add_file = sphinx.environment.DownloadFiles.add_file
sphinx.environment.DownloadFiles.add_file = lambda *arguments: pathlib.PureWindowsPath(add_file(*arguments))
"""
    course.configure(imitation)
    course.write("dot.svg", PICTURE)
    course.toc("*", text='<img src="dot.svg">')
    course.build()
    assert unquote(course.body("index").img["src"]) in site_files(course.root)


@pytest.mark.slow
def test_a_jupyter_book_holds_back_an_unlisted_page_with_its_labels_exports_and_answers(course):
    names = ["exam.slides.html", "exam.py", "exam_files/plot.svg", "answer.csv"]
    for name in names:
        course.write(name, f"# In[1]: {SECRET}")
    course.chapter("exam", markdown(f"(task)=\n# {SECRET}"), code("### BEGIN SOLUTION\nx.to_csv('answer.csv')\n### END SOLUTION"))
    course.page("README", "# Rivers\n\n{ref}`task` [it](#task) " + " ".join(f"[a]({name})" for name in names))
    course.page("imprint", "---\norphan: true\n---\n# Imprint")
    course.write("_config.yml", "title: Rivers")
    course.write("_toc.yml", "format: jb-book\nroot: README\nchapters:\n- file: lesson")
    adopt(course.root, run=False)
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    assert course.texts("README", "p") == ["task it a a a a"]
    assert "imprint.html" in site_files(course.root)


@pytest.mark.slow
def test_code_that_has_not_run_keeps_its_ignored_plot_and_publishes_no_ignored_data(course):
    course.write(".gitignore", "*.svg\n*.csv\n")
    course.write("plot.svg", "plottext")
    course.write("grades.csv", SECRET)
    course.chapter("lesson", markdown("![](plot.svg) [a](grades.csv)"), code("p = 'plot.svg'\nsavefig(p)\nx.to_csv('grades.csv')"))
    adopt(course.root, run=False)
    course.build("-W")
    assert files_with(course.root, "plottext") == ["_images/plot.svg"]
    assert files_with(course.root, SECRET) == []


# --- the record


@pytest.mark.slow
def test_a_failed_pages_traceback_leaves_with_it_and_a_file_added_during_a_build_stays(course):
    adding = "def setup(app): app.connect('build-finished', lambda *_: (app.outdir / 'CNAME').touch())"
    course.configure(adding, chapters=False)
    course.chapter("lesson", markdown("# Lesson"), code(SECRET))
    course.toc("*")
    course.build()
    assert "reports/lesson.err.log" in files_with(course.root, SECRET)
    course.configure(chapters=False, private=["lesson.ipynb"])
    course.build()
    assert files_with(course.root, SECRET) == []
    assert "CNAME" in site_files(course.root)


@pytest.mark.slow
@pytest.mark.parametrize("mishap", ["the build is killed", "the record is lost"])
def test_a_withdrawn_page_leaves_after_a_mishap_and_the_authors_files_stay(course, mishap):
    course.page("exam", f"# Exam\n\n{SECRET} ![](scan.svg) [a](scan.svg)")
    course.write("scan.svg", SECRET)
    adopt(course.root, run=False)
    configuration = (course.root / "conf.py").read_text("utf8")
    if mishap == "the build is killed":
        append(course, "conf.py", "import os\ndef setup(app): app.connect('build-finished', lambda *_: os.kill(os.getpid(), 9))")
        assert course.command("build").status == -9
    else:
        course.build()
        shutil.rmtree(course.root / "_build/.bookstitch")
    assert len(files_with(course.root, SECRET)) == 5
    course.write("conf.py", configuration)
    for name in ("CNAME", "_images/own.svg", "own.html"):
        course.write(f"_build/html/{name}", "byhand")
    unlist(course, "exam")
    course.build()
    assert files_with(course.root, SECRET) == []
    assert files_with(course.root, "byhand") == ["CNAME", "_images/own.svg", "own.html"]


@pytest.mark.slow
def test_the_manuals_recipe_pushes_only_the_site_as_it_is_now(course, tmp_path, monkeypatch):
    for role in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{role}_NAME", "Test")
        monkeypatch.setenv(f"GIT_{role}_EMAIL", "test@example.org")
    monkeypatch.setenv("SITE", str(tmp_path / "site.git"))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    git(tmp_path, "init", "--bare", "site.git")
    git(course.root, "init")
    course.page("exam", "# Exam")
    adopt(course.root, run=False)
    recipe = example("publishing", "$SITE")
    subprocess.run(["sh", "-c", recipe], cwd=course.root, check=True)
    unlist(course, "exam")
    subprocess.run(["sh", "-c", recipe], cwd=course.root, check=True)
    pushed_names = git(tmp_path / "site.git", "log", "--name-only", "--format=", "gh-pages").split()
    assert {"lesson.html", ".nojekyll"} <= set(pushed_names)
    assert {"exam.html", "conf.py"}.isdisjoint(pushed_names)
    assert not (course.root / "_build/html/.git").exists()


def test_a_library_joins_the_site_in_one_line_and_a_later_module_by_name(tmp_path):
    (tmp_path / "kit").mkdir()
    settings = Settings.make(tmp_path, tmp_path / "_build", {"sources": ["kit"]})
    library = [site_record.Origin(f"kit/part{n}/module.py", site_record.IN_SOURCES) for n in range(9)]
    picture = site_record.Origin("kit/logo.png", "a picture in index.md")
    record = site_record.SiteRecord({"code.zip": library, "logo.png": [picture]})
    assert site_record.changes(settings, record) == [
        "bookstitch: joined the site:",
        "  kit/: 9 files (in bookstitch_sources)",
        "  kit/logo.png (a picture in index.md)",
    ]
    record.announced = list(record.reasons_by_source())
    library.append(site_record.Origin("kit/keys.py", site_record.IN_SOURCES))
    assert site_record.changes(settings, record)[1:] == ["  kit/keys.py (in bookstitch_sources)"]
