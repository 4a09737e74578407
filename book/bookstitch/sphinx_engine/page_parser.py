"""Reads the pages of a book that has `bookstitch_chapters`: notebooks with the outputs of their results, and Markdown files.

It takes the place of MyST-NB's parser, which would run a notebook itself and cannot be given another renderer. Labels, citations
and glue remain MyST-NB's business.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from docutils import nodes
from myst_nb.core.execute.base import NotebookClientBase
from myst_nb.core.nb_to_tokens import nb_node_to_dict, notebook_to_tokens
from myst_nb.core.read import create_nb_reader
from myst_nb.sphinx_ import NbMetadataCollector, Parser
from myst_parser.config.main import TopmatterReadError, merge_file_level, read_topmatter
from myst_parser.parsers.mdit import create_md_parser
from myst_parser.warnings_ import create_warning

from bookstitch.messages import translate
from bookstitch.notebooks.discovery import Demo, empty_notebook
from bookstitch.notebooks.public import public_notebook
from bookstitch.notebooks.runner import Result
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import editable_cells, mime_types
from bookstitch.sphinx_engine.links import Links
from bookstitch.sphinx_engine.page_renderer import PageRenderer
from bookstitch.sphinx_engine.public_copies import notebook_downloads
from bookstitch.sphinx_engine.render import Logger, configurations, download_and_launch_links, prepare_cells, saved_note
from bookstitch.stitching import jupyter_markdown, nbsphinx_cells
from bookstitch.stitching.build_state import build_of, page_of
from bookstitch.stitching.cell_selection import BadRequest


class PageParser(Parser):  # type: ignore[misc]
    """Parses chapters and Markdown pages, and leaves any other notebook to MyST-NB."""

    def parse(self, inputstring: str, document: nodes.document) -> None:
        env = document.settings.env
        build = build_of(env)
        path = Path(env.doc2path(env.docname))
        page_name = build.settings.name(path)
        is_whole_page = Path(document["source"]) == path  # and not a translated sentence, or an included file
        try:
            if is_whole_page and page_name in build.results:
                parse_chapter(document, build.results[page_name])
            elif is_whole_page and not create_nb_reader(str(path), env.myst_config, env.mystnb_config, inputstring):
                parse_markdown(document, Demo(page_name, path, empty_notebook()), inputstring)
            else:
                super().parse(inputstring, document)
        except BookError as error:
            page_of(env).problems += error.problems
        except BadRequest as error:
            page_of(env).problems.append(f"{page_name}: {str(error).removeprefix(f'{page_name}: ')}")
        finally:
            if is_whole_page:
                document.attributes.pop("nb_renderer", None)  # it cannot be saved with the page


def parse_markdown(document: nodes.document, page: Demo, text: str) -> None:
    metadata: dict[str, Any] = {}
    with suppress(TopmatterReadError):  # the renderer reports it
        metadata = read_topmatter(text) or {}
    parser = markdown_parser(document, document.settings.env.myst_config, metadata)
    definitions: dict[str, Any] = {}
    parser.renderer.render_page(Links(document, page), parser.parse(text, definitions), definitions, metadata)


def parse_chapter(document: nodes.document, result: Result) -> None:
    env = document.settings.env
    build = build_of(env)
    demo = result.demo
    page_of(env).stamps[demo.key] = result.stamp
    notebook = public_notebook(build.settings, result, dry=build.dry)
    myst_config, nb_config = configurations(env, notebook)
    parser = markdown_parser(document, myst_config, nb_node_to_dict(notebook.metadata))
    parser.use(jupyter_markdown.environments_plugin)
    parser.options["nb_config"] = nb_config
    definitions: dict[str, Any] = {}
    parser.renderer.setup_render(parser.options, definitions)
    links = Links(document, demo)
    logger = Logger(document, demo.path)
    document["nb_renderer"] = mime_types.renderer_class(nb_config.render_plugin)(parser.renderer, logger)
    if not build.dry:  # the book theme offers this copy for download
        write_for_page(document, ".ipynb", notebook_downloads(env, demo.key)[-1].read_text("utf8"))
    with NotebookClientBase(notebook, demo.path, nb_config, logger) as client:  # takes the glue, before hidden outputs are dropped
        parser.options["nb_client"] = client
        if not hasattr(env.config, "external_site_map"):  # nbsphinx knows no `_toc.yml`
            for cell in notebook.cells:
                nbsphinx_cells.convert_cell(cell)
        prepare_cells(links, notebook, nb_config)
        adapt_jupyter_habits(demo, notebook)
        tokens = notebook_to_tokens(notebook, parser, definitions, logger)
        parser.renderer.render_page(links, tokens, definitions, notebook.metadata)
    if client.glue_data:
        write_for_page(document, ".glue.json", json.dumps(client.glue_data))
        NbMetadataCollector.set_doc_data(env, env.docname, "glue", list(client.glue_data))
    for key, (uri, options) in document.attributes.pop("nb_js_files", {}).items():
        NbMetadataCollector.add_js_file(env, env.docname, key, uri, options)
    first_section = document.next_node(nodes.section) or document
    first_section[1:1] = header(env, result, notebook)
    editable_cells.mark(env, document, result, notebook, notebook.cells)


def markdown_parser(document: nodes.document, config: Any, metadata: dict[str, Any]) -> Any:
    """Return a parser with the book's options, and those in a page's own metadata."""

    def warn(warning_type: Any, message: str) -> None:
        create_warning(document, message, warning_type, line=1)

    config = merge_file_level(config, metadata, warn)
    parser = create_md_parser(config, PageRenderer)
    parser.options["document"] = document
    return parser


def write_for_page(document: nodes.document, suffix: str, text: str) -> None:
    """Write a file where MyST-NB and the themes look for it."""
    file_name = document.settings.env.docname + suffix
    document["nb_renderer"].write_file(file_name.split("/"), text.encode(), overwrite=True)


def adapt_jupyter_habits(demo: Demo, notebook: Any) -> None:
    for cell in notebook.cells:
        if cell.cell_type == "markdown":
            cell.source = jupyter_markdown.separate_pictures(cell.source)
            cell.source = jupyter_markdown.escape_bars(cell.source)
            if demo.content.get("nbformat_minor") == 0:
                cell.source = jupyter_markdown.space_headings(cell.source)
        for output in cell.get("outputs", ()):
            if mime_types.HTML in output.get("data", ()):
                output.data[mime_types.HTML] = jupyter_markdown.confine_theme(output.data[mime_types.HTML])


def header(env: Any, result: Result, notebook: Any) -> list[nodes.Element]:
    """Return what follows a chapter's title: its links, and a label if its outputs are saved ones."""
    if result.demo.read_error:
        return [failure_note(translate("This notebook could not be read when the book was built."))]
    if not result.demo.code_cells:
        return []
    links_line = nodes.paragraph("", "", *download_and_launch_links(env, result.demo), classes=["bookstitch-links"])
    has_outputs = any(cell.get("outputs") for cell in notebook.cells)
    if result.demo.saved and has_outputs:
        links_line += [nodes.Text(" "), saved_note()]
    return [links_line]


def failure_note(text: str) -> nodes.Element:
    return nodes.note("", nodes.paragraph("", text), classes=["bookstitch-not-run"])
