"""A rerun shows what a fresh checkout would show, and no version of a notebook's database or log is lost."""

from __future__ import annotations

import os
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from bookmaker import MANUAL, code, markdown
from bookstitch import git
from bookstitch.problems import BookError
from lessons import PAUSE, Lessons

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform == "win32", reason="needs a POSIX shell and signals")]

# Each way adds WORD to STEM.log.
WAYS = {
    "python": "with open('STEM' + '.log', 'a') as log: print('WORD', file=log)",
    "logging": "import logging\nlogging.basicConfig(filename='STEM.log', format='%(message)s')\nlogging.error('WORD')",
    "shell": "!echo WORD >> STEM.log",
    "script": "%%bash\necho WORD | tee -a STEM.log > /dev/null",
    "unseen": '!awk \'BEGIN {{ print "WORD" >> "STEM" ".log" }}\'',
}
SHOW = code("print(*open('shop' + '.log').read().split())")


@pytest.fixture
def course(tmp_path: Path) -> Lessons:
    return Lessons(tmp_path / "course")


def adding(word: str, way: str = "python", stem: str = "shop") -> dict[str, object]:
    return code(WAYS[way].replace("WORD", word).replace("STEM", stem))


@pytest.mark.parametrize("way", WAYS)
def test_rerun_starts_a_log_afresh_and_keeps_every_version(course: Lessons, way: str) -> None:
    for word in ("one", "two", "three"):
        course.chapter("lab", adding(word, way), SHOW)
        course.execute()
        assert course.printed("lab") == word
    assert course.execute() == []
    assert {word for version in course.kept_versions("shop.log") for word in version.split()} == {"one", "two"}


@pytest.mark.parametrize("edited", "abc")
def test_each_chapter_finds_what_only_the_earlier_ones_have_added(course: Lessons, edited: str) -> None:
    cells = {"a": [adding("a"), SHOW], "b": [SHOW], "c": [adding("c", "shell"), SHOW]}
    for name in cells:
        course.chapter(name, *cells[name])
    course.execute()
    course.chapter(edited, *cells[edited], code("edited = True"))
    course.execute(only=[f"{edited}.ipynb"])
    course.execute()
    assert list(map(course.printed, cells)) == ["a", "a", "a c"]
    assert course.read("shop.log") == "a\nc\n"
    assert course.execute() == []


@pytest.mark.parametrize(("old_name", "is_edited"), [("a", False), ("a", True), ("c", True)])
def test_renamed_writer_does_not_continue_its_own_data(course: Lessons, old_name: str, is_edited: bool) -> None:
    for name in "ac":
        course.chapter(name, adding(name), SHOW)
    course.execute()
    (course.root / f"{old_name}.ipynb").unlink()
    course.chapter("b", adding(old_name), SHOW, *([code("edited = True")] if is_edited else []))
    course.execute()
    assert course.read("shop.log") == "a\nc\n"
    assert course.printed("b") == ("a" if old_name == "a" else "a c")
    assert course.execute() == []


@pytest.mark.parametrize("reason", ["committed", "its maker is gone"])
def test_file_that_has_become_data_stays_as_it_is(course: Lessons, reason: str) -> None:
    course.chapter("a", adding("a"))
    course.chapter("b", SHOW)
    course.execute()
    if reason == "committed":
        course.commit("shop.log")
    else:
        (course.root / "a.ipynb").unlink()
    course.chapter("b", adding("b"), SHOW)
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("b") == ("a b" if reason == "its maker is gone" else "a a b")
        assert course.read("shop.log") == "a\n"


def test_log_that_jupyter_has_open_steps_aside_and_is_still_that_kernels(course: Lessons) -> None:
    course.chapter("lab", adding("a"), SHOW)
    course.execute()
    with (course.root / "shop.log").open("a") as log:
        print("tried", file=log, flush=True)
        course.execute(force=True)
        print("later", file=log)
    assert course.printed("lab") == "a"
    assert course.read("shop.log").split() == ["a", "tried", "later"]


