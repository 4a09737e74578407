"""A page never keeps old numbers, although the build cannot see which files native code opens."""

from __future__ import annotations

import sqlite3
import time
from contextlib import closing
from pathlib import Path

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import code
from bookstitch.caching import file_groups, store
from bookstitch.config.settings import Settings
from bookstitch.execution import cache_keys, scheduler
from sphinxbook import Project, new_project

pytestmark = pytest.mark.slow

SUM = "import os, polars\nprint(polars.read_csv(os.path.join(os.pardir, 'data', '*.csv'))['mm'].sum())\n"
WRITE = "attach '{}.db' as own; create table if not exists own.runs (number); insert into runs values (random())"


@pytest.fixture
def mine(tmp_path: Path) -> Project:
    return new_project(tmp_path)


def test_demo_with_polars_follows_the_data_and_nothing_else(mine: Project) -> None:
    pytest.importorskip("polars")
    mine.write("data/a.csv", "mm\n417\n")
    mine.notebook("01-rain", code(SUM))
    assert mine.executed() == (1, "417\n")
    for name in ("more.md", "demos/photo.png", "conf.py", "constraints.txt"):
        mine.write(name, "# More")
    assert mine.executed() == (0, "417\n")
    mine.write("data/a.csv", "mm\n982\n")
    assert mine.executed() == (1, "982\n")
    mine.write("data/b.csv", "mm\n18\n")
    assert mine.executed() == (1, "1000\n")


def test_demos_that_write_data_unseen_do_not_run_each_other_again(mine: Project) -> None:
    for name in ("01-a", "02-b"):
        mine.notebook(name, code(f"import sqlite3\nsqlite3.connect(':memory:').executescript({WRITE.format(name)!r});"))
    assert mine.executed()[0] == 2
    assert mine.executed()[0] == 0


def test_drawing_follows_a_database_that_sql_attaches(mine: Project) -> None:
    database = mine.root / "rain.db"
    mine.write(
        "figures/draw.py",
        "import sqlite3\ndef total():\n    connection = sqlite3.connect(':memory:')\n"
        f"    connection.execute('attach ? as rain', [{str(database)!r}])\n"
        "    return connection.execute('select sum(mm) from days').fetchone()[0]\n",
    )
    mine.page("index", "# Rain\n\n```{drawn} draw.total\n:folder: figures\n```\n")
    for total in (417, 834):
        with closing(sqlite3.connect(database)) as connection:
            connection.executescript("create table if not exists days (mm); insert into days values (417)")
        assert f">{total}\n" in mine.built()


def test_data_that_is_saved_during_a_run_makes_its_result_stale(mine: Project) -> None:
    settings = Settings.make(mine.root, mine.root / "_build", {})
    mine.write("data/a.csv", "mm\n417\n")
    assert store.group_mark(settings, file_groups.DATA_FILES, time.time_ns() - 10**10) == store.OVERTAKEN
    assert store.group_mark(settings, file_groups.DATA_FILES, time.time_ns()) != store.OVERTAKEN


def test_new_picture_runs_only_the_demo_that_looks_for_pictures(mine: Project) -> None:
    mine.write("demos/a.png", "first")
    mine.notebook("01-one", code("print(open('a.png').read())"))
    mine.notebook("02-all", code("import glob\nprint(len(glob.glob('*.png')))"))
    assert mine.executed() == (2, "first\n1\n")
    mine.write("demos/b.png", "")
    assert mine.executed() == (1, "first\n2\n")
    mine.write("demos/a.png", "second")
    assert mine.executed() == (2, "second\n2\n")


def test_result_cached_under_the_older_key_with_pictures_is_still_valid(mine: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    mine.write("demos/a.png", "")
    mine.notebook("01-one", code("print(1)"))
    with monkeypatch.context() as earlier_version:
        earlier_version.setattr(scheduler, "common_digests", lambda settings: cache_keys.common_digests(settings)[-1:])
        assert mine.executed(results="_results") == (1, "1\n")
    assert mine.executed(results="_results") == (0, "1\n")
