"""Figures and tables that come from the code itself, put into a page while the book is built.

    ```{drawn} shop.figures.transitions
    The statuses of an order, from the table that decides.
    ```

imports the module, calls the function without arguments and shows what it returns as a notebook would show it:
`_repr_html_`, or plain text in other builders. The content is the caption. A figure that is drawn from a table therefore
cannot disagree with it. With `:folder: ../examples`, the module is a file in that folder, so the page can quote the code
beside the figure that it draws. Such a module may import its neighbours.

    ```{doctable} shop.orders
    ```

shows the first table in that module's docstring (reStructuredText) as a table on the page.

An import or a function that fails, or a docstring without a table, stops the build. The page is read again when the library's
source has changed.
"""

from __future__ import annotations

import importlib
import importlib.util
import inspect
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any, ClassVar

from docutils import nodes
from docutils.core import publish_doctree
from docutils.parsers.rst import directives
from sphinx.util.docutils import SphinxDirective

from bookstitch.files import files
from bookstitch.notebooks.leaks import find_leak
from bookstitch.stitching.build_state import build_of, page_of


class FromCode(SphinxDirective):
    """The base of both directives: notes the source, and reports failures by file and line."""

    required_arguments = 1
    option_spec: ClassVar[dict[str, Any] | None] = {"class": directives.class_option}

    def run(self) -> list[nodes.Node]:
        for source in build_of(self.env).settings.sources:
            for path in files(source):
                self.env.note_dependency(str(path))
        try:
            return self.checked() if build_of(self.env).dry else self.made()
        except (Exception, SystemExit) as error:
            ended = isinstance(error, SystemExit)
            said = f"it ended with sys.exit({error})" if ended else f"{type(error).__name__}: {error}"
            page = page_of(self.env)
            where = Path(os.path.relpath(self.get_source_info()[0], self.env.srcdir)).as_posix()
            page.problems.append(f"{where}:{self.lineno}: {self.arguments[0]}: {said}")
            return []

    def made(self) -> list[nodes.Node]:
        raise NotImplementedError

    def checked(self) -> list[nodes.Node]:
        """Stand in for `made` when nothing may be executed: only the content is read."""
        content = nodes.container()
        self.state.nested_parse(self.content, self.content_offset, content)
        return [content]


class Drawn(FromCode):
    """The `drawn` directive."""

    has_content = True
    option_spec: ClassVar[dict[str, Any] | None] = {"class": directives.class_option, "folder": directives.unchanged_required}

    def made(self) -> list[nodes.Node]:
        folder = None
        if given := self.options.get("folder"):
            folder = Path(self.get_source_info()[0]).parent / given
            for path in files(folder):
                self.env.note_dependency(str(path))
        html, text = shown(self.arguments[0], folder)
        settings = build_of(self.env).settings
        if leak := find_leak(html, settings.root, settings.leaks):
            raise ValueError(f"it shows {leak}")
        figure = nodes.container(classes=["book-figure", "drawn", *self.options.get("class", [])])
        figure += nodes.raw("", html, format="html")
        figure += nodes.raw("", text, format="text")
        if self.content:
            caption = nodes.container(classes=["book-caption"])
            self.state.nested_parse(self.content, self.content_offset, caption)
            figure += caption
        return [figure]


def shown(dotted: str, folder: Path | None = None) -> tuple[str, str]:
    """Return the named function's result as HTML and as text. The function is in an installed module or a file in ``folder``."""
    module, _, name = dotted.rpartition(".")
    with installed(module) if folder is None else beside(module, folder.resolve()) as found:
        made = getattr(found, name)()
        return str(made._repr_html_()), str(made)


@contextmanager
def installed(name: str) -> Iterator[ModuleType]:
    """A module of the library, which stays imported."""
    yield importlib.import_module(name)


@contextmanager
def beside(name: str, folder: Path) -> Iterator[ModuleType]:
    """Import a file in the folder afresh. It may import its neighbours, and none of them stays imported."""
    path = folder / f"{name}.py"
    spec = importlib.util.spec_from_file_location(name, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"{path.name} cannot be imported")
    with importable(folder):
        made = sys.modules[name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(made)
        yield made


@contextmanager
def importable(folder: Path) -> Iterator[None]:
    """Allow the folder's modules to be imported afresh. None of them stays imported."""
    neighbours = {each.stem for each in folder.glob("*.py")} | {each.parent.name for each in folder.glob("*/__init__.py")}
    hidden = {key: sys.modules.pop(key) for key in list(sys.modules) if key.partition(".")[0] in neighbours}
    sys.path.insert(0, str(folder))
    importlib.invalidate_caches()
    try:
        yield
    finally:
        sys.path.remove(str(folder))
        for key in [key for key in sys.modules if key.partition(".")[0] in neighbours]:
            del sys.modules[key]
        sys.modules.update(hidden)


class DocTable(FromCode):
    """The `doctable` directive."""

    def made(self) -> list[nodes.Node]:
        text = inspect.getdoc(importlib.import_module(self.arguments[0])) or ""
        table = next(iter(publish_doctree(text, settings_overrides={"report_level": 5}).findall(nodes.table)), None)
        if table is None:
            raise ValueError("its docstring has no table")
        for name in list(table.findall(nodes.title_reference)):  # `name`, which in this library's docstrings is code
            name.replace_self(nodes.literal("", name.astext()))
        table["classes"] += ["colwidths-auto", *self.options.get("class", [])]
        return [table]