def test_caches_stay_and_a_guarded_log_does_not(course: Lessons) -> None:
    caches = """import os, sqlite3
path = 'pages.csv'
if not os.path.exists(path):
    with open(path, 'a') as file: print(os.urandom(4).hex(), file=file)
for name in ('http_cache.db', '.state/answers.db'):
    database = sqlite3.connect(name, isolation_level=None)
    database.execute('create table if not exists answers as select random()')
    print(database.execute('select * from answers').fetchall(), open(path).read())"""
    course.write(".state/.keep", "")
    course.chapter("a", code(caches))
    course.chapter(
        "b", code("import os\nif not os.path.exists('shop.log'): print('header', file=open('shop.log', 'w'))"), adding("b"), SHOW
    )
    course.execute()
    first_text = course.printed("a")
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("a") == first_text
        assert course.printed("b") == "header b"


def test_log_of_a_killed_build_is_not_continued(course: Lessons) -> None:
    course.chapter("lab", adding("half"), code(WAYS["logging"].replace("STEM", "last") + PAUSE))
    course.kill_at_pause()
    shutil.rmtree(course.root / "_build")
    course.chapter("lab", adding("whole"), adding("whole", stem="last"), SHOW)
    course.execute()
    assert course.printed("lab") == "whole"
    assert course.read("last.log") == "whole\n"


def test_edit_in_a_checkout_with_committed_results_runs_the_earlier_writers_first(course: Lessons) -> None:
    course.options = {"results": "_results"}
    course.chapter("a", adding("a", "shell"))
    course.chapter("b", adding("b", "shell"), SHOW)
    course.execute()
    shutil.rmtree(course.root / ".bookstitch-originals")
    (course.root / "shop.log").unlink()
    course.chapter("b", adding("edited", "shell"), SHOW)
    course.execute()
    assert course.printed("b") == "a edited"


def test_second_demo_does_not_continue_the_firsts_log(course: Lessons) -> None:
    for name in ("01-first", "02-second"):
        course.notebook(name, adding(name, "logging"), SHOW)
    course.execute()
    assert course.read("demos/shop.log") == "02-second\n"
    assert course.execute() == []


def sql(*statements: str, name: str = "shop.db") -> str:
    lines = [f"print(*database.execute({statement!r}).fetchall(), end='')" for statement in statements]
    return "; ".join(["import sqlite3", f"database = sqlite3.connect({name!r}, isolation_level=None)", *lines])


COUNT = "select count(*) from fruit"
FILL = ("create table fruit (name)", "insert into fruit values ('pear')")


def test_database_that_its_notebook_does_not_make_again_comes_back(course: Lessons) -> None:
    course.chapter("a", code(f"import os\nif not os.path.exists('data'): os.mkdir('data'); {sql(*FILL)}"), code(sql(COUNT)))
    course.chapter("b", code(sql("create table if not exists sales (name)", COUNT)))
    for _ in range(3):
        course.execute(force=True)
        assert [course.printed("a"), course.printed("b")] == ["(1,)", "(1,)"]


def test_downloaded_database_is_not_fetched_again_for_a_chapter_that_adds_to_it(course: Lessons) -> None:
    fetch = f"{sql(*FILL, name='../remote.db')}; shutil.move('../remote.db', 'shop.db'); os.mkdir('../fetched')"
    course.chapter("a", code(f"import os, shutil\nif not os.path.exists('shop.db'): {fetch}"))
    course.chapter("b", code(sql(FILL[1], COUNT)))
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("b") == "(2,)"


def test_new_first_chapter_does_not_find_a_later_chapters_table(course: Lessons) -> None:
    course.chapter("b", code(sql("create table if not exists fruit (name)", FILL[1], COUNT)))
    course.execute()
    course.chapter("a", code(sql(*FILL, COUNT)))
    course.execute()
    assert [course.printed("a"), course.printed("b")] == ["(1,)", "(2,)"]
    assert course.execute() == []


def test_list_of_paid_answers_only_gains_what_it_lacks(course: Lessons) -> None:
    source = """import os
known = open('answers.txt').read() if os.path.exists('answers.txt') else ''
for question in QUESTIONS:
    if question not in known:
        os.mkdir('../paid-' + question)
        with open('answers.txt', 'a') as file: file.write(question)"""
    for questions in ("a", "ab", "abc"):
        course.chapter("lab", code(source.replace("QUESTIONS", repr(questions))))
        assert course.execute() == ["lab.ipynb"]
    assert course.read("answers.txt") == "abc"


