"""Figures and tables that come from the code itself, put into a page while the book is built.

    ```{drawn} shop.figures.transitions
    The statuses of an order, from the table that decides.
    ```

imports the module, calls the function without arguments and shows what a cell would show: HTML, a plot, a formula, text. Each
builder takes the best form that it can use. The content is the caption. A figure that is drawn from a table therefore cannot
disagree with it. With `:folder: ../examples`, the module is a file in that folder, so the page can quote the code beside the
figure that it draws. Such a module may import its neighbours. `:alt:` describes a plot to those who cannot see it.

    ```{doctable} shop.orders
    ```

shows the first table in that module's docstring (reStructuredText) as a table on the page.

An import or a function that fails, or a docstring without a table, stops the build. Each function runs in a process of its
own, and its result is kept until the library, the folder or another file that it used has changed.
"""

from __future__ import annotations

import inspect
from pathlib import Path
from typing import Any, ClassVar

import nbformat
from docutils import nodes
from docutils.core import publish_doctree
from docutils.parsers.rst import directives
from sphinx.util.docutils import SphinxDirective

from bookstitch.directives import programs
from bookstitch.display import Output
from bookstitch.messages import translate
from bookstitch.privacy.leaks import notebook_leaks
from bookstitch.rendering.boxes import render_outputs
from bookstitch.rendering.directive_cache import Failed, cached_call, depend_on
from bookstitch.stitching.build_state import Watched, build_of, page_of, source_location


class FromCode(SphinxDirective):
    """The base of both directives: notes the source, and reports failures by file and line."""

    required_arguments = 1
    option_spec: ClassVar[dict[str, Any] | None] = {"class": directives.class_option}

    def run(self) -> list[nodes.Node]:
        for source in build_of(self.env).settings.sources:
            depend_on(self.env, Watched(source))
        try:
            return self.dry_run_nodes() if build_of(self.env).dry else self.make_nodes()
        except Exception as error:
            cause = str(error) if isinstance(error, Failed) else f"{type(error).__name__}: {error}"
            page_file, _ = self.get_source_info()
            location = source_location(build_of(self.env).settings, page_file, self.lineno)
            page_of(self.env).problems.append(f"{location}: {self.arguments[0]}: {cause}")
            return []

    def make_nodes(self) -> list[nodes.Node]:
        raise NotImplementedError

    def dry_run_nodes(self) -> list[nodes.Node]:
        """Stand in for `make_nodes` when nothing may be executed: only the content is read."""
        content = nodes.container()
        self.state.nested_parse(self.content, self.content_offset, content)
        return [content]


class Drawn(FromCode):
    """The `drawn` directive."""

    has_content = True
    option_spec: ClassVar[dict[str, Any] | None] = {
        "class": directives.class_option,
        "folder": directives.unchanged_required,
        "alt": directives.unchanged,
    }

    def make_nodes(self) -> list[nodes.Node]:
        page_file, _ = self.get_source_info()
        folder = (Path(page_file).parent / self.options["folder"]).resolve() if "folder" in self.options else None
        stored_outputs = cached_call(self, "drawing", f"{programs.__name__}.drawn", self.arguments[0], folder=folder)
        outputs = [Output(*fields) for fields in stored_outputs]
        settings = build_of(self.env).settings
        notebook = notebook_of(outputs)
        for _, leak in notebook_leaks(notebook, settings.root, settings.leaks):
            raise ValueError(f"it shows {leak}")
        figure = nodes.container(classes=["book-figure", "drawn", *self.options.get("class", [])])
        figure += render_outputs(self.state.document, figure, Path(page_file), notebook)
        for image in figure.findall(nodes.image):
            image["alt"] = self.options.get("alt", translate("A figure"))
        if self.content:
            caption = nodes.container(classes=["book-caption"])
            self.state.nested_parse(self.content, self.content_offset, caption)
            figure += caption
        return [figure]


def notebook_of(outputs: list[Output]) -> Any:
    """Return a notebook whose only cell has these outputs."""
    cell_outputs = [{"output_type": "display_data", **output._asdict()} for output in outputs]
    hidden_input = {"source": "...", "metadata": {"tags": ["remove-input"]}}  # MyST-NB would skip a cell without a source
    cell = {"cell_type": "code", "outputs": cell_outputs, "execution_count": None, **hidden_input}
    return nbformat.from_dict({"cells": [cell], "metadata": {"language_info": {"name": "python"}}})


class DocTable(FromCode):
    """The `doctable` directive."""

    def make_nodes(self) -> list[nodes.Node]:
        docstring = cached_call(self, "table", f"{programs.__name__}.docstring", self.arguments[0])
        doctree = publish_doctree(inspect.cleandoc(docstring), settings_overrides={"report_level": 5})  # 5 reports nothing
        table = next(iter(doctree.findall(nodes.table)), None)
        if table is None:
            raise ValueError("its docstring has no table")
        for reference in list(table.findall(nodes.title_reference)):  # `name`, which in this library's docstrings is code
            reference.replace_self(nodes.literal("", reference.astext()))
        table["classes"] += ["colwidths-auto", *self.options.get("class", [])]
        return [table]
