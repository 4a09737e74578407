"""Makes symbolic links for tests."""

import sys
from pathlib import Path

import pytest

ERROR_PRIVILEGE_NOT_HELD = 1314


def symlink(link: Path, target: str | Path) -> None:
    """Make a link, or skip the test where that is impossible."""
    try:
        link.symlink_to(Path(target))  # Windows cannot follow a target that has forward slashes
    except OSError as error:
        if sys.platform == "win32" and error.winerror == ERROR_PRIVILEGE_NOT_HELD:
            pytest.skip("on Windows, symbolic links need a privilege that this user lacks")
        raise
    if not link.is_symlink():
        pytest.skip("Wine only pretends to make symbolic links")
