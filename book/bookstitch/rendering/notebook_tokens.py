"""Reads a notebook as Jupyter does, wherever the book shows it: as a chapter, as a demo, or as one cell."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from docutils import nodes
from markdown_it.token import Token
from myst_nb.core.execute.base import NotebookClientBase
from myst_nb.core.loggers import SphinxDocLogger
from myst_nb.core.nb_to_tokens import nb_node_to_dict, notebook_to_tokens
from myst_parser.config.main import merge_file_level
from myst_parser.warnings_ import create_warning
from nbformat import NotebookNode
from sphinx.util.logging import getLogger

from bookstitch.assignments.public_version import WITHHELD
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.values import places_in
from bookstitch.problems import BookError
from bookstitch.prose import jupyter_markdown
from bookstitch.prose.expressions import VALUES
from bookstitch.prose.jupyter_cells import convert_cells
from bookstitch.rendering import anchors, mime_types
from bookstitch.rendering.links import Links
from bookstitch.rendering.renderer import Renderer, can_highlight, markdown_parser
from bookstitch.stitching import outputs
from bookstitch.stitching.build_state import LINES_PER_CELL, build_of, page_of, source_location
from bookstitch.stitching.cell_selection import FOLLOWS_SOLUTION, BadRequest, could_not_run
from bookstitch.stitching.outputs import TEXT
from bookstitch.widgets.trees import widget_models

JUPYTER_EXTENSIONS = {"amsmath", "dollarmath", "linkify", "strikethrough", "tasklist"}


@contextmanager
def notebook_tokens(links: Links, notebook: Any, page_node: nodes.Element | None = None) -> Iterator[tuple[Renderer, list[Token]]]:
    """Yield a renderer and a notebook's tokens, to be rendered within the block. Without ``page_node``, they make a whole page."""
    document = links.document
    myst_config, nb_config = configurations(links.env, notebook)
    parser = markdown_parser(with_own_options(document, myst_config, nb_node_to_dict(notebook.metadata)), as_in_jupyter=True)
    renderer = parser.renderer
    renderer.begin(links, page_node)
    logger = Logger(document, links.demo.path)
    with StoredValues(notebook, links.demo.path, nb_config, logger) as client:
        client.links = links
        parser.options.update({"nb_config": nb_config, "nb_client": client})
        document["nb_renderer"] = mime_types.renderer_class(nb_config.render_plugin)(renderer, logger)
        prepare_cells(links, notebook, nb_config)  # the client has taken the glue, even from outputs that are dropped here
        shown_notebook = NotebookNode(notebook, cells=list(map(with_source, notebook.cells)))
        yield renderer, jupyter_markdown.contain_html(notebook_to_tokens(shown_notebook, parser, renderer.md_env, logger))


def with_source(cell: Any) -> Any:
    """Return a stand-in for a cell that has outputs and no code, which MyST-NB would skip."""
    if cell.source.strip() or not cell.get("outputs"):
        return cell
    metadata = NotebookNode(cell.metadata, tags=[*cell.metadata.tags, "remove-input"])
    return NotebookNode(cell, source="#", metadata=metadata)


def prepare_cells(links: Links, notebook: Any, nb_config: Any) -> None:
    """Rewrite the cells and their outputs, so that MyST-NB shows them as Jupyter does. Raises `BookError`."""
    convert_cells(notebook.cells, links.demo.content.get("nbformat_minor"))
    try:
        outputs.prepare(links.build.settings, links.demo, notebook, mime_types.showable_types(links.env))
    except BookError as error:
        if not links.build.settings.falls_back:
            raise
        for problem in error.problems:
            getLogger(__name__).warning("%s", problem, type="bookstitch", subtype="output")
    anchors.name_cells(notebook.cells)
    choose_lexer(notebook.metadata.get("language_info", {}))
    for cell in notebook.cells:
        cell.metadata.get("mystnb", {}).pop("merge_streams", None)
        links.unpack_attachments(cell, Path(nb_config.output_folder))
        for output in cell.get("outputs", []):
            if "data" in output:
                output.data = mime_types.adapt(links.env, output.data)
                if mime_types.HTML in output.data and NUMBER in cell.metadata:  # the output of a `drawn` is in no cell
                    output.data[mime_types.HTML] = jupyter_markdown.confine_theme(output.data[mime_types.HTML])
    notebook.metadata.source_map = [cell.metadata.get(NUMBER, 0) * LINES_PER_CELL - 1 for cell in notebook.cells]


def choose_lexer(language_info: Any) -> None:
    """Replace a lexer that no longer exists, such as `ipython2`, by that of the language."""
    if not can_highlight(str(language_info.get("pygments_lexer", "default"))):
        language = language_info["name"]
        language_info["pygments_lexer"] = "ipython3" if language == "python" else language


