"""Reads the pages of a book that has `bookstitch_chapters`: notebooks with the outputs of their results, and Markdown files.

It takes the place of MyST-NB's parser, which would run a notebook itself and cannot be given another renderer. Labels, citations
and glue remain MyST-NB's business.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from docutils import nodes
from markdown_it.token import Token
from myst_nb.core.read import create_nb_reader
from myst_nb.sphinx_ import NbMetadataCollector, Parser
from myst_parser.config.main import TopmatterReadError, read_topmatter

from bookstitch.assignments.public_version import is_assignment
from bookstitch.messages import translate
from bookstitch.names import title_from_name
from bookstitch.notebooks import qmd
from bookstitch.notebooks.discovery import Notebook, empty_notebook, is_notebook, parse_notebook
from bookstitch.notebooks.quarto_project import is_for_quarto
from bookstitch.notebooks.results import Result
from bookstitch.privacy.public import SIGNS_OF_MARKS, public_notebook
from bookstitch.problems import BookError
from bookstitch.prose import jupyter_markdown, nbsphinx_cells, outline
from bookstitch.rendering import copy_links, editable_cells, slides
from bookstitch.rendering.boxes import saved_note
from bookstitch.rendering.downloads import download_and_launch_links, notebook_downloads
from bookstitch.rendering.links import Links
from bookstitch.rendering.notebook_tokens import notebook_tokens, with_own_options
from bookstitch.rendering.renderer import Renderer, markdown_parser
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
                parse_chapter(document, build.results[page_name], inputstring)
            elif is_whole_page and not create_nb_reader(str(path), env.myst_config, env.mystnb_config, inputstring):
                parse_markdown(document, Notebook(page_name, path, empty_notebook()), inputstring)
            else:
                if is_whole_page and not is_notebook(path) and SIGNS_OF_MARKS.search(inputstring.encode()):
                    page_of(env).assignments[page_name] = "only MyST-NB reads this format, so the solutions are published"
                super().parse(inputstring, document)
        except BookError as error:
            give_up(document, path, error.problems)
        except BadRequest as error:
            give_up(document, path, [f"{page_name}: {str(error).removeprefix(f'{page_name}: ')}"])
        finally:
            if is_whole_page:
                document.attributes.pop("nb_renderer", None)  # it cannot be saved with the page


def give_up(document: nodes.document, path: Path, problems: Iterable[str]) -> None:
    """Record why a page cannot be parsed. MyST's transforms still run, and fail unless its parser has reached the end of a text."""
    env = document.settings.env
    page_of(env).problems += problems
    parse_markdown(document, Notebook(build_of(env).settings.name(path), path, empty_notebook()), "")


def parse_markdown(document: nodes.document, page: Notebook, text: str) -> None:
    metadata: dict[str, Any] = {}
    with suppress(TopmatterReadError):  # the renderer reports it
        metadata = read_topmatter(text) or {}
    env = document.settings.env
    is_quarto = is_for_quarto(page.path)
    if is_quarto:
        if "{{<" in text:  # it quotes other files
            env.note_reread()
        try:
            text = qmd.filled_in(text, page.path, metadata)
        except ValueError as error:
            raise BookError([f"{page.key}: {error}"]) from error
    parser = markdown_parser(with_own_options(document, env.myst_config, metadata), as_in_jupyter=is_quarto)
    parser.renderer.begin(Links(document, page))
    tokens = jupyter_markdown.contain_html(parser.parse(text, parser.renderer.md_env))
    render_page(parser.renderer, tokens, metadata)


