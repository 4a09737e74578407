"""Turns an executed notebook into the nodes of a page.

A whole notebook becomes a box with a header: number, title, and a link to its source. MyST-NB renders the cells, so cell tags
and widgets behave as on a page of its own. The notebook's first heading becomes the title. Deeper headings become rubrics (see
`headings`).
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any

from docutils import nodes
from markdown_it.token import Token
from markdown_it.tree import SyntaxTreeNode
from mdit_py_plugins.footnote.index import footnote_ref
from myst_nb.core.execute.base import NotebookClientBase
from myst_nb.core.loggers import SphinxDocLogger
from myst_nb.core.nb_to_tokens import nb_node_to_dict, notebook_to_tokens
from myst_nb.core.render import create_figure_context
from myst_nb.sphinx_ import SphinxNbRenderer
from myst_parser.parsers.mdit import create_md_parser
from sphinx import addnodes
from sphinx.util.logging import getLogger

from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import OPTIONS
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.runner import NUMBER
from bookstitch.problems import BookError
from bookstitch.publishing import notebook_links
from bookstitch.sphinx_engine import mime_types
from bookstitch.sphinx_engine.headings import rank_below_enclosing_section
from bookstitch.sphinx_engine.links import MISSING_FILE, Links, ancestors
from bookstitch.sphinx_engine.public_copies import notebook_downloads
from bookstitch.stitching import outputs
from bookstitch.stitching.build_state import LINES_PER_CELL, build_of
from bookstitch.stitching.cell_selection import BadRequest, take_title

WHOLE_PAGE_TOKENS = ("nb_initialise", "nb_finalise")  # they set the metadata of a page that is a notebook itself
HIDING_RULES = ["front_matter", "myst_line_comment", "myst_block_break", "myst_target"]  # lines like `% of total` would vanish
RAW_CELLS = {
    "text/html": "{raw} html",
    "text/latex": "{raw} latex",
    "text/restructuredtext": "{eval-rst}",
    "text/x-rst": "{eval-rst}",
}
JUPYTER_EXTENSIONS = {"amsmath", "dollarmath", "linkify", "strikethrough", "tasklist"}
REWRITING_EXTENSIONS = {"replacements", "smartquotes", "substitution"}


def render_notebook(document: nodes.document, page_node: nodes.Element, demo: Demo, notebook: Any) -> nodes.Element:
    """Return the box that shows a whole notebook, and make it the target `demo-N`."""
    env = document.settings.env
    settings = build_of(env).settings
    target_name = f"demo-{demo.number}"
    label = f"{settings.label} {demo.number}".strip()
    anchor = f"{target_name}-notebook" if target_name in document.ids else target_name  # a heading "Demo 3" has the same id
    title = nodes.inline(classes=["bookstitch-title"])
    header_line = nodes.paragraph(
        "", "", nodes.inline("", label, classes=["bookstitch-number"]), nodes.Text(" "), title, nodes.Text(" ")
    )
    if demo.saved:
        header_line += [saved_note(), nodes.Text(" ")]
    header_line += download_and_launch_links(env, demo)
    box = nodes.container("", nodes.container("", header_line, classes=["bookstitch-head"]), classes=["bookstitch"], ids=[anchor])
    fill_box(box, title, Links(document, demo), page_node, notebook)
    env.get_domain("std").note_hyperlink_target(target_name, env.docname, anchor, f"{label}: {title.astext()}".removesuffix(": "))
    page_title = document.next_node(nodes.title)
    if settings.gallery and page_title and page_title.astext() == title.astext().removeprefix(f"{demo.number}. "):
        title.clear()  # the demo's own page already shows the title
    return box


def download_and_launch_links(env: Any, demo: Demo) -> list[nodes.Node]:
    """Return the links that download a demo, and those that open it elsewhere."""
    build = build_of(env)
    links: list[nodes.Node] = []
    download_paths = notebook_downloads(env, demo.key)
    for path in download_paths:
        link_text = nodes.literal("", path.name if path.name == demo.path.name else path.suffix)
        target = "/" + build.settings.name(path)
        links.append(addnodes.download_reference("", "", link_text, reftarget=target, refdoc="", classes=["bookstitch-source"]))
    for label, address in notebook_links.launch_addresses(build.settings, demo, "bookstitch-site:").items():
        links.append(nodes.reference("", label, refuri=address, classes=["bookstitch-launch"]))
    spaced_links = [node for link in links for node in (nodes.Text(" "), link)]
    return spaced_links[1:]


def render_cell(document: nodes.document, page_node: nodes.Element, demo: Demo, notebook: Any) -> nodes.Element:
    """Return the cells of a notebook without a box or a title."""
    box = nodes.container()
    fill_box(box, None, Links(document, demo), page_node, notebook)
    if demo.saved:
        box += nodes.paragraph("", "", saved_note())
    return box


def saved_note() -> nodes.Element:
    """Tell the reader that this build did not produce the output."""
    return nodes.inline("", translate("saved output"), classes=["bookstitch-saved"])


def fill_box(box: nodes.Element, title: nodes.Element | None, links: Links, page_node: nodes.Element, notebook: Any) -> None:
    """Render the cells into ``box``, and the opening heading into ``title`` if that is given."""
    document = links.document
    myst_config, nb_config = configurations(links.env, notebook)
    parser = create_md_parser(myst_config, Renderer)
    renderer: Any = parser.renderer
    logger = Logger(document, links.demo.path)
    with links.as_source(), NotebookClientBase(notebook, links.demo.path, nb_config, logger) as client:
        prepare_cells(links, notebook, nb_config)  # the client has taken the glue, even from outputs that are dropped here
        parser.options.update({"document": document, "nb_config": nb_config, "nb_client": client})
        document["nb_renderer"] = mime_types.renderer_class(nb_config.render_plugin)(renderer, logger)
        renderer.begin(links, page_node)
        all_tokens = notebook_to_tokens(notebook, parser, renderer.md_env, logger)
        tokens = [token for token in all_tokens if token.type not in WHOLE_PAGE_TOKENS]
        if title is not None:
            renderer.render_into(title, take_title(tokens))
        renderer.render_into(box, tokens)
    links.rebase_links_and_paths(box, title)
    rank_below_enclosing_section(box, page_node)


def prepare_cells(links: Links, notebook: Any, nb_config: Any) -> None:
    """Rewrite the cells and their outputs, so that MyST-NB shows them as Jupyter does. Raises `BookError`."""
    try:
        outputs.prepare(links.build.settings, links.demo, notebook, mime_types.showable_types(links.env))
    except BookError as error:
        if not links.build.settings.falls_back:
            raise
        for problem in error.problems:
            getLogger(__name__).warning("%s", problem, type="bookstitch", subtype="output")
    for cell in notebook.cells:
        cell.metadata.get("mystnb", {}).pop("merge_streams", None)
        if cell.cell_type == "raw":
            convert_raw_cell(cell)
        links.unpack_attachments(cell, Path(nb_config.output_folder))
        for output in cell.get("outputs", []):
            if "data" in output:
                output.data = mime_types.adapt(links.env, output.data)
    notebook.metadata.source_map = [cell.metadata.get(NUMBER, 0) * LINES_PER_CELL - 1 for cell in notebook.cells]


def convert_raw_cell(cell: Any) -> None:
    """Rewrite a raw cell that declares its mime type. MyST-NB reads only its `format`, which Jupyter does not write."""
    mime_type = cell.metadata.get("raw_mimetype")
    if mime_type in RAW_CELLS and cell.source.strip():
        longest_backticks = max(["``", *re.findall("`+", cell.source)], key=len)
        fence = longest_backticks + "`"
        cell.update(cell_type="markdown", source=f"{fence}{RAW_CELLS[mime_type]}\n\n{cell.source}\n{fence}")
    elif mime_type == "text/markdown":
        cell.cell_type = "markdown"


def render_outputs(document: nodes.document, page_node: nodes.Element, source_path: Path, notebook: Any) -> list[nodes.Node]:
    """Return only the outputs of a notebook that has no file. Their addresses are relative to the file ``source_path``."""
    for output in (output for cell in notebook.cells for output in cell.outputs):
        # Check this here, because `fill_box` would blame a cell.
        outputs.rank_by_mime_type(output.data, mime_types.showable_types(document.settings.env), ())
    box = nodes.container()
    page_renderer = document.get("nb_renderer")  # the page may be a notebook itself
    fill_box(box, None, Links(document, Demo(0, source_path, notebook)), page_node, notebook)
    document["nb_renderer"] = page_renderer
    for raw_node in box.findall(nodes.raw):
        # With these classes, the node would get a <div> around it.
        raw_node["classes"] = [name for name in raw_node["classes"] if name not in ("output", "text_html")]
    output_boxes = [container for container in box.findall(nodes.container) if "cell_output" in container["classes"]]
    return [node for output_box in output_boxes for node in output_box.children]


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


class Logger(SphinxDocLogger):  # type: ignore[misc]
    """MyST-NB's logger, which names the notebook instead of the page."""

    def __init__(self, document: nodes.document, notebook_path: Path) -> None:
        super().__init__(document)
        self.notebook_path = notebook_path

    def process(self, msg: str, kwargs: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        line = kwargs.pop("line", None)
        msg, kwargs = super().process(msg, kwargs)
        return msg, {**kwargs, "location": f"{self.notebook_path}:{line or ''}"}


class Renderer(SphinxNbRenderer):  # type: ignore[misc]
    """MyST-NB's renderer, for a notebook that is only a part of its page."""

    def begin(self, links: Links, page_node: nodes.Element) -> None:
        self.setup_render(self.md.options, {})
        self.links = links
        self.footnote_prefix = f"notebook-{links.env.new_serialno('bookstitch')}-"  # every notebook may have a `[^1]`
        section_depth = sum(isinstance(ancestor, nodes.section) for ancestor in ancestors(page_node))
        self._heading_offset = max(1, min(section_depth, 4)) - 1  # the notebook's `##` is one level below the enclosing section

    def render_into(self, node: nodes.Element, tokens: list[Token]) -> None:
        with self.current_node_context(node):
            self._render_tokens(tokens)
            for definitions in self.md_env.pop("foot_refs", {}).values():  # MyST 3 holds them back for the end of the page
                self.render_footnote_reference(definitions[0])

    def create_warning(self, message: str, subtype: Any, *, wtype: str | None = None, line: int | None = None, **_: Any) -> None:
        """MyST 5 would name the page instead of the notebook."""
        type_name = wtype or "myst"
        subtype_name = getattr(subtype, "value", subtype)
        suffix = "" if self.links.env.config.show_warning_types else f" [{type_name}.{subtype_name}]"
        getLogger(__name__).warning(
            message + suffix, type=type_name, subtype=subtype_name, location=f"{self.document['source']}:{line or ''}"
        )

    def markdown_output(self, text: str, first_line: int) -> list[nodes.Node]:
        """Return the nodes for Markdown that a program wrote. Its text stays as it is, and its link definitions are its own."""
        extensions = set(self.md_config.enable_extensions) - REWRITING_EXTENSIONS
        parser = create_md_parser(self.md_config.copy(enable_extensions=extensions), Renderer).disable(HIDING_RULES)
        parser.inline.ruler.at("footnote_ref", footnote_ref)  # MyST 5 takes `[^a-z]` for a footnote, even if none is defined
        page_references = self.md_env.pop("references", {})
        box = nodes.Element()
        with self.current_node_context(box):
            tokens = parser.parse(text + "\n", self.md_env)
            for token in tokens:
                if token.map:
                    token.map = [first_line + line for line in token.map]
            self._render_tokens(tokens)
        self.md_env["references"] = page_references
        for block in box.findall(nodes.TextElement):
            block["support_smartquotes"] = False
        return box.children

    def render_nb_cell_code(self, token: SyntaxTreeNode) -> None:
        """A caption makes one figure of all the outputs."""
        first_new_index = len(self.current_node)
        options = token.meta["metadata"].get(OPTIONS, {})
        super().render_nb_cell_code(token)
        if not options.get("caption"):
            return
        new_containers = [container for node in self.current_node[first_new_index:] for container in node.findall(nodes.container)]
        output_boxes = [container for container in new_containers if "cell_output" in container["classes"]]
        for box in output_boxes:
            output_nodes = box.children[:]
            box[:] = []
            figure_options = {"caption": options["caption"], "name": options.get("label"), "classes": "bookstitch-excerpt"}
            with self.current_node_context(box), create_figure_context(self, figure_options, box.line):
                self.current_node.extend(output_nodes)

    def render_s(self, token: SyntaxTreeNode) -> None:
        """MyST would warn that only HTML can strike text out."""
        self.current_node.append(nodes.raw("", "<s>", format="html"))
        self.render_children(token)
        self.current_node.append(nodes.raw("", "</s>", format="html"))

    def render_footnote_ref(self, token: SyntaxTreeNode) -> None:
        token.meta["label"] = self.footnote_prefix + token.meta["label"]
        super().render_footnote_ref(token)

    def render_footnote_reference(self, token: SyntaxTreeNode) -> None:
        token.meta["label"] = self.footnote_prefix + token.meta["label"]
        super().render_footnote_reference(token)

    def render_hr(self, _token: SyntaxTreeNode) -> None:
        """Docutils allows its own rule only between the parts of a section."""
        self.current_node.append(nodes.raw("", '<hr class="docutils">', format="html"))

    def render_link_unknown(self, token: SyntaxTreeNode) -> None:
        """Offer any file that is not a page for download. MyST goes by the suffix, and treats every notebook as a page."""
        address, *_ = re.split("[#?]", str(token.attrs["href"]))
        path = self.links.locate(address)
        if os.path.isfile(path) and not self.links.is_page(path):
            token.attrs["href"] = address
            self.render_link_path(token)
        else:
            if path.suffix and not os.path.exists(path):
                self.links.env.note_reread()  # the author may supply the file without touching the notebook
            super().render_link_unknown(token)
            if token.children and self.links.is_private_elsewhere(path):
                self.current_node[-1][MISSING_FILE] = str(path)