def test_renamed_folder_takes_its_log_along(course: Lessons) -> None:
    course.chapter("week1/lab", adding("a"), SHOW)
    course.execute()
    (course.root / "week1").rename(course.root / "week01")
    assert course.execute() == ["week01/lab.ipynb"]
    assert course.printed("week01/lab") == "a"


def test_other_ways_to_build_on_a_file_start_afresh(course: Lessons) -> None:
    archive = "with zipfile.ZipFile('all.zip', 'a') as archive: archive.writestr('f', ''); print(len(archive.namelist()))"
    rotating = "logging.handlers.RotatingFileHandler('r.log', backupCount=9).doRollover(); print(len(glob.glob('r.lo*')))"
    doubling = "text = open('n.txt').read() * 2\nwith open('n.txt', 'w') as file: print(file.write(text))"
    course.chapter("a", code("with open('n.txt', 'w') as file: file.write('1')"))
    course.chapter("b", *map(code, ["import glob, logging.handlers, zipfile", archive, rotating, doubling]))
    course.execute()
    course.execute(force=True, only=["b.ipynb"])
    assert course.printed("b").split() == ["1", "2", "2"]


def test_chapter_between_two_writers_follows_the_firsts_rerun(course: Lessons) -> None:
    course.chapter("a", adding("a"), code("%%writefile model.txt\ndraft"))
    course.chapter("b", code("%%writefile model.txt\nfinal"))
    for cells in ([], [code("edited = True")]):
        course.chapter("c", adding("c"), code("print(open('model.txt').read())"), *cells)
        course.execute()
        assert course.printed("c") == "final"
    assert course.execute() == []


def test_cache_keeps_its_new_answers_after_the_loss_of_the_build_folder(course: Lessons) -> None:
    course.chapter("a", code(sql("create table if not exists fruit (name)", FILL[1], COUNT, name="llm_cache.db")))
    for count in (1, 2, 3):
        course.execute()
        assert course.printed("a") == f"({count},)"
        shutil.rmtree(course.root / "_build")


def test_later_lesson_does_not_take_over_the_data_of_a_deleted_one(course: Lessons) -> None:
    course.chapter("a", code(sql(*FILL)))
    course.execute()
    (course.root / "a.ipynb").unlink()
    course.execute()
    course.chapter("b", code(sql("create table if not exists fruit (name)", "insert into fruit values ('plum')", COUNT)))
    course.execute()
    assert course.printed("b") == "(2,)"


def test_manual_shows_the_line_that_a_rerun_prints(course: Lessons, capsys: pytest.CaptureFixture[str]) -> None:
    [line] = re.findall("bookstitch: orders.db starts afresh.*", MANUAL)
    course.chapter("lab", code(sql(*FILL, name="orders.db")))
    course.execute()
    course.execute(force=True)
    assert line in capsys.readouterr().err.splitlines()


def test_collector_that_is_listed_as_saved_keeps_its_readings(course: Lessons) -> None:
    course.chapter("a", adding("monday"))
    course.chapter("b", SHOW)
    course.execute()
    course.options = {"saved": ["a.ipynb"]}
    course.execute(force=True)
    assert course.printed("b") == "monday"
    course.write("shop.log", "monday\ntuesday\n")  # as her run in Jupyter would
    course.execute()
    assert course.printed("b") == "monday tuesday"


def test_database_that_is_opened_as_the_manual_says_needs_no_copy(course: Lessons) -> None:
    [address] = re.findall(r"`(file:orders\.db.*?)`", MANUAL)
    course.chapter("lab", code(f"import sqlite3\nprint(sqlite3.connect({address!r}, uri=True).execute({COUNT!r}).fetchone())"))
    with closing(sqlite3.connect(course.root / "orders.db")) as database:
        database.execute(FILL[0])
    os.truncate(course.root / "orders.db", shutil.disk_usage(course.root).total)  # a sparse file, whose copy would not fit
    course.execute()
    assert course.printed("lab") == "(0,)"


def try_in_jupyter(course: Lessons, source: str) -> None:
    subprocess.run([sys.executable, "-c", source], cwd=course.root, check=True, capture_output=True)


