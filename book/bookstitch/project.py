"""Open a book with Sphinx, for the command line.

Every command loads the book's real configuration and extensions, so `check`, `execute` and `build` cannot disagree about what a
page or a notebook is. A book is a Jupyter Book (`_config.yml`) or a Sphinx project (`conf.py`).
Read next: `preview`.
"""

from __future__ import annotations

import io
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import yaml
from sphinx.application import Sphinx
from sphinx.errors import SphinxError
from sphinx.util.docutils import docutils_namespace, patch_docutils

from bookstitch.execute import execute
from bookstitch.problems import BookError, BuildStopped
from bookstitch.state import DRY, build_of

TEMPLATE = Path(__file__).parent / "template"


def create(folder: Path) -> None:
    """Copy the template into a new or empty folder."""
    if folder.exists() and (not folder.is_dir() or any(not each.name.startswith(".") for each in folder.iterdir())):
        raise BookError([f"{folder}: already exists and is not an empty folder"])
    shutil.copytree(TEMPLATE, folder, ignore=shutil.ignore_patterns("__pycache__"), dirs_exist_ok=True)


def check(root: Path) -> None:
    """Read every page as a build does, but execute nothing. Raises `BookError` with the faults."""
    with opened_dry(root) as app:
        app.builder.read()


def execute_only(root: Path, numbers: list[int], *, force: bool) -> tuple[int, int]:
    """Execute the demos with these numbers, or all. Returns how many ran, and how many were asked for."""
    with opened_dry(root, needs_pages=False) as app:
        settings, found = build_of(app.env).settings, build_of(app.env).results
    if unknown := [number for number in numbers if number not in found]:
        raise BookError(f"there is no demo {number} in {settings.name(settings.notebooks)}" for number in unknown)
    wanted = [result for number, result in found.items() if number in numbers or not numbers]
    return execute(settings, wanted, force=force), len(wanted)


def build(root: Path, *, strict: bool) -> int:
    """Build the site, and return Sphinx's status. A strict build reads every page again, because only reading repeats a warning."""
    with opened(root, root / "_build", status=sys.stdout, warningiserror=strict, keep_going=strict, freshenv=strict) as app:
        app.build()
        return app.statuscode


@contextmanager
def opened_dry(root: Path, *, needs_pages: bool = True) -> Iterator[Sphinx]:
    """Open the book without executing anything or touching its site."""
    quiet: dict[str, Any] = {"status": None, "warning": io.StringIO(), "tags": [DRY]}
    with tempfile.TemporaryDirectory() as folder, opened(root, Path(folder), needs_pages=needs_pages, **quiet) as app:
        yield app


@contextmanager
def opened(root: Path, output: Path, *, needs_pages: bool = True, **options: Any) -> Iterator[Sphinx]:
    """Yield a Sphinx that writes to `html` in ``output``; ``options`` go to it. Every fault comes out as `BookError`."""
    plain = configuration_file(root) == "conf.py"
    confdir, overrides = (str(root), {}) if plain else (None, jupyter_book_options(root, needs_pages))
    options.setdefault("warning", sys.stderr)
    try:
        with patch_docutils(confdir), docutils_namespace():
            app = Sphinx(root, confdir, output / "html", output / ".doctrees", "html", overrides, **options)
            if "bookstitch" not in app.extensions:
                where = "conf.py: add it to `extensions`" if plain else "_config.yml: add it to `sphinx.extra_extensions`"
                raise BookError([f"the book does not load bookstitch; in {where}"])
            yield app
    except BuildStopped as stopped:
        raise stopped.error from None
    except SphinxError as error:
        raise BookError([str(error).strip()]) from error


def configuration_file(root: Path) -> str:
    """Return the name of the file that configures the book. Raises `BookError` if there is none that can be used."""
    if (root / "_config.yml").exists() and find_spec("jupyter_book") and find_spec("jupyter_book.config"):
        return "_config.yml"
    if (root / "conf.py").exists():
        return "conf.py"
    if (root / "_config.yml").exists():
        raise BookError(["_config.yml: this book needs Jupyter Book 1: pip install 'jupyter-book<2'"])
    raise BookError([f"{root}: has neither _config.yml nor conf.py; run this in the book's folder, or pass --root"])


def jupyter_book_options(root: Path, needs_pages: bool) -> dict[str, Any]:
    """Return the options that Jupyter Book would give to Sphinx."""
    from jupyter_book.config import get_final_config
    from sphinx_external_toc.parsing import MalformedError, parse_toc_data

    section = read_yaml(root / "_config.yml")
    for key in ("sphinx", "config"):
        section = section.get(key) or {}
        if not isinstance(section, dict):
            raise BookError([f"_config.yml: {key}: is not a mapping"])
    toc = root / "_toc.yml"
    if has_toc := needs_pages or toc.exists():
        try:
            parse_toc_data(read_yaml(toc))
        except MalformedError as error:
            raise BookError([f"_toc.yml: {error}"]) from error
    given = {"external_toc_path": toc.as_posix(), "latex_individualpages": False}
    try:
        options, _ = get_final_config(user_yaml=root / "_config.yml", cli_config=given, sourcedir=root, use_external_toc=has_toc)
    except (AttributeError, TypeError, ValueError) as error:  # a section is empty, or has the wrong type
        raise BookError([f"_config.yml: Jupyter Book cannot use it: {error}"]) from error
    if not needs_pages:  # notebooks can be executed before there is a book around them
        options["extensions"].append("bookstitch")
    return dict(options)


def read_yaml(path: Path) -> dict[str, Any]:
    """Read a mapping from a file; an empty file gives an empty mapping. Raises `BookError` with the file's name."""
    try:
        content = yaml.safe_load(path.read_text("utf8"))
    except (OSError, UnicodeDecodeError, yaml.YAMLError) as error:
        raise BookError([f"{path.name}: cannot be read: {' '.join(str(error).split())}"]) from error
    if not isinstance(content or {}, dict):
        raise BookError([f"{path.name}: is not a mapping"])
    return content or {}
