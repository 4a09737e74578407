"""The tracer finds the files that a command may write."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from bookstitch.caching.shell_commands import ADDS, DESTROYS, MAY_CHANGE, OUTPUTS, SWEEPS, files_of, script_of


@pytest.mark.parametrize(
    ("command", "actions"),
    [
        ("exec </dev/null; head a.csv | grep '>' a.csv 2>&1 # rm a.csv", set()),
        ("python3 clean.py a.csv", set()),
        ("cat <a.csv >>a.csv", {ADDS}),
        ("test -f x || curl -o a.csv URL", {OUTPUTS}),
        ("LANG=C sort \\\n  --random-source=a.csv", {MAY_CHANGE}),
        ("cd sub && rm -rf ../*.csv", {SWEEPS}),
        ('for f in *.csv; do wc "$f"; done', {MAY_CHANGE}),
        ('for f in *.csv\ndo gzip "$f"\ndone', {MAY_CHANGE, DESTROYS}),
        (["/bin/sh", "-c", "echo > 'a'.csv"], {OUTPUTS}),
        ("cp sub/a.csv .", {OUTPUTS}),
        ("cp a.csv sub; gunzip -c a.csv", {MAY_CHANGE}),
        ("mv -f a.csv sub", {SWEEPS}),
        ("cat > run.sh <<'END'\nrm a.csv\nEND\npushd sub; rm a.csv; popd; echo >> a.csv", {ADDS}),
        (["echo", ">", "a.csv"], set()),
    ],
)
def test_command_does_this_to_its_file(tmp_path: Path, command: str | list[str], actions: set[str]) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "a.csv").touch()
    uses = files_of(script_of(command), str(tmp_path))
    assert {action for action, path in uses if path == str(tmp_path / "a.csv")} == actions


def test_no_text_hides_the_command_before_it(tmp_path: Path) -> None:
    generator = random.Random(1)
    pieces = [*"'\"\\ \n;|&<>()`#$*[~=-", "a", "rm", "for", "cd", "git clean -x", "2", "é", "x.sh"]
    for _ in range(3000):
        text = "".join(generator.choices(pieces, k=generator.randrange(12)))
        assert (DESTROYS, str(tmp_path / "a")) in files_of(f"rm a\n{text}", str(tmp_path)), text
