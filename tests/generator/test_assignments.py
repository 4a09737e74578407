"""The public version of a notebook has nothing that nbgrader's or otter's marks call secret."""

from __future__ import annotations

import copy
import json
import random
import re
from pathlib import Path
from typing import Any

import nbformat
import pytest
from bookmaker import code, displayed, markdown, printed, ran
from bookstitch.assignments.public_version import fault_in_marks, is_assignment, is_gap, is_visible_test, public_version
from bookstitch.config.settings import Settings
from bookstitch.privacy.public import has_secrets, public_file, read_assignment

Cell = dict[str, Any]
SOLVED = "def f():\n    ### BEGIN SOLUTION\n    return secret\n    ### END SOLUTION"
UNSOLVED = "def f():\n    # YOUR CODE HERE\n    raise NotImplementedError()"
TESTS = "assert f()\n### BEGIN HIDDEN TESTS\nassert secret\n### END HIDDEN TESTS"


def notebook(*cells: Cell, **metadata: Any) -> dict[str, Any]:
    return {"cells": list(cells), "metadata": metadata, "nbformat": 4, "nbformat_minor": 4}


def graded(cell: Cell, **grading: Any) -> Cell:
    return {**cell, "metadata": {"nbgrader": grading}}


def raw(source: str) -> Cell:
    return {**markdown(source), "cell_type": "raw"}


def block(name: str, *cells: Cell) -> list[Cell]:
    return [raw(f"# BEGIN {name}"), *cells, raw(f"# END {name}")]


def public_sources(*cells: Cell, solutions: bool = False) -> list[str]:
    return [cell["source"] for cell in public_version(notebook(*cells), solutions=solutions)["cells"]]


SECRETS = {
    "region": [code(SOLVED)],
    "windows lines": [code(SOLVED.replace("\n", "\r\n"))],
    "list of lines": [{**code(""), "source": SOLVED.splitlines(keepends=True)}],
    "whole cell": [graded(code("secret"), solution=True)],
    "answer below the stub's comment": [graded(code("# YOUR CODE HERE\nsecret"), solution=True, checksum="0")],
    "answer above a leftover stub": [graded(code(UNSOLVED.replace(":", ":\n    return secret")), solution=True, checksum="0")],
    "otter seed": [
        raw("# ASSIGNMENT CONFIG\nseed: {variable: rng, autograder_value: secret, student_value: 7}"),
        code("rng = secret"),
        ran("draw()", printed("secret")),
    ],
    "written answer": [graded(markdown("secret"), solution=True, grade=True)],
    "hidden test": [ran(TESTS, printed("secret"))],
    "mark scheme": [markdown("Prove it.\n=== BEGIN MARK SCHEME ===\nsecret\n=== END MARK SCHEME ===")],
    "attachment": [{**graded(markdown("![](attachment:a.png)"), solution=True), "attachments": {"a.png": {"image/png": "secret"}}}],
    "later output": [code(SOLVED), ran("f()", printed("secret"))],
    "otter line": [code("x = secret # SOLUTION")],
    "otter text": block("SOLUTION", markdown("secret")),
    "otter hidden test": block("TESTS", code("# HIDDEN\nsecret")),
    "otter test config": block("TESTS", code('""" # BEGIN TEST CONFIG\nhidden: true\n""" # END TEST CONFIG\nsecret')),
    "otter config": [raw("# ASSIGNMENT CONFIG\ntoken: secret")],
    "otter ignored": block("QUESTION", code("## Ignore ##\nsecret"), code("secret # IGNORE\nseed(secret) # SEED")),
    "otter on colab": [markdown("Why?\n```otter\n# BEGIN SOLUTION\n```\nsecret"), markdown("```otter\n# END SOLUTION\n```")],
    "otter with windows lines": [markdown("```otter\r\n# BEGIN SOLUTION\r\n```\r\nsecret\r\n```otter\r\n# END SOLUTION\r\n```")],
    "otter in r markdown": [markdown("<!-- # BEGIN TESTS -->"), code("# HIDDEN\nsecret"), markdown("<!--\n# END TESTS\n-->")],
    "ruled marks": [code("# ---- BEGIN SOLUTION ----\nsecret\n# ---- END SOLUTION ----")],
    "otter 3": [markdown("```\nBEGIN QUESTION\nname: a\n```"), markdown("**SOLUTION:** secret"), code("## Hidden Test ##\nsecret")],
}


@pytest.mark.parametrize("cells", SECRETS.values(), ids=SECRETS)
def test_secret_is_nowhere_in_the_public_version(cells: list[Cell]) -> None:
    teachers = nbformat.from_dict(notebook(*cells, widgets={"state": "secret"}, otter={"tests": "secret"}))
    original = copy.deepcopy(teachers)
    public = public_version(teachers)
    assert "secret" not in json.dumps(public)
    assert teachers == original
    assert public_version(public) == public
    nbformat.validate(public)


