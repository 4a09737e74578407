"""A rerun shows what a fresh checkout would show, and no version of a notebook's database or log is lost."""

from __future__ import annotations

import os
import re
import shutil
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import psutil
import pytest
from bookmaker import MANUAL, code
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


@pytest.mark.parametrize("reason", ["committed", "edited", "its maker is gone"])
def test_file_that_has_become_data_stays_as_it_is(course: Lessons, reason: str) -> None:
    course.chapter("a", adding("a"))
    course.chapter("b", SHOW)
    course.execute()
    if reason == "committed":
        course.commit("shop.log")
    elif reason == "edited":
        course.write("shop.log", "a\n")
    else:
        (course.root / "a.ipynb").unlink()
    course.chapter("b", adding("b"), SHOW)
    for _ in range(2):
        course.execute(force=True)
        assert course.printed("b") == ("a b" if reason == "its maker is gone" else "a a b")
        assert course.read("shop.log") == "a\n"


def test_open_file_is_not_moved_and_its_notebook_runs_again_once_it_is_closed(
    course: Lessons, capsys: pytest.CaptureFixture[str]
) -> None:
    course.chapter("lab", adding("a"), SHOW)
    course.execute()
    with (course.root / "shop.log").open() as log:
        course.execute(force=True)
        assert log.read() == "a\na\n"
        assert course.execute() == []
    assert f"(process {psutil.Process().pid}), and build again" in capsys.readouterr().err
    course.execute()
    assert course.printed("lab") == "a"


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


def test_chapter_that_clashes_with_a_leftover_runs_again_without_it(course: Lessons) -> None:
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


def test_renamed_folder_takes_its_leftovers_along(course: Lessons) -> None:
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
    course.chapter("b", code(sql("create table if not exists fruit (name)", FILL[1], COUNT)))
    course.execute()
    assert course.printed("b") == "(2,)"


def test_manual_shows_the_line_that_a_rerun_prints(course: Lessons, capsys: pytest.CaptureFixture[str]) -> None:
    [line] = re.findall("bookstitch: starting afresh.*", MANUAL)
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
