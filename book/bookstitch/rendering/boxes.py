"""Shows a notebook, or one of its cells, inside another page.

A whole notebook becomes a box with a header: number, title, and a link to its source. Its other headings become rubrics (see
`headings`).
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from docutils import nodes

from bookstitch.messages import translate
from bookstitch.notebooks.discovery import Notebook
from bookstitch.prose.outline import take_title
from bookstitch.rendering import mime_types
from bookstitch.rendering.downloads import download_and_launch_links
from bookstitch.rendering.headings import rank_below_enclosing_section
from bookstitch.rendering.links import Links
from bookstitch.rendering.notebook_tokens import notebook_tokens
from bookstitch.stitching import outputs
from bookstitch.stitching.build_state import build_of

WHOLE_PAGE_TOKENS = ("nb_initialise", "nb_finalise")  # they set the metadata of a page that is a notebook itself


def render_notebook(document: nodes.document, page_node: nodes.Element, demo: Notebook, notebook: Any) -> nodes.Element:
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


def render_cell(document: nodes.document, page_node: nodes.Element, demo: Notebook, notebook: Any) -> nodes.Element:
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
    """Render the cells into ``box``, and the title into ``title`` if that is given."""
    with links.as_source(), notebook_tokens(links, notebook, page_node) as (renderer, all_tokens):
        tokens = [token for token in all_tokens if token.type not in WHOLE_PAGE_TOKENS]
        if title is not None:
            renderer.render_into(title, take_title(tokens, links.demo.path.stem))
        renderer.render_into(box, tokens)
    renderer.finish(box, title)
    rank_below_enclosing_section(box, page_node)


def render_outputs(document: nodes.document, page_node: nodes.Element, source_path: Path, notebook: Any) -> list[nodes.Node]:
    """Return only the outputs of a notebook that has no file. Their addresses are relative to the file ``source_path``."""
    for output in (output for cell in notebook.cells for output in cell.outputs):
        # Check this here, because `fill_box` would blame a cell.
        outputs.rank_by_mime_type(output.data, mime_types.showable_types(document.settings.env), ())
    box = nodes.container()
    page_renderer = document.get("nb_renderer")  # the page may be a notebook itself
    fill_box(box, None, Links(document, Notebook(0, source_path, notebook)), page_node, notebook)
    document["nb_renderer"] = page_renderer
    for raw_node in box.findall(nodes.raw):
        # With these classes, the node would get a <div> around it.
        raw_node["classes"] = [name for name in raw_node["classes"] if name not in ("output", "text_html")]
    output_boxes = [container for container in box.findall(nodes.container) if "cell_output" in container["classes"]]
    return [node for output_box in output_boxes for node in output_box.children]
