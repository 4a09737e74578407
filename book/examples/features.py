"""The table of features by store, read from the marks on the tests that run each feature there."""

import ast
from pathlib import Path

from durable.notebook import Figure, table

TESTS = Path(__file__).resolve().parents[2] / "tests" / "peers"
STORES = {"folder": "a folder", "postgres": "PostgreSQL", "cluster": "a cluster"}


def marked() -> dict[str, list[str]]:
    """Return the title of each ``@pytest.mark.feature``, with the stores that lack the feature."""
    found = {}
    for path in sorted(TESTS.glob("test_*.py")):
        for node in ast.walk(ast.parse(path.read_text("utf8"))):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "pytest.mark.feature":
                found[ast.literal_eval(node.args[0])] = [each for word in node.keywords for each in ast.literal_eval(word.value)]
    return found


def by_store() -> Figure:
    rows = sorted(marked().items(), key=lambda row: (bool(row[1]), row[0].lower()))
    return table(
        [(title, *("no" if store in lacking else "yes" for store in STORES)) for title, lacking in rows], "", *STORES.values()
    )


if __name__ == "__main__":
    print(by_store())