ADD_PEAR = sql("create table if not exists fruit (name)", FILL[1], COUNT)
READINGS = "create table if not exists readings (id integer primary key, mm)"
# Each lesson adds one entry to its file, and prints how many that has.
DOUBLING_LESSONS = {
    "shop.db": ADD_PEAR,
    "rain.db": sql(READINGS, "insert into readings (mm) values (4.5)", "select count(*) from readings", name="rain.db"),
    "shop.log": "import time\nprint('opened at', time.time_ns(), file=open('shop.log', 'a'), flush=True)\n"
    "print((len(open('shop.log').readlines()),))",
    "todo.json": "import json, os\ntasks = json.load(open('todo.json')) if os.path.exists('todo.json') else []\n"
    "with open('todo.json', 'w') as file: json.dump([*tasks, 'milk'], file)\nprint((len(tasks) + 1,))",
}


@pytest.mark.parametrize("name", DOUBLING_LESSONS)
def test_doubled_entry_is_asked_about_once(course: Lessons, name: str) -> None:
    source = DOUBLING_LESSONS[name]
    course.chapter("lab", code(source))
    try_in_jupyter(course, source)
    her_content = (course.root / name).read_bytes()
    with pytest.raises(BookError, match=f"has added the same entries again to {name} .*; if Jupyter"):
        course.execute()
    assert (course.root / name).read_bytes() == her_content
    (course.root / name).unlink()
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("lab") == "(1,)"
        try_in_jupyter(course, source)


@pytest.mark.parametrize(("answer", "counts"), [("git", [2, 2]), ("sources", [2, 2]), ("keep", [2, 3])])
def test_each_other_answer_to_the_question_settles_it(course: Lessons, answer: str, counts: list[int]) -> None:
    course.options = {"on_error": "saved"}
    course.chapter("lab", code(ADD_PEAR))
    try_in_jupyter(course, ADD_PEAR)
    course.execute()
    assert "list it in bookstitch_keep" in course.result("lab").fallback_cause
    assert course.execute() == []
    course.options = {} if answer == "git" else {answer: ["shop.db"]}
    if answer == "git":
        course.commit("shop.db")
    for count in counts:
        course.execute(force=True)
        assert course.printed("lab") == f"({count},)"
        assert course.execute() == []


def test_try_of_a_later_chapter_in_jupyter_does_not_run_the_earlier_ones(course: Lessons) -> None:
    for name, source in {"a": ADD_PEAR, "b": sql(COUNT), "c": ADD_PEAR}.items():
        course.chapter(name, code(source))
    course.execute()
    course.chapter("c", code(ADD_PEAR), code("edited = True"))
    try_in_jupyter(course, ADD_PEAR)
    assert course.execute() == ["c.ipynb"]
    assert list(map(course.printed, "abc")) == ["(1,)", "(1,)", "(2,)"]


def test_test_for_another_file_that_exists_costs_no_second_run(course: Lessons) -> None:
    course.write("settings.ini", "")
    course.chapter("lab", code(f"import os\nSETTINGS = 'settings.ini'\nos.path.exists(SETTINGS)\n{ADD_PEAR}"))
    started_results: list[object] = []
    for _ in range(2):
        course.execute(force=True, on_start=started_results.append)
    assert len(started_results) == 2


def test_reruns_that_leave_the_same_database_keep_no_copies_of_it(course: Lessons) -> None:
    course.chapter("lab", code(ADD_PEAR))
    for _ in range(3):
        course.execute(force=True)
    assert list(course.root.rglob("shop.db")) == [course.root / "shop.db"]


PAID_LIST = """import os
known = open('answers.txt').read().split() if os.path.exists('answers.txt') else []
for question in set(QUESTIONS).difference(known):
    os.mkdir('../paid-' + question)
    with open('answers.txt', 'a') as file: print(question, file=file)"""


def test_paid_list_from_jupyter_is_continued_and_comes_back(course: Lessons) -> None:
    course.write("answers.txt", "a\n")
    for questions in ("ab", "abc", "abcd"):
        course.chapter("lab", code(PAID_LIST.replace("QUESTIONS", repr(questions))))
        course.execute()
        assert course.read("answers.txt") == "a\n"
    assert course.execute() == []


def test_lesson_that_looks_like_a_cache_of_her_list_shows_one_new_entry_at_each_build(course: Lessons) -> None:
    course.write("shop.log", "hers\n")
    course.chapter(
        "lab", code("import os\nif os.path.exists('shop.log'): open('shop.log').read()\n" + DOUBLING_LESSONS["shop.log"])
    )
    for _ in range(3):
        course.execute(force=True)
        assert course.printed("lab") == "(2,)"
        assert course.read("shop.log") == "hers\n"