@pytest.mark.parametrize(
    "cell",
    [
        code("# SOLUTION\nx = 1"),
        code("# ignore warnings\nx = 1"),
        code("print('### BEGIN SOLUTION')"),
        markdown("<!-- # Begin questions here -->"),
        markdown("Write `### BEGIN SOLUTION` first."),
        markdown(f"```text\n{SOLVED}\n```"),
    ],
)
def test_lecture_that_only_resembles_an_assignment_is_unchanged(cell: Cell) -> None:
    lecture = notebook(cell, ran("1", printed("1")), widgets={})
    assert not is_assignment(lecture)
    assert public_version(lecture) == lecture


def test_nbgrader_sheet_keeps_its_scaffold_its_tests_and_its_earlier_outputs() -> None:
    cells = public_version(notebook(ran("1", printed("1")), code(SOLVED), graded(code(TESTS), grade=True)))["cells"]
    assert [cell["source"] for cell in cells] == ["1", UNSOLVED, "assert f()"]
    assert cells[0]["outputs"] == [printed("1")]
    assert list(map(is_gap, cells)) == [False, True, False]
    assert list(map(is_visible_test, cells)) == [False, False, True]


def test_cell_with_only_hidden_tests_is_not_a_visible_test() -> None:
    (cell,) = public_version(notebook(graded(code(TESTS.replace("assert f()", '"""Checks f."""')), grade=True)))["cells"]
    assert not is_visible_test(cell)


def test_released_sheet_keeps_its_scaffold() -> None:
    assert public_sources(graded(code(UNSOLVED), solution=True)) == [UNSOLVED]
    own_stub = graded(code("x = ..."), solution=True, grade_id="a", checksum="9274c5270b6bdec19348ba73adc42d8d")
    assert public_sources(own_stub) == ["x = ..."]


def test_solutions_on_request_come_without_hidden_tests() -> None:
    assert public_sources(code(SOLVED), code(TESTS), solutions=True) == ["def f():\n    return secret", "assert f()"]


@pytest.mark.parametrize(
    ("solution", "gap"),
    [
        ("a, b = f(x=1) # SOLUTION", "a, b = ..."),
        ("d['k'] = 1 # SOLUTION", "d['k'] = ..."),
        ("    return x == 1 # SOLUTION", "    ..."),
        ("    return x <-1 # SOLUTION", "    ..."),
        ("y = 1 # SOLUTION NO PROMPT\ny", "y"),
        ("if x:\n    # BEGIN SOLUTION\n    y\n    # END SOLUTION", "if x:\n    ..."),
        ('# BEGIN SOLUTION NO PROMPT\ny = 1\n# END SOLUTION\n""" # BEGIN PROMPT\ny = ___\n"""; # END PROMPT', "y = ___"),
    ],
)
def test_otter_solution_becomes_a_gap(solution: str, gap: str) -> None:
    assert public_sources(*block("SOLUTION", code(solution))) == [gap]


@pytest.mark.parametrize(
    ("source", "shown", "answer"),
    [("x == 3", "True", 3), ("x", "True", True), ("x, 1", "(3, 1)", 3), ("x", "range(0, 3)", range(3)), ("print(x)", "3\n", 3)],
)
def test_otter_test_accepts_only_the_output_of_the_teacher(source: str, shown: str, answer: object) -> None:
    output = printed(shown) if "print" in source else displayed({"text/plain": shown}, "execute_result")
    (check,) = public_sources(*block("TESTS", ran(source, output)))
    exec(check, {"x": answer})
    with pytest.raises(AssertionError):
        exec(check, {"x": ...})


@pytest.mark.parametrize(
    "cell",
    [code("### BEGIN SOLUTION\nx"), code("### BEGN SOLUTION\nx\n### END SOLUTION"), raw("# BEGIN TESTS"), raw("# END TESTS")],
)
def test_unmatched_begin_or_end_mark_is_a_fault(cell: Cell) -> None:
    assert re.match(r"cell 2: (BEGIN|END) \w+ has no", fault_in_marks(notebook(code("1"), cell)))


def test_region_stays_secret_among_random_marks() -> None:
    chance = random.Random(1)
    names = ("SOLUTION", "HIDDEN TESTS", "MARK SCHEME", "IGNORE", "PROMPT")
    lines = ["x = 1", "", "```", "y = 2 # SOLUTION", *(f"# {side} {name}" for side in ("BEGIN", "END") for name in names)]
    accepted_count = 0
    for _ in range(2000):
        source = "\n".join([*chance.choices(lines, k=2), chance.choice([SOLVED, TESTS]), *chance.choices(lines, k=2)])
        if not fault_in_marks(notebook(code(source))):
            assert "secret" not in "".join(public_sources(code(source))), source
            accepted_count += 1
    assert accepted_count > 50


