"""CONTRIBUTING.md leads to files that exist, and its recipe for an option works."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from support import skip_marks

ROOT = Path(__file__).resolve().parents[3]
GENERATOR = ROOT / "book" / "bookstitch"
GUIDE = (ROOT / "CONTRIBUTING.md").read_text("utf8")

USE_THE_OPTION = """
from pathlib import Path
from bookstitch.config.options import DEFAULTS, SPHINX_ONLY
from bookstitch.config.settings import Settings, option_problems

assert DEFAULTS["line_numbers"] is False
assert "line_numbers" in SPHINX_ONLY
assert Settings.make(Path(), Path(), {"line_numbers": True}).line_numbers
assert list(option_problems({"line_numbers": 3})) == ["line_numbers: 3 is not true or false"]
"""


def section(title: str) -> str:
    return GUIDE.split(f"## {title}\n")[1].partition("\n##")[0]


def test_the_route_names_files_that_exist() -> None:
    names = re.findall(r"`(\w+/(?:\w+\.py)?)`", section("A notebook's route from disk to page"))
    assert names
    assert [name for name in names if not (GENERATOR / name).exists()] == []


@skip_marks.clone
def test_the_table_has_exactly_the_folders_of_book_and_tests() -> None:
    paths = subprocess.check_output(["git", "-c", "safe.directory=*", "ls-files"], text=True, cwd=ROOT)
    folders = set(re.findall(r"(?m)^((?:book|tests)/[^/\n]+)/", paths))
    first_cells = re.findall(r"(?m)^\|(.*?)\|", section("The folders"))
    assert set(re.findall(r"`(.*?)`", "".join(first_cells))) == folders


def test_the_recipes_declaration_is_all_that_an_option_needs(tmp_path: Path) -> None:
    [declaration] = re.findall(r"```python\n +(.*)", section("Add an option to bookstitch"))
    settings_file = shutil.copytree(GENERATOR, tmp_path / "bookstitch") / "config" / "settings.py"
    source = settings_file.read_text("utf8")
    settings_file.write_text(source.replace("@classmethod", f"{declaration}\n    @classmethod", 1), "utf8")
    subprocess.run([sys.executable, "-c", USE_THE_OPTION], cwd=tmp_path, check=True)


def test_eslints_lock_names_no_registry() -> None:
    assert '"resolved"' not in (ROOT / ".ci" / "eslint" / "package-lock.json").read_text("utf8")
