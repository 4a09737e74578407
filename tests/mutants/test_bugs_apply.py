"""`nox -s mutants` is too slow for every change, so this keeps its table in step with the source and the tests."""

import ast
import re

from mutants.bugs import BUGS, ROOT


def test_each_bug_can_be_planted():
    for bug in BUGS:
        source = (ROOT / bug.path).read_text("utf8")
        planted = bug.planted_in(source)
        assert planted != source, bug
        if bug.file.endswith(".py"):
            ast.parse(planted, str(bug))  # a syntax error would fail any test


def test_each_bug_names_a_test():
    for bug in BUGS:
        file, name = re.match(r"(.*)::(\w+)", bug.test).groups()
        assert f"def {name}(" in (ROOT / "tests" / file).read_text("utf8"), bug