@pytest.mark.parametrize("call", ["", "test_x(x, globals())  # IGNORE", "test_x(x, globals())"])
def test_otter_test_function_is_called(call: str) -> None:
    (check,) = public_sources(*block("TESTS", ran(f"def test_x(x, env):\n    assert x == env['x'] == 3\n{call}")))
    exec(check, {"x": 3})
    with pytest.raises(AssertionError):
        exec(check, {"x": ...})


def test_otter_test_that_never_ran_is_not_a_visible_test() -> None:
    (cell,) = public_version(notebook(*block("TESTS", code("x == 3"))))["cells"]
    assert not is_visible_test(cell)


def settings_of(root: Path, **options: Any) -> Settings:
    return Settings.make(root, root / "_build", options)


def published_text(root: Path, name: str, text: str, **options: Any) -> str:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    return public_file(settings_of(root, **options), root / name).read_text()


OWN_TESTS = json.dumps(notebook(graded(code("assert shown\n# GEHEIM #1\nsecret\n# OFFEN\nassert last"), grade=True)))
CONFIGS = {
    "attributes": "c.ClearHiddenTests.begin_test_delimeter = 'GEHEIM #1'  # ours\nc.ClearHiddenTests.end_test_delimeter = u'OFFEN'",
    "keywords": 'print "old"\r\nc.ClearHiddenTests.update(begin_test_delimeter="GEHEIM #1",\r\n end_test_delimeter="OFFEN")',
    "mapping": '{"ClearMarkScheme": {"begin_mark_scheme_delimeter": "GEHEIM", "end_mark_scheme_delimeter": "OFFEN"}}',
}


@pytest.mark.parametrize("config", CONFIGS.values(), ids=CONFIGS)
def test_custom_delimiters_from_nbgrader_config_are_respected(tmp_path: Path, config: str) -> None:
    (tmp_path / "nbgrader_config.py").write_text(f"# c.ClearSolutions.begin_solution_delimeter = 'shown'\n{config}")
    text = published_text(tmp_path / "source", "ps1/sheet.ipynb", OWN_TESTS, chapters=True)
    assert [cell["source"] for cell in json.loads(text)["cells"]] == ["assert shown\nassert last"]
    assert "GEHEIM" not in text


@pytest.mark.parametrize("value", ["WORD", "'GE' + 'HEIM'", "f'{WORD}'"])
def test_computed_delimiter_withholds_the_notebook(tmp_path: Path, value: str) -> None:
    (tmp_path / "nbgrader_config.py").write_text(f"c.ClearHiddenTests.begin_test_delimeter = {value}")
    assert "secret" not in published_text(tmp_path, "sheet.ipynb", OWN_TESTS, chapters=True)
    assert "is not a plain string" in read_assignment(settings_of(tmp_path, chapters=True), tmp_path / "sheet.ipynb").read_error


def test_module_with_marks_loses_its_solution(tmp_path: Path) -> None:
    assert published_text(tmp_path, "kit.py", SOLVED) == UNSOLVED


def test_unreadable_notebook_is_withheld_only_for_its_marks(tmp_path: Path) -> None:
    page = "---\nkernelspec: {name: python3}\n---\n:::{code-cell}\n%s\n:::"
    assert published_text(tmp_path, "a.md", page % SOLVED, chapters=True) == ""
    assert published_text(tmp_path, "a.md", page % "hidden = solution", chapters=True) == page % "hidden = solution"


def test_released_solutions_are_no_secret(tmp_path: Path) -> None:
    settings = settings_of(tmp_path, assignments="solutions")
    for source, is_secret in ((SOLVED, False), (TESTS, True)):
        (tmp_path / "a.ipynb").write_text(json.dumps(notebook(code(source))))
        assert has_secrets(settings, read_assignment(settings, tmp_path / "a.ipynb")) == is_secret


def test_otter_gives_students_their_own_seed() -> None:
    configuration = raw("# ASSIGNMENT CONFIG\nseed:\n  variable: rng\n  autograder_value: 42\n  student_value: 7")
    assert public_sources(code("rng = 42\nrng == 42\nrng2 = 42"), configuration) == ["rng = 7\nrng == 42\nrng2 = 42"]


def test_otter_keeps_included_text_and_a_heading_about_ignoring() -> None:
    hint = markdown("A hint.") | {"metadata": {"tags": ["otter_include"]}}
    cells = [markdown("## Ignore outliers"), code("## Ignore ##\n1"), *block("SOLUTION", hint)]
    assert public_sources(*cells) == ["## Ignore outliers", "A hint."]


@pytest.mark.parametrize("target", ["a[b[0]]", "a.loc[a['x'] == 1, 'y']", "a[0].b, c[d[e[1]]]"])
def test_otter_gap_keeps_a_nested_target(target: str) -> None:
    assert public_sources(code(f"{target} = secret[0] == 1 # SOLUTION")) == [f"{target} = ..."]
