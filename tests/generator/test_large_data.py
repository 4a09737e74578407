"""Beside a data set, the build asks about each folder, and not about each file again and again."""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path

import pytest
from bookmaker import code, markdown
from bookstitch import git, privacy
from bookstitch.adoption.course import adopt
from bookstitch.caching import fingerprints
from bookstitch.files import files, is_inside
from bookstitch.notebooks import named_files
from bookstitch.publishing.archive import Archive
from bookstitch.sphinx_engine.commands import open_dry
from bookstitch.stitching.build_state import build_of
from bookstitch.writes import stores, writing_code
from lessons import Lessons
from support import git_command

FILE_COUNT = 300


@pytest.fixture
def course(tmp_path):
    new_course = Lessons(tmp_path / "course")
    for number in range(FILE_COUNT):
        new_course.write(f"data/station{number % 3}/day{number}.csv", "3")
    for week in range(3):
        new_course.chapter(f"week{week}/lab", markdown("# Lab"), code("DATA = '../data'"))
    return new_course


def spy(monkeypatch, owner, name):
    """Return the list that gets the arguments and options of each call of a function."""
    calls = []
    function = getattr(owner, name)

    def noting_function(*arguments, **options):
        calls.append((*arguments, *options.values()))
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, noting_function)
    return calls


def test_zip_judges_a_file_once_however_many_lessons_name_it(course, monkeypatch):
    adopt(course.root, run=False)
    with open_dry(course.root) as app:
        build = build_of(app.env)
        calls = spy(monkeypatch, privacy, "why_private")
        archive = Archive(build.settings, build.results.values())
    verdict_counts = Counter(path for _, paths in calls for path in paths)
    assert verdict_counts[course.root / "data/station0/day0.csv"] == 1
    assert len(archive.source_by_name) == FILE_COUNT + 3


def test_privacy_resolves_each_folder_and_still_follows_a_linked_file(course, monkeypatch):
    course.write(".gitignore", "key.txt\n")
    course.write("key.txt", "okapi")
    link = course.root / "data/station0/link.csv"
    link.symlink_to(course.root / "key.txt")
    paths = list(files(course.root / "data"))
    calls = spy(monkeypatch, os.path, "realpath")
    assert privacy.why_private(course.settings, paths) == {link: privacy.IGNORED}
    assert len(calls) < FILE_COUNT or os.name != "posix"


def test_git_is_asked_only_about_untracked_files(course, monkeypatch):
    git_command.git(course.root, "init")
    git_command.git(course.root, "add", "data")
    course.write(".gitignore", "*.csv\n")
    course.write("data/new.csv", "4")
    calls = spy(monkeypatch, git, "run")
    assert git.ignored(files(course.root / "data"), course.root) == {course.root / "data/new.csv"}
    (question,) = (call for call in calls if "check-ignore" in call)
    assert b"./data/new.csv" in question


def test_search_for_modules_passes_over_the_data(course, monkeypatch):
    course.write("data/station1/reader.py", "LEVEL = 2")
    demo = course.results()["week0/lab.ipynb"].demo
    calls = spy(monkeypatch, Path, "__truediv__")
    stat_calls = spy(monkeypatch, Path, "is_file")
    assert writing_code.sources_with_modules(demo) == ["DATA = '../data'", "LEVEL = 2"]
    assert len(calls) + len(stat_calls) < FILE_COUNT


@pytest.mark.slow
def test_run_lists_the_named_data_twice_and_seeks_no_store_in_it(course, monkeypatch):
    listing_calls = spy(monkeypatch, named_files, "data_files")
    store_calls = spy(monkeypatch, stores, "store_of")
    assert len(course.execute()) == 3
    whole_listings = [call for call in listing_calls if call[0].name == "data" and ".py" not in call]
    assert len(whole_listings) == 2 * 3
    assert len(store_calls) < FILE_COUNT


@pytest.mark.slow
def test_lessons_that_share_data_read_each_file_once(course, monkeypatch):
    monkeypatch.setattr(fingerprints, "SETTLED_NS", 0)
    calls = spy(monkeypatch, fingerprints, "read_fingerprint")
    assert len(course.execute()) == 3
    assert Counter(path for _, path, _ in calls)[course.root / "data/station0/day0.csv"] == 1


@pytest.mark.skipif(os.name != "posix", reason="only POSIX notes when a file's times were set")
def test_edit_that_keeps_the_size_and_the_time_changes_the_fingerprint(course, monkeypatch):
    monkeypatch.setattr(fingerprints, "SETTLED_NS", 0)
    path = course.root / "data/station0/day0.csv"
    old_stat = path.stat()
    old_fingerprint = fingerprints.fingerprint(course.settings, path)
    while path.stat().st_ctime_ns == old_stat.st_ctime_ns:
        path.write_text("4")
        os.utime(path, ns=(old_stat.st_atime_ns, old_stat.st_mtime_ns))
    assert fingerprints.fingerprint(course.settings, path) != old_fingerprint


def test_file_from_the_future_is_read_once(course, monkeypatch):
    monkeypatch.setattr(fingerprints, "time_ns", lambda: 0)
    calls = spy(monkeypatch, fingerprints, "read_fingerprint")
    for _ in range(2):
        fingerprints.fingerprint(course.settings, course.root / "data/station0/day0.csv")
    assert len(calls) == 1


def test_young_file_is_read_again_since_its_times_may_not_show_an_edit(course, monkeypatch):
    path = course.root / "data/station0/day0.csv"
    old_stat = path.stat()
    monkeypatch.setattr(fingerprints, "time_ns", lambda: old_stat.st_mtime_ns + 1_999_000_000)
    old_fingerprint = fingerprints.file_fingerprint(course.settings, path, old_stat)
    path.write_text("4")
    assert fingerprints.file_fingerprint(course.settings, path, old_stat) != old_fingerprint


@pytest.mark.parametrize("names", [["a.db", "a.db-wal"], ["a.dat", "a.dir"], ["000001.log", "LOCK", "CURRENT"]])
def test_store_among_data_is_found_even_if_its_sign_has_gone(course, names):
    for name in names:
        course.write(f"data/station0/{name}", "content")
    first_file, *_, sign = (course.root / "data/station0" / name for name in names)
    assert first_file in stores.stores_among(files(course.root), {})
    sign.unlink()
    assert stores.stores_among(files(course.root), {}) == {}
    is_found = first_file in stores.stores_among(files(course.root), {sign: (7, 1)})
    assert is_found == (sign.suffix != ".dir")  # a shelf counts only while it is whole


def test_folder_with_a_longer_name_is_not_inside_the_book(course):
    sibling = course.root.with_name("course-keys") / "key.csv"
    assert not is_inside(sibling, course.root)
    assert is_inside(sibling, Path(sibling.anchor))
    assert course.settings.name(sibling) == "../course-keys/key.csv"
    assert course.settings.name(course.root / "data/../a.csv") == "a.csv"