TOTAL = "with open('totals.csv', 'w') as file: file.write(open('sales.csv').read())"


@pytest.mark.parametrize(
    "link", ["[Totals](totals.csv)", '<a href="totals.csv">Totals</a>', "{download}`Totals <totals.csv>`", "[t]: /totals.csv"]
)
def test_file_that_a_page_comes_to_link_is_the_notebooks_version(course: Lessons, link: str) -> None:
    course.write("totals.csv", "old")
    course.write("sales.csv", "new")
    course.chapter("lab", markdown("See `totals.csv`."), code(TOTAL))
    course.execute()
    assert course.read("totals.csv") == "old"
    course.chapter("lab", markdown(link), code(TOTAL))
    course.execute()
    assert course.read("totals.csv") == "new"
    assert "old" in course.kept_versions("totals.csv")
    assert course.execute() == []


@pytest.mark.parametrize(("source", "name"), [(TOTAL, "totals.csv"), (WAYS["python"].replace("STEM", "shop"), "shop.log")])
def test_linked_file_follows_its_page_after_a_try_in_jupyter(course: Lessons, source: str, name: str) -> None:
    course.write("sales.csv", "WORD\n")
    course.chapter("lab", markdown(f"[Download]({name})"), code(source))
    course.execute()
    course.write(name, "tried")
    course.execute()
    assert course.read(name) == "WORD\n"
    assert "tried" in course.kept_versions(name)
    assert course.execute() == []


@pytest.mark.parametrize("write", ["table.write_csv('rain.csv')", "table.to_pandas().to_csv('rain.csv')"])
def test_linked_data_that_native_code_has_read_comes_back(course: Lessons, write: str) -> None:
    course.write("rain.csv", "mm\n1\n2\n")
    course.chapter("lab", markdown("[Data](rain.csv)"), code(f"import polars\ntable = polars.read_csv('rain.csv')[:1]\n{write}"))
    course.execute()
    assert course.read("rain.csv") == "mm\n1\n2\n"


def test_chapter_that_cleans_up_an_earlier_ones_files_makes_nothing_due(course: Lessons) -> None:
    course.chapter("a", adding("a"), code("%%writefile kit.txt\n1"))
    course.chapter("b", SHOW)
    course.chapter("c", code("import os\nos.remove('shop.log'), os.remove('kit.txt')"))
    course.execute()
    assert course.execute() == []
    course.chapter("b", SHOW, code("print(open('kit.txt').read())"))
    assert course.execute() == ["b.ipynb"]
    assert course.printed("b").split() == ["a", "1"]


def test_result_from_another_checkout_does_not_stand_for_the_version_that_was_made_here(course: Lessons, tmp_path: Path) -> None:
    course.options = {"results": "_results"}
    course.chapter("a", adding("old"))
    course.chapter("b", adding("b"), SHOW)
    course.execute()
    colleague = Lessons(tmp_path / "colleague", course.options)
    colleague.chapter("a", adding("new"))
    colleague.chapter("b", adding("b"), SHOW)
    colleague.execute()
    for name in ("a.ipynb", *(f"_results/{path.name}" for path in (colleague.root / "_results").glob("demo-*"))):
        shutil.copy(colleague.root / name, course.root / name)
    course.chapter("b", adding("edited"), SHOW)
    course.execute()
    assert course.printed("b") == "new edited"


def test_log_that_was_set_aside_comes_back_after_a_killed_build(course: Lessons) -> None:
    course.chapter("lab", adding("a"))
    course.execute()
    course.write("shop.log", "hers")
    course.chapter("lab", code(WAYS["python"].replace("STEM", "shop") + PAUSE))
    course.kill_at_pause()
    course.chapter("lab", adding("a"), SHOW)
    course.execute()
    assert course.printed("lab") == "a"
    assert course.read("shop.log") == "hers"


def test_log_that_she_has_committed_is_an_input_of_its_maker(course: Lessons) -> None:
    course.chapter("a", adding("a"))
    course.chapter("b", SHOW)
    course.execute()
    course.commit("shop.log")
    assert course.execute() == []
    course.write("shop.log", "hers\n")
    course.execute()
    assert course.printed("b") == "hers a"