def parse_chapter(document: nodes.document, result: Result, text: str) -> None:
    env = document.settings.env
    build = build_of(env)
    demo = result.demo
    page_of(env).stamps[demo.key] = result.stamp
    notebook = public_notebook(build.settings, replace(result, demo=with_prose_of(text, demo)), dry=build.dry)
    if not hasattr(env.config, "external_site_map"):  # nbsphinx knows no `_toc.yml`
        for cell in notebook.cells:
            nbsphinx_cells.convert_cell(cell)
    with notebook_tokens(Links(document, demo), notebook) as (renderer, tokens):
        if not build.dry:  # the book theme offers this copy for download
            download_paths = notebook_downloads(env, demo.key)
            write_for_page(document, ".ipynb", download_paths[-1].read_text("utf8") if download_paths else "{}")
        if slides.has_slides(notebook.cells):
            page_of(env).has_slides = True
            slides.mark_cells(notebook.cells, tokens, demo.path.stem)
        render_page(renderer, tokens, notebook.metadata)
    if glue_data := renderer.nb_client.glue_data:
        write_for_page(document, ".glue.json", json.dumps(glue_data))
        NbMetadataCollector.set_doc_data(env, env.docname, "glue", list(glue_data))
    for key, (uri, options) in document.attributes.pop("nb_js_files", {}).items():
        NbMetadataCollector.add_js_file(env, env.docname, key, uri, options)
    first_section = document.next_node(nodes.section) or document
    first_section[1:1] = header(env, result, notebook)
    editable_cells.mark(env, document, result, notebook, notebook.cells)


def with_prose_of(text: str, chapter: Notebook) -> Notebook:
    """Return a chapter with the prose of ``text``, which extensions may have edited at `source-read`. Its code has run already."""
    if text == chapter.path.read_text("utf-8-sig", "replace"):
        return chapter
    if is_assignment(chapter.content):  # an edit could erase the marks around a solution
        return chapter
    content = copy.deepcopy(chapter.content)
    try:
        for cell, edited_cell in zip(content["cells"], parse_notebook(text, chapter.path, upgrade=True)["cells"], strict=True):
            if cell["cell_type"] == edited_cell["cell_type"] == "markdown":
                cell["source"] = edited_cell["source"]
    except ValueError:  # the edit was meant for Markdown pages, or it has added or removed cells
        return chapter
    return replace(chapter, content=content)


def render_page(renderer: Renderer, tokens: list[Token], metadata: dict[str, Any]) -> None:
    links = renderer.links
    has_title_in_metadata = "title" in metadata and renderer.md_config.title_to_header
    if not has_title_in_metadata and not may_include_title(tokens):
        outline.arrange(tokens, links.demo.path.stem, str(metadata.get("title") or default_title(links)))
    copy_links.lead_to_pages(links, tokens)
    renderer.render(tokens, renderer.md.options, renderer.md_env)
    for transition in list(links.document.findall(nodes.transition)):
        previous_node = transition.parent[transition.parent.index(transition) - 1]
        if isinstance(previous_node, nodes.title):  # MyST 3 puts the footnotes' rule there, and docutils refuses it
            transition.replace_self(nodes.raw("", '<hr class="footnotes docutils">', format="html"))
    page_of(links.env).anchors = renderer.finish(links.document)


def default_title(links: Links) -> str:
    config = links.env.config
    return str(config.project) if links.env.docname == config.root_doc else title_from_name(links.demo.path)


def may_include_title(tokens: list[Token]) -> bool:
    """Whether a directive before the first heading may bring headings of its own."""
    for token in tokens:
        if token.type == "heading_open":
            return False
        if token.info.startswith(("{include}", "{eval-rst}")):
            return True
    return False


def write_for_page(document: nodes.document, suffix: str, text: str) -> None:
    """Write a file where MyST-NB and the themes look for it."""
    file_name = document.settings.env.docname + suffix
    document["nb_renderer"].write_file(file_name.split("/"), text.encode(), overwrite=True)


def header(env: Any, result: Result, notebook: Any) -> list[nodes.Element]:
    """Return what follows a chapter's title: its links, and a label if its outputs are saved ones."""
    if result.demo.read_error:
        return [failure_note(translate("This notebook could not be read when the book was built."))]
    has_slides = page_of(env).has_slides
    if not (result.demo.code_cells or has_slides):
        return []
    links_line = nodes.paragraph("", "", *download_and_launch_links(env, result.demo), classes=["bookstitch-links"])
    if has_slides:
        links_line += [nodes.Text(" "), slides.link()]
    has_outputs = any(cell.get("outputs") for cell in notebook.cells)
    if result.demo.saved and has_outputs:
        links_line += [nodes.Text(" "), saved_note()]
    return [links_line]


def failure_note(text: str) -> nodes.Element:
    return nodes.note("", nodes.paragraph("", text), classes=["bookstitch-not-run"])
