"""Describes a build by its commit, its date and the versions of its packages, for the `edition` directive and the PDF."""

from __future__ import annotations

import importlib.metadata
import os
import platform
from collections.abc import Iterable
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

from bookstitch import git
from bookstitch.messages import translate
from bookstitch.problems import BookError


def edition_entries(root: Path, packages: Iterable[str]) -> list[tuple[str, str]]:
    """The entries of the list, by name."""
    build_entries = [
        (translate("Commit"), describe_commit(root)),
        (translate("Built on"), build_day()),
        ("Python", platform.python_version()),
    ]
    return build_entries + [(name, installed_version(name)) for name in packages]


def edition_text(root: Path, packages: Iterable[str]) -> str:
    """The text that changes from build to build."""
    return " ".join(value for _, value in edition_entries(root, packages))


def describe_commit(root: Path) -> str:
    """The commit that was built, and whether the files were as committed."""
    try:
        commit = git_output(root, "rev-parse", "HEAD")[:12]
        changed_files = git_output(root, "status", "--porcelain", "--untracked-files=no")
    except git.GitError:
        return translate("unknown (not built from a git checkout)")
    return translate("{commit} with uncommitted changes", commit=commit) if changed_files else commit


@cache
def git_output(root: Path, *arguments: str) -> str:
    """The output of a git command in the book's folder."""
    return git.run(root, *arguments).decode("utf8", "replace").strip()


def build_day() -> str:
    """The day of this build, in UTC. Raises BookError for a `SOURCE_DATE_EPOCH` that is not a time."""
    source_date_epoch = os.environ.get("SOURCE_DATE_EPOCH")
    try:
        build_time = datetime.fromtimestamp(int(source_date_epoch), UTC) if source_date_epoch else datetime.now(UTC)
    except (ValueError, OverflowError, OSError) as error:
        raise BookError([f"SOURCE_DATE_EPOCH={source_date_epoch}: is not a number of seconds since 1970"]) from error
    return build_time.strftime("%Y-%m-%d")


def installed_version(package: str) -> str:
    """The installed version of a package."""
    try:
        return importlib.metadata.version(package)
    except importlib.metadata.PackageNotFoundError:
        return translate("not installed")
