"""Every fault that stops a book, in one exception that lists them all.

A build that stops at the first fault has to be rerun for every fault. So each stage collects its problems and raises them
together. Each problem is one line that gives its location (`file:line`, or notebook and cell).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

DEPENDENCIES = {"sphinx", "docutils", "myst_nb", "myst_parser", "markdown_it", "mdit_py_plugins", "yaml", "filelock"}
DEPENDENCIES |= {"nbformat", "nbclient", "papermill", "jupytext", "jupyter_client", "ipykernel", "traitlets", "sphinx_external_toc"}
DEPENDENCIES |= {"pathspec"}
"""The packages that are missing if bookstitch was installed with `--no-deps`, or is imported from a clone."""
NOT_UTF_8 = "is not UTF-8; save it in that encoding"
"""Follows the name of a file that cannot be decoded. No other encoding is tried: a wrong guess would publish wrong letters."""


class BookError(Exception):
    """One or more problems; `problems` holds a line for each, starting with its location."""

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = tuple(problems)
        super().__init__("\n".join(self.problems))

    @property
    def report(self) -> str:
        """The problems under a heading that counts them, as a build prints them."""
        return "\n  ".join([f"bookstitch: {len(self.problems)} problem(s)", *self.problems])


class BuildStopped(SystemExit):
    """Ends Sphinx with status 1 and each problem printed once.

    Sphinx and Jupyter Book treat an ordinary exception as a crash: they repeat it between tracebacks, and ask for a bug report.
    """

    def __init__(self, error: BookError) -> None:
        self.error = error
        super().__init__(f"\n{error.report}")


@contextmanager
def needing_dependencies() -> Iterator[None]:
    """Raise `BookError`, with what to install, if the block lacks one of the generator's own dependencies."""
    try:
        yield
    except ModuleNotFoundError as error:
        package, _, _ = (error.name or "").partition(".")
        if package not in DEPENDENCIES:
            raise
        raise BookError([f"bookstitch needs {package}, which is not installed: in its clone, run pip install ./book"]) from error
