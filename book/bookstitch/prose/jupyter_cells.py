"""Rewrites the cells that Jupyter, Colab and Quarto understand, and MyST-NB does not. The cells are a page's own copies."""

from __future__ import annotations

import html
import re
from itertools import starmap
from typing import Any

import yaml

from bookstitch.prose.divs import remove_hidden_cells
from bookstitch.prose.jupyter_markdown import space_headings

IS_EXCERPT = "bookstitch_excerpt"  # in a cell's metadata: a directive has chosen what the page shows of it
FORM_TEXT = "bookstitch_form_text"  # in a folded cell's metadata: the Markdown that Colab shows in place of its code
FRONT_MATTER = re.compile(r"\s*---[ \t\r]*\n(?P<fields>[a-z#].*?\n)(?:---|\.\.\.)[ \t\r]*$", re.DOTALL | re.MULTILINE)
BYLINE_FIELDS = ("subtitle", "author", "date", "description", "abstract")
KNOWN_FIELDS = {"title", *BYLINE_FIELDS, "format", "jupyter", "layout", "output", "bibliography", "page-layout"}
FORM_TITLE = re.compile(r"^[ \t]*#[ \t]*@title\b(?P<text>.*?)(?P<options>\{[^{}\n]*:[^{}\n]*\})?[ \t\r]*$", re.MULTILINE)
FORM_LINE = re.compile(r"^[ \t]*#[ \t]*@markdown\b ?(.*)", re.MULTILINE)
RAW_CELLS = {
    "text/html": "{raw} html",
    "text/latex": "{raw} latex",
    "text/restructuredtext": "{eval-rst}",
    "text/x-rst": "{eval-rst}",
}


def convert_cells(cells: list[Any], nbformat_minor: int | None) -> None:
    convert_front_matter(cells)
    remove_hidden_cells(cells)
    for cell in cells:
        if cell["cell_type"] == "raw":
            convert_raw_cell(cell)
        elif cell["cell_type"] == "code":
            fold_form(cell)
        else:
            cell["source"] = space_headings(cell["source"], nbformat_minor)


def front_matter(cells: list[Any]) -> dict[str, Any]:
    """Return the fields of the YAML that opens a notebook, if any does."""
    cell = next((cell for cell in cells if cell["source"].strip()), None)
    if not cell or cell["cell_type"] == "code" or not (match := FRONT_MATTER.match(cell["source"])):
        return {}
    try:
        fields = yaml.load(match["fields"], yaml.BaseLoader)
    except yaml.YAMLError:
        return {}
    return fields if isinstance(fields, dict) and any(starmap(is_option, fields.items())) else {}  # or prose between two rules


def convert_front_matter(cells: list[Any]) -> None:
    """Replace the YAML that opens a notebook by its title and its byline. Its other fields are options."""
    if not (fields := front_matter(cells)):
        return
    cell, match = next((cell, match) for cell in cells if (match := FRONT_MATTER.match(cell["source"])))
    title = field_text(fields.get("title", ""))
    prose = "\n".join(cell["source"] for cell in cells if cell["cell_type"] == "markdown")
    is_repeated = re.search(rf"^# +{re.escape(title)}\s*$", prose.partition("```")[0], re.MULTILINE)
    heading = f"# {title}" if title and not is_repeated else ""
    byline = " · ".join(filter(None, (field_text(fields.get(name, "")) for name in BYLINE_FIELDS)))
    byline_html = f"<p>{html.escape(byline)}</p>" if byline else ""
    blank_lines = "\n" * (match[0].count("\n") - 1)  # the later lines keep their numbers
    cell.update(cell_type="markdown", source=f"{heading}\n{byline_html}{blank_lines}{cell['source'][match.end() :]}")


def is_option(name: str, value: Any) -> bool:
    return name in KNOWN_FIELDS or not isinstance(value, str) or value in ("true", "false")


def field_text(value: Any) -> str:
    """Return a field as one line. Authors may be a list, each with a `name`."""
    if isinstance(value, list):
        return ", ".join(field_text(item) for item in value if not isinstance(item, list))
    text = value.get("name") if isinstance(value, dict) else value
    return " ".join(text.split()) if isinstance(text, str) else ""


def convert_raw_cell(cell: Any) -> None:
    """Rewrite a raw cell that declares its mime type. MyST-NB reads only its `format`, which Jupyter does not write."""
    mime_type = cell.get("metadata", {}).get("raw_mimetype")
    if mime_type in RAW_CELLS and cell["source"].strip():
        longest_backticks = max(["``", *re.findall("`+", cell["source"])], key=len)
        fence = longest_backticks + "`"
        cell.update(cell_type="markdown", source=f"{fence}{RAW_CELLS[mime_type]}\n\n{cell['source']}\n{fence}")
    elif mime_type == "text/markdown":
        cell["cell_type"] = "markdown"


def is_folded(cell: Any) -> bool:
    """Whether Colab or JupyterLab hides a cell's code."""
    metadata = cell["metadata"]
    title = FORM_TITLE.search(cell["source"])
    asks_for_form = title and re.search(r"display-mode\W+form", title["options"] or "")
    is_collapsed = isinstance(metadata.get("jupyter"), dict) and metadata["jupyter"].get("source_hidden")
    return bool(metadata.get("cellView") == "form" or asks_for_form or is_collapsed)


def fold_form(cell: Any) -> None:
    """Fold the code that Colab or JupyterLab hides, under its `@title`."""
    metadata = cell.setdefault("metadata", {})
    if not is_folded(cell) or IS_EXCERPT in metadata:
        return
    title = FORM_TITLE.search(cell["source"])
    metadata["tags"] = list(dict.fromkeys([*metadata.get("tags", []), "hide-input"]))
    metadata[FORM_TEXT] = "\n".join(FORM_LINE.findall(cell["source"]))
    if title and (prompt := re.sub(r"^[#\s]+|\*\*|`", "", title["text"]).strip()):  # the prompt is plain text
        metadata["mystnb"] = {"code_prompt_show": prompt, "code_prompt_hide": prompt, **metadata.get("mystnb", {})}
