"""A pytest plugin for the gate: with DURABLE_STRICT_SKIPS=1, a test that lacks what it needs fails instead of being skipped.

On a user's machine, a test without Chromium, PostgreSQL, git's history or a package is skipped, and says why. In the gate that
would hide a lost check, so only the reasons listed here may skip a test.
"""

import os
from collections.abc import Generator

import pytest

Report = pytest.TestReport | pytest.CollectReport

ALLOWED_REASONS = (
    # The test does not apply to this store, this Python or this system.
    "a process does not know the store",
    "only a database's worker would",
    "the simulator crashes a cluster's nodes",
    "it needs a database",
    "Python 3.11 has no",
    "Python 3.12",
    "a longdouble is a float",
    "has no dbm.ndbm",
    # Another session runs the test.
    "nox -s installs",
    "nox -s jupyter-book-2",
    "nox -s sweep",
    ".pdf; nox -s publish",
    "DURABLE_PYTHONS names no other Python",
    "has no msgspec",  # a Python that merely happens to be on the path
    # No installation can provide these.
    "only root can",
    "does not allow namespaces",
    "has one address family",
)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, Report, Report]:
    report = yield
    fail_unexpected_skip(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, Report, Report]:
    report = yield
    fail_unexpected_skip(report)
    return report


def fail_unexpected_skip(report: Report) -> None:
    is_skip = report.skipped and not hasattr(report, "wasxfail")
    if not is_skip or not os.environ.get("DURABLE_STRICT_SKIPS"):
        return
    _file, _line, reason = report.longrepr
    if not any(allowed in reason for allowed in ALLOWED_REASONS):
        report.outcome = "failed"
        report.longrepr = f"{reason}\nThe gate allows no skip for this reason: see tests/support/strict_skips.py."
