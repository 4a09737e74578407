"""An entry counts as doubled only if it differs from an older one in nothing but its time or its id."""

from __future__ import annotations

import random
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from bookstitch.writes import doubling


def growth_of(folder: Path, old_content: bytes, new_content: bytes) -> doubling.Growth:
    (folder / "old").write_bytes(old_content)
    (folder / "new").write_bytes(new_content)
    return doubling.compare(folder / "old", folder / "new")


@pytest.mark.parametrize(
    ("old_text", "added_text", "share"),
    [
        ("2027-01-09 23:59:59,120 started\n", "2027-01-10 00:00:03,871 started\n", 1),
        ("1799500000.25 started\n", "1799500007.5 started\n", 1),
        ("Alice,2023-01-05,12.5\n", "Alice,2024-09-30,99.9\n", 0),
        ("a\n```\n", "b\nc\nd\n```\n", 0.25),
        ("a\r\n\r\n", "b\r\n\r\n", 0),
    ],
)
def test_share_of_added_lines_that_were_there_already(tmp_path: Path, old_text: str, added_text: str, share: float) -> None:
    assert growth_of(tmp_path, old_text.encode(), (old_text + added_text).encode()) == (True, share)


def test_cleaning_that_makes_two_lines_equal_doubles_nothing(tmp_path: Path) -> None:
    assert growth_of(tmp_path, b"tea\nTea\n", b"tea\ntea\n") == doubling.NO_GROWTH


def test_new_value_of_a_key_is_no_loss(tmp_path: Path) -> None:
    assert growth_of(tmp_path, b'{"count": 1, "a": [1]}', b'{"count": 2, "a": [1], "b": [1]}') == (True, 0)


def test_rows_of_a_table_with_any_name_are_read_without_their_ids(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "week #1, 100%41.db", isolation_level=None)) as database:
        database.execute('''create table "a ""b""" (id integer primary key, "from")''')
        database.execute('''insert into "a ""b""" values (1, 'x'), (2, 'x')''')
    assert list(doubling.entries(tmp_path / "week #1, 100%41.db")) == [('a "b"', "('x',)")] * 2


def test_damaged_file_raises_nothing_and_doubles_nothing_of_itself(tmp_path: Path) -> None:
    pieces = [b"SQLite format 3\0", b"[", b"]", b"{", b"}", b'"a":', b"1", b",", b"\n", b"\xff", b"[" * 5000, b"9" * 5000]
    generator = random.Random(0)
    for _ in range(300):
        content = b"".join(generator.choices(pieces, k=generator.randrange(8)))
        assert growth_of(tmp_path, content, content) == doubling.NO_GROWTH
