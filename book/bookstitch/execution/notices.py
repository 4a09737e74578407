"""Mentions the faults of notebooks that do not stop a build, even with `-W`, because the author may intend them."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path

from bookstitch import advice
from bookstitch.config.settings import Settings
from bookstitch.execution.failures import CAUSE_CHARS_MAX
from bookstitch.kernels import environment, kernel
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Notebook, join_lines, load, name_and_language, nonblank_lines
from bookstitch.notebooks.results import IF_INTENDED, SAVED_ERROR, UNSEEN_TAGS, Result, cell_name
from bookstitch.privacy.public import public_notebook


def mention_missing_python(settings: Settings) -> None:
    if settings.python and not environment.configured_python(settings):
        say(f"bookstitch_python: there is no Python at {settings.python}, so notebooks run on the Python that builds the book")


def mention_missing_kernel(settings: Settings, result: Result) -> None:
    kernel_name, _ = name_and_language(result.demo)
    if not (result.kernel_spec or result.why_cannot_run) and kernel_name not in kernel.ORDINARY_NAMES:
        python = environment.configured_python(settings) or "the Python that builds the book"
        say(f"{settings.name(result.demo.path)}: the kernel {kernel_name!r} is not installed, so it runs on {python}")


def mention_oversights(settings: Settings, results: Iterable[Result]) -> None:
    """Name the tracebacks that chapters show without a tag, and the pairs whose halves differ. In a demo, both are errors."""
    has_config = cache(has_jupytext_config)
    for result in results:
        demo = result.demo
        if demo.intended_errors():
            mention_tracebacks(settings, result)
        is_readable_chapter = demo.is_chapter and not demo.read_error
        if is_readable_chapter and (own_formats(demo) or any(map(has_config, demo.path.parents))):
            mention_differing_pair(settings, demo)


def mention_tracebacks(settings: Settings, result: Result) -> None:
    demo = result.demo
    if result.why_cannot_run or not result.path.exists():
        result = Result(replace(demo, saved=True), demo.path)
    for cell in public_notebook(settings, result).cells:
        error = next((output for output in cell.get("outputs", ()) if output["output_type"] == "error"), None)
        if error and SAVED_ERROR in cell.metadata and UNSEEN_TAGS.isdisjoint(cell.metadata.tags):
            message = textwrap.shorten(f"{error.get('ename')}: {join_lines(error.get('evalue', ''))}", CAUSE_CHARS_MAX)
            say(f"{settings.name(demo.path)}: {cell_name(cell)}: the page shows {message.removesuffix(':')}; {IF_INTENDED}")


def mention_differing_pair(settings: Settings, demo: Notebook) -> None:
    for path in paired_files(demo):
        with suppress(OSError, ValueError):  # a clone often has only one half
            if nonblank_lines(load(path)) != nonblank_lines(demo.content):
                command = advice.shell_line("jupytext", "--sync", settings.name(path))
                say(f"{settings.name(path)}: differs from its pair {demo.key}, which the page shows; run `{command}`")


def own_formats(demo: Notebook) -> object:
    return demo.content["metadata"].get("jupytext", {}).get("formats")


def has_jupytext_config(folder: Path) -> bool:
    """Whether Jupytext, which is slow to import, may find its options in a folder."""
    names = [f"{stem}{suffix}" for stem in ("jupytext", ".jupytext") for suffix in ("", ".toml", ".yml", ".yaml", ".json")]
    try:
        return any((folder / name).is_file() for name in names) or b"tool.jupytext" in (folder / "pyproject.toml").read_bytes()
    except OSError:
        return False


def paired_files(demo: Notebook) -> list[Path]:
    from jupytext.config import find_jupytext_configuration_file, load_jupytext_configuration_file
    from jupytext.formats import long_form_multiple_formats
    from jupytext.paired_paths import find_base_path_and_format, paired_paths

    try:
        formats = own_formats(demo)
        if not formats:
            config_file = find_jupytext_configuration_file(str(demo.path.parent))
            if config_file.endswith(".py"):  # Jupytext would run it
                return []
            formats = load_jupytext_configuration_file(config_file).default_formats(str(demo.path))
        formats = long_form_multiple_formats(formats, demo.content["metadata"])
        _, own_format = find_base_path_and_format(str(demo.path), formats)
        paths = [Path(name) for name, _ in paired_paths(str(demo.path), own_format, formats)]
    except Exception:  # Jupytext has many errors for options that do not fit a file, which then has no pair
        return []
    return [path for path in paths if path != demo.path]
