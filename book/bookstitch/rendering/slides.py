"""Lets a chapter with Jupyter's slide types present itself. The page only marks where each cell begins, for `static/slides.js`.

A *step* is what one press of a key adds: a new slide, or a fragment of the current slide.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from docutils import nodes
from markdown_it.token import Token

from bookstitch.markup import tag
from bookstitch.messages import translate
from bookstitch.prose import outline

SCRIPT = Path(__file__).parents[1] / "static" / "slides.js"
STYLE = SCRIPT.with_suffix(".css")
MARKER = "bookstitch_slide_marker"  # in the meta of a cell's first token: the HTML that precedes the cell
CELL_TOKENS = ("nb_cell_markdown_open", "nb_cell_code", "nb_cell_raw")
BEGINS_SLIDE = ("slide", "subslide")
LEFT_OUT = ("skip", "notes")


def slide_type(cell: Any) -> Any:
    slideshow = cell.metadata.get("slideshow")
    return slideshow.get("slide_type") if isinstance(slideshow, dict) else None


def has_slides(cells: list[Any]) -> bool:
    """Whether at least two cells begin a slide. A single one may have been pasted from another notebook."""
    return sum(slide_type(cell) in BEGINS_SLIDE for cell in cells) > 1


def mark_cells(cells: list[Any], tokens: list[Token], file_stem: str) -> None:
    """Note each cell's slide and step on its token. An empty or removed cell has no token, but it may still begin a slide."""
    slide_number = 1  # slide 0 is for a title that no cell has
    step_number = 1
    attributes_of_cells: list[dict[str, Any]] = []
    for cell_type in map(slide_type, cells):
        slide_number += cell_type in BEGINS_SLIDE
        step_number += cell_type in (*BEGINS_SLIDE, "fragment")
        attributes_of_cells.append({} if cell_type in LEFT_OUT else {"data_slide": slide_number, "data_step": step_number})
    title_index = outline.choose_title(tokens, file_stem)
    if title_index is not None:  # the page moves its title to the top, out of its cell
        title_cell = next(token for token in reversed(tokens[:title_index]) if token.type in CELL_TOKENS)
        attributes_of_cells[title_cell.meta["index"]]["data_has_title"] = ""
    for token in tokens:
        if token.type in CELL_TOKENS:
            token.meta[MARKER] = tag("span", class_="bookstitch-cell-start", hidden="", **attributes_of_cells[token.meta["index"]])


def link() -> nodes.raw:
    """Return the link "Slides", with the labels of the buttons. The script shows it, so a PDF or an e-book has none."""
    labels = {"data_back": translate("Back"), "data_next": translate("Next"), "data_close": translate("Close")}
    html = tag("a", translate("Slides"), class_="bookstitch-present", href="#slide=1", hidden="", **labels)
    return nodes.raw("", html, format="html")


def on_page(app: Any, docname: str, _template: str, _context: dict[str, Any], _doctree: Any) -> None:
    page = app.env.bookstitch.get(docname)
    if page and page.has_slides:
        app.add_js_file(SCRIPT.name)
        app.add_css_file(STYLE.name)


def assets(env: Any) -> list[Path]:
    return [SCRIPT, STYLE] if any(page.has_slides for page in env.bookstitch.values()) else []
