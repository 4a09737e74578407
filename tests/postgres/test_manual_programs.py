"""The book is built without a database, so the sessions on its pages about PostgreSQL are run here."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.postgres_servers import Schema, programs

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
CHAPTERS = ROOT / "book/chapters"


def new_database(db: Schema, name: str) -> str:
    db.sql(f"create database {db.name}_{name}")
    return db.server.url.replace("/postgres?", f"/{db.name}_{name}?")


def run(line: str, folder: Path, **urls: str) -> str:
    """Run a line of a page, with real databases in place of those that it names."""
    program, *words = shlex.split(line)
    for name, url in urls.items():
        words = [word.replace(f"app@db/{name}?", f"app@db/{name}&").replace(f"postgresql://app@db/{name}", url) for word in words]
    command = {"python": [sys.executable], "durable": [sys.executable, "-m", "durable"]}.get(program, [f"{programs()}/{program}"])
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(command + words, cwd=folder, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0
    assert done.stderr == ""
    return done.stdout


@pytest.mark.parametrize("name", ["outgrowing", "transactions", "moving", "postgres-in-production"])
def test_a_page_s_program_prints_what_the_page_shows(name: str, db: Schema, tmp_path: Path) -> None:
    page = (CHAPTERS / f"{name}.md").read_text("utf8")
    url = new_database(db, "shop")
    for path in re.findall(r"^```\{whole\} (.*)", page, re.MULTILINE):
        shutil.copy(CHAPTERS / path, tmp_path)
    session = re.findall(r"```console\n(.*?)```", page, re.DOTALL)[0]
    commands = re.findall(r"^\$ (.*)\n([^$]*)", session, re.MULTILINE)
    assert commands
    for line, shown in commands:
        printed = run(line, tmp_path, shop=url)
        assert shown in (printed, "…\n")


def test_an_order_continues_in_a_database_that_was_restored_as_the_manual_says(db: Schema, tmp_path: Path) -> None:
    urls = {name: new_database(db, name) for name in ("shop", "restored")}
    shutil.copy(ROOT / "book/examples/postgres/parcel.py", tmp_path)
    assert run("python parcel.py postgresql://app@db/shop", tmp_path, **urls) == "charged\n"
    for line in re.findall(r"^pg_.*", (CHAPTERS / "backups.md").read_text("utf8"), re.MULTILINE):
        run(line, tmp_path, **urls)
    assert run("python parcel.py postgresql://app@db/restored home", tmp_path, **urls) == "shipped to home\n"