def configurations(env: Any, notebook: Any) -> tuple[Any, Any]:
    """Return the options of MyST and MyST-NB that make a notebook look as it does in Jupyter."""
    myst_config = env.myst_config
    authors_options = build_of(env).authors_options
    double_inline = myst_config.dmath_double_inline or "myst_dmath_double_inline" not in authors_options
    fuzzy_links = myst_config.linkify_fuzzy_links and "linkify" in myst_config.enable_extensions  # `setup.py` is a file, not a site
    extensions = {*myst_config.enable_extensions, *JUPYTER_EXTENSIONS}
    myst_config = myst_config.copy(enable_extensions=extensions, dmath_double_inline=double_inline, linkify_fuzzy_links=fuzzy_links)
    # `outputs` joins the streams. MyST-NB would move their pieces past other outputs, and change their white space.
    fixed_options = {"execution_mode": "off", "output_folder": env.mystnb_config.output_folder, "merge_streams": False}
    try:
        notebook_options = nb_node_to_dict(notebook.metadata.get("mystnb", {}))
        return myst_config, env.mystnb_config.copy(**(notebook_options | fixed_options))
    except (TypeError, ValueError) as error:
        raise BadRequest(f"the notebook's `mystnb` metadata cannot be used: {error.args[0]}") from error


def with_own_options(document: nodes.document, config: Any, metadata: dict[str, Any]) -> Any:
    """Return MyST's options with those in the metadata of a notebook or a page."""

    def warn(warning_type: Any, message: str) -> None:
        create_warning(document, message, warning_type, line=1)

    return merge_file_level(config, metadata, warn)


class StoredValues(NotebookClientBase):  # type: ignore[misc]
    """Answers MyST-NB's `eval` with the values of the cell that is being rendered. A value that is missing stops the build.

    A draft shows the expression instead. So does a course that shows saved outputs, with a warning.
    """

    links: Links
    line = 0  # of the role or the directive that is being rendered

    def eval_variable(self, name: str) -> list[Any]:
        result = self.result_of(name) or {"data": {TEXT: name}}
        try:
            data = outputs.rank_by_mime_type(
                result["data"], mime_types.showable_types(self.links.env), widget_models(self.notebook)
            )
        except LookupError as error:
            page_of(self.links.env).problems.append(f"{self.subject(name)}: {error}")
            data = {TEXT: name}
        return [{"data": mime_types.adapt(self.links.env, data), "metadata": dict(result.get("metadata", {}))}]

    def subject(self, expression: str) -> str:
        return f"{source_location(self.links.build.settings, self.links.document['source'], self.line)}: {{eval}}`{expression}`"

    def result_of(self, expression: str) -> dict[str, Any] | None:
        cell = next((cell for cell in self.notebook.cells if cell.metadata.get(NUMBER) == self.line // LINES_PER_CELL), None)
        values = cell.metadata.get(VALUES, ()) if cell else ()
        result = next((value["result"] for value in values if value["expression"] == expression), None)
        if result is not None and "data" in result:
            return dict(result)
        build = self.links.build
        notebook_result = build.results.get(self.links.demo.key)
        if notebook_result is not None and build.is_still_to_run(notebook_result):
            return None
        subject = self.subject(expression)
        if result is not None:
            problem = f"{subject} failed: {result.get('ename')}: {result.get('evalue')}"
        elif cell is None or expression not in [place.expression for place in places_in([cell])]:
            problem = f"{subject} has no value in an include, a substitution, an output or a % line; write it in a Markdown cell"
        elif notebook_result is not None and notebook_result.fallback_cause:
            problem = f"{subject} {could_not_run(build.settings, notebook_result)}"
        elif cell.metadata.get(WITHHELD):
            problem = f"{subject} {FOLLOWS_SOLUTION}"
        else:
            problem = f"{subject} has no value, because the build does not run this notebook; let it run, or type the value"
            if build.settings.falls_back:  # such a book shows what it can of other people's notebooks
                getLogger(__name__).warning("%s", problem, type="bookstitch", subtype="output")
                return None
        page_of(self.links.env).problems.append(problem)
        return None


class Logger(SphinxDocLogger):  # type: ignore[misc]
    """MyST-NB's logger, which names the notebook instead of the page."""

    def __init__(self, document: nodes.document, notebook_path: Path) -> None:
        super().__init__(document)
        self.notebook_path = notebook_path

    def process(self, msg: str, kwargs: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        line = kwargs.pop("line", None)
        msg, kwargs = super().process(msg, kwargs)
        return msg, {**kwargs, "location": f"{self.notebook_path}:{line or ''}"}
