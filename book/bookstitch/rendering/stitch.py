"""Find the markers and `demo` directives of a page, and replace them with what they ask for.

MyST keeps an HTML comment as a raw node with its file and line. `StitchDemos` is a transform of the reading phase, so it sees the
page after real parsing: a marker in a code fence is only text, while one in an admonition or an included file counts.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from docutils import nodes
from myst_nb.sphinx_ import NbMetadataCollector
from sphinx.transforms import SphinxTransform

from bookstitch.notebooks.results import Result
from bookstitch.privacy.public import public_notebook
from bookstitch.problems import BookError
from bookstitch.prose.expressions import results_in
from bookstitch.rendering import editable_cells
from bookstitch.rendering.alt_text import TAKES_CAPTION
from bookstitch.rendering.boxes import render_cell, render_notebook
from bookstitch.rendering.gallery import own_pages, render_card
from bookstitch.rendering.headings import is_titled_section, make_sections
from bookstitch.rendering.links import ancestors, is_output
from bookstitch.rendering.textbook.numbering import number_as_equation
from bookstitch.stitching.build_state import build_of, page_of, source_location
from bookstitch.stitching.cell_selection import NESTED_DEMO, BadRequest, keep_one_cell, look_up_result, misplaced_marker_error
from bookstitch.stitching.markers import MARKER, MalformedMarker, check_text, numbers_in, parse_comment
from bookstitch.stitching.outputs import WIDGET_VIEW
from bookstitch.widgets.trees import WIDGET_STATE, widget_models

VERBATIM = (nodes.literal, nodes.FixedTextElement, nodes.math, nodes.system_message)
NO_KERNEL = "does not have a running kernel"  # MyST-NB's warning, which would leave a gap in the sentence
EVAL_NEEDS_NOTEBOOK = "{eval} has a value only in a notebook that bookstitch runs; quote a notebook's cell, as in {demo}`3#mean`"


class Request(nodes.General, nodes.Element):
    """The place of a `demo` directive, with its `number`, its `options`, and a `problem` if it has one."""


class StitchDemos(SphinxTransform):
    """Replace every marker of a page, and note every fault."""

    default_priority = 0  # before the transforms of Sphinx and of the author's extensions, so that they see the demos too

    def apply(self, **_: Any) -> None:
        self.page = page_of(self.env)
        self.build = build_of(self.env)
        self.widgets: dict[str, Any] = {}
        self.number_by_box: dict[nodes.Element, int] = {}  # each whole notebook on the page, with its number
        lookalike_rule = self.build.settings.lookalikes
        for node in list(self.document.findall(nodes.Element)):
            with self.noting_faults(node):
                if isinstance(node, Request):
                    self.stitch(node, node["number"], node["options"])
                elif isinstance(node, nodes.system_message) and NO_KERNEL in node.astext():
                    raise BadRequest(EVAL_NEEDS_NOTEBOOK)
                elif isinstance(node, nodes.raw):
                    demo_number = parse_comment(node.astext(), "none" if is_output(node) else lookalike_rule)
                    if demo_number is not None:
                        self.stitch(node, str(demo_number), {})
                elif isinstance(node, nodes.TextElement) and not isinstance(node.parent, nodes.TextElement):
                    check_text(prose(node), lookalike_rule, is_rst=str(node.source).endswith(".rst"))
        for box in self.number_by_box:
            if self.is_own_page(box):
                make_sections(self.document, box)
        if self.widgets:
            self.share_widgets()
        self.document.attributes.pop("nb_renderer", None)

    @contextmanager
    def noting_faults(self, node: nodes.Element) -> Iterator[None]:
        """Turn a fault within the block into a problem of the page, at the node's line."""
        try:
            yield
        except BookError as error:  # its problems name their own places
            self.page.problems += error.problems
        except (MalformedMarker, BadRequest) as error:
            self.page.problems.append(f"{self.location_of(node)}: {error}")
            # Note the demos that the faulty marker names, so that they are not also reported as unused.
            self.page.meant |= numbers_in(f"demo {node['number']}" if isinstance(node, Request) else node.astext())

    def stitch(self, node: nodes.Element, number_or_path: str, options: dict[str, Any]) -> None:
        """Replace one node by a notebook, by its card, or by the cell that the options name."""
        settings = self.build.settings
        results = self.build.results
        if isinstance(node.parent, nodes.TextElement):
            name_by_tag = {"title": "heading", "entry": "table"}
            container_names = (name_by_tag[ancestor.tagname] for ancestor in ancestors(node) if ancestor.tagname in name_by_tag)
            raise misplaced_marker_error(next(container_names, "paragraph"))
        if "problem" in node:
            raise BadRequest(node["problem"])
        page_folder = Path(self.env.doc2path(self.env.docname)).parent
        result = look_up_result(settings, results, number_or_path, options, page_folder)
        self.page.stamps[result.demo.key] = result.stamp
        self.env.note_dependency(str(result.demo.path))  # for extensions that date a page by its files
        notebook = public_notebook(settings, result, dry=self.build.dry)
        all_cells = list(notebook.cells)
        if "cell" in options:
            rendered_node = self.render_excerpt(node, result, notebook, options)
        else:
            own_page = own_pages(self.env).get(result.demo.number)
            self.page.own_pages[result.demo.number] = own_page
            if own_page and own_page != self.env.docname:
                node.replace_self(render_card(self.document, node, result.demo, notebook, own_page))
                return
            self.page.markers.append((result.demo.number, self.location_of(node)))
            rendered_node = render_notebook(self.document, node, result.demo, notebook)
            self.number_by_box[rendered_node] = result.demo.number
        keep_untranslated(rendered_node)
        editable_cells.mark(self.env, rendered_node, result, notebook, all_cells)
        for descendant in rendered_node.findall(nodes.Element):
            with self.noting_faults(descendant):
                if isinstance(descendant, Request) or (is_marker(descendant) and not is_output(descendant)):
                    raise BadRequest(NESTED_DEMO)
        outputs = (output for cell in notebook.cells for output in (*cell.get("outputs", ()), *results_in(cell)))
        if any(WIDGET_VIEW in output.get("data", ()) for output in outputs):
            self.widgets |= widget_models(notebook)
        node.replace_self(rendered_node)

    def is_own_page(self, box: nodes.Element) -> bool:
        """Whether the gallery gives this page to a demo, or the page has one demo and no heading but its title."""
        sections = list(self.document.findall(is_titled_section))
        is_alone = len(self.number_by_box) == 1 and len(sections) == 1
        return box.parent is not None and (is_alone or self.page.own_pages[self.number_by_box[box]] == self.env.docname)

    def render_excerpt(self, node: nodes.Element, result: Result, notebook: Any, options: dict[str, Any]) -> nodes.Element:
        """Render an excerpt."""
        keep_one_cell(self.build.settings, notebook, options, is_executed=self.build.has_run(result))
        rendered_node = render_cell(self.document, node, result.demo, notebook)
        for image in rendered_node.findall(nodes.image):
            image.attributes |= {key: options[key] for key in ("alt", "width") if key in options}
            if "alt" in options:
                image[TAKES_CAPTION] = False
        if self.build.has_run(result) and options.get("name", "").startswith("eq-") and "caption" not in options:
            number_as_equation(self.document, rendered_node, options["name"])
        return rendered_node

    def location_of(self, node: nodes.Element) -> str:
        """Return `file:line` of a node, or `file: cell N` in a notebook."""
        node_with_line = next((ancestor for ancestor in ancestors(node) if ancestor.line), node)
        return source_location(self.build.settings, node_with_line.source or self.document["source"], node_with_line.line or 1)

    def share_widgets(self) -> None:
        """Give the page one widget state, which includes its own widgets if it is a notebook itself."""
        state_script = NbMetadataCollector.get_js_files(self.env, self.env.docname).get("ipywidgets_state")
        if state_script:
            _uri, script_options = state_script
            if "body" in script_options:
                own_widgets = json.loads(script_options["body"])["state"]
                self.widgets = own_widgets | self.widgets
        state = {"state": self.widgets, "version_major": 2, "version_minor": 0}
        self.document["nb_renderer"].render_nb_finalise({"widgets": {WIDGET_STATE: state}})
        for key, (uri, options) in self.document.attributes.pop("nb_js_files", {}).items():
            NbMetadataCollector.add_js_file(self.env, self.env.docname, key, uri, options)


def keep_untranslated(demo_node: nodes.Element) -> None:
    """Keep a demo out of its page's gettext catalogue. Sphinx would read a translation's links and footnotes as the page's."""
    for node in demo_node.findall(nodes.TextElement):
        if not isinstance(node, nodes.Inline):  # Sphinx unwraps an inline node that has this attribute
            node["translatable"] = False


def is_marker(node: nodes.Element) -> bool:
    return isinstance(node, nodes.raw) and bool(MARKER.fullmatch(node.astext()))


def prose(node: nodes.Element) -> str:
    """Return the text that the author wrote in a block, without code and outputs."""
    if isinstance(node, nodes.comment):
        return "" if MARKER.search(node.astext()) else node.astext()  # a whole marker was commented out on purpose
    if is_output(node):
        return ""
    return "".join(text for text in node.findall(nodes.Text) if not is_verbatim(text))


def is_verbatim(text: nodes.Text) -> bool:
    return any(isinstance(ancestor, VERBATIM) for ancestor in ancestors(text.parent))
