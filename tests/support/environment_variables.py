"""Finds the environment variables that a package's source reads, so that tests can hold the manuals to them."""

import re
from pathlib import Path

READ = re.compile(r"""(?:environ\.get\(|environ\[|getenv\()(?:\w+\.)?(["']?\w+)|(["']?\w+)["']? (?:not )?in os\.environ\b""")
CONSTANT = re.compile(r'(?m)^([A-Z_]+) = "(\w+)"')


def variables_read_by(package: Path) -> set[str]:
    """Return the names that are looked up in `os.environ`, as a literal or through a constant of the package."""
    source = "\n".join(path.read_text("utf8") for path in package.rglob("*.py"))
    keys = {by_lookup or by_test for by_lookup, by_test in READ.findall(source)}
    literals = {key[1:] for key in keys if key[0] in "\"'"}
    return literals | {value for constant, value in CONSTANT.findall(source) if constant in keys}
