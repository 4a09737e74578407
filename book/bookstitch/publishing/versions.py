"""Records the versions that the author has installed, as constraints for pip, so that the workflow builds with the same ones.

A constraint installs nothing. It only chooses the version of a package that `requirements.txt` brings in.
"""

from __future__ import annotations

import importlib.metadata
import re
from collections.abc import Iterable
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from bookstitch.files import write_atomically

FILE = "constraints.txt"
HEADER = "# The versions that the book was built with. `python -m bookstitch workflow` writes this file.\n"
UNPINNED = {"bookstitch", "durable-book", "pip"}  # the book carries its own bookstitch, and pip is there already


def installed_versions(requirements: Iterable[str]) -> dict[str, str]:
    """Return the version of each package that an index can supply, by name, unless one of these requirements rules it out."""
    if not find_spec("packaging"):  # `new` needs nothing but Python. Sphinx needs this, so nothing has been built here.
        return {}
    from packaging.requirements import InvalidRequirement, Requirement

    versions: dict[str, str] = {}
    names_to_skip = set(UNPINNED)
    for package in importlib.metadata.distributions():
        name = canonical_name(metadata_field(package, "Name"))
        direct_url = package.read_text("direct_url.json") or ""
        is_from_index = not direct_url or (package.read_text("INSTALLER") or "").strip() == "conda"  # conda leaves its build's path
        if name and name not in names_to_skip and is_from_index:
            versions[name] = metadata_field(package, "Version").partition("+")[0]  # PyPI has no local versions, such as 2.1+cpu
        names_to_skip.add(name)  # the first on the path is the one that is imported
    for line in requirements:
        with suppress(InvalidRequirement):  # a comment, an option or a path
            requirement_text, *_ = re.split(r"\s+(?:#|--|\\)", line)
            requirement = Requirement(requirement_text)
            name = canonical_name(requirement.name)
            if name in versions and (requirement.url or not requirement.specifier.contains(versions[name], prereleases=True)):
                del versions[name]
    return dict(sorted(versions.items()))


def metadata_field(package: importlib.metadata.Distribution, field: str) -> str:
    """Search for a field, because `package.metadata` parses the package's whole README each time."""
    match = re.search(rf"(?m)^{field}: *(\S+)", package.read_text("METADATA") or "")
    return match[1] if match else package.metadata[field] or ""


def canonical_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def is_generated(path: Path) -> bool:
    return path.is_file() and path.read_text("utf8", "replace").startswith(HEADER)


def write(root: Path, requirements: Iterable[str]) -> None:
    """Write the book's constraints, unless the author has a file of that name."""
    path = root / FILE
    if is_generated(path) or not path.exists():
        write_atomically(
            path, HEADER + "".join(f"{name}=={version}\n" for name, version in installed_versions(requirements).items())
        )


def outdated_packages(root: Path, requirements: list[str]) -> list[str]:
    """Return the packages that a generated file pins to another version than the installed one, or lacks although required."""
    pinned_versions = dict(re.findall(r"^(\S+)==(\S+)", (root / FILE).read_text("utf8", "replace"), re.MULTILINE))
    required_names = {canonical_name(name) for line in requirements for name in re.findall(r"^\w[\w.-]*", line)}
    versions = installed_versions(requirements)
    relevant_names = (pinned_versions.keys() - {"setuptools"}) | required_names  # a new environment may bring its own setuptools
    return [name for name in versions if name in relevant_names and pinned_versions.get(name) != versions[name]]