def test_own_list_that_has_doubled_starts_afresh_once_she_has_deleted_it(course: Lessons) -> None:
    course.chapter("lab", code(DOUBLING_LESSONS["todo.json"]))
    course.execute()
    with pytest.raises(BookError, match="has added the same entries again"):
        course.execute(force=True)
    (course.root / "todo.json").unlink()
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("lab") == "(1,)"


@pytest.mark.parametrize(("command", "count"), [("restore", 2), ("add", 3)])
def test_try_in_jupyter_on_a_committed_database_is_asked_about(course: Lessons, command: str, count: int) -> None:
    course.chapter("lab", code(ADD_PEAR))
    try_in_jupyter(course, ADD_PEAR)
    course.commit("shop.db")
    try_in_jupyter(course, ADD_PEAR)
    with pytest.raises(BookError, match=f"`git {command}`"):
        course.execute()
    git.run(course.root, command, "shop.db")
    course.execute()
    assert course.printed("lab") == f"({count},)"


def test_kernel_that_has_only_read_a_lessons_database_can_go_on_after_a_build(course: Lessons) -> None:
    course.chapter("lab", code(ADD_PEAR))
    course.execute()
    with closing(sqlite3.connect(course.root / "shop.db", isolation_level=None)) as database:
        database.execute(COUNT).fetchall()
        course.execute(force=True)
        database.execute(FILL[1])
    assert course.printed("lab") == "(1,)"


def test_her_new_table_replaces_a_download_that_a_later_chapter_cleans(course: Lessons) -> None:
    course.chapter(
        "a", code("import os\nif not os.path.exists('rain.csv'):\n    with open('rain.csv', 'w') as file: file.write('old')")
    )
    course.chapter(
        "b", code("text = open('rain.csv').read().upper()\nwith open('rain.csv', 'w') as file: file.write(text)\nprint(text)")
    )
    course.execute()
    course.write("rain.csv", "new")
    course.execute()
    assert course.printed("b") == "NEW"
    assert course.read("rain.csv") == "new"


PAID_JSON = """import json, os, time
try:
    with open('NAME') as file: known = json.load(file)
except ERROR:
    known = {}
for question in set(QUESTIONS).difference(known):
    os.mkdir('../paid-' + question)
    known[question] = 'yes'
with open('NAME', 'w') as file: json.dump(known | {'updated': time.time()}, file)"""


@pytest.mark.parametrize(("name", "error"), [("answers.json", "FileNotFoundError"), ("cache.json", "OSError")])
def test_two_chapters_share_their_paid_answers(course: Lessons, name: str, error: str) -> None:
    source = PAID_JSON.replace("NAME", name).replace("ERROR", error)
    course.chapter("a", code(source.replace("QUESTIONS", "'a'")))
    for questions in ("ab", "abc", "abcd"):
        course.chapter("b", code(source.replace("QUESTIONS", repr(questions))))
        course.execute()
    assert course.read(name).count("yes") == 4


def test_committed_database_that_is_named_a_cache_is_continued(course: Lessons) -> None:
    course.chapter("lab", code(ADD_PEAR.replace("shop.db", "cache.db")))
    course.execute()
    course.commit("cache.db")
    for count in (2, 3):
        course.execute(force=True)
        assert course.printed("lab") == f"({count},)"


def test_scratch_file_of_two_chapters_costs_no_runs_and_no_room(course: Lessons) -> None:
    for name in "ab":
        course.chapter(name, code("import os\nwith open('kit.py', 'w') as file: file.write(os.urandom(4).hex())"))
    course.chapter("c", code(sql("select 1", name=":memory:")))
    course.execute()
    course.execute(force=True, only=["a.ipynb"])
    assert course.execute() == []
    course.execute(force=True, only=["a.ipynb", "b.ipynb"])
    assert course.execute() == []
    assert len(course.kept_versions("kit.py")) == 1


def test_outputs_are_still_the_notebooks_after_she_has_deleted_the_old_versions(course: Lessons) -> None:
    for text in ("old", "new"):
        course.chapter("lab", code(f"%%writefile table.csv\n{text}"))
        course.execute()
        shutil.rmtree(course.root / ".bookstitch-originals")
    assert course.read("table.csv") == "new\n"
