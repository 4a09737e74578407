"""Reads a `.qmd` file as a notebook, for which Jupytext would need Quarto itself, and fills in what any page of Quarto's quotes.

As in Quarto, a shortcode counts in a listing too, and the path of every include starts at the page's folder.
"""

from __future__ import annotations

import json
import re
from collections import ChainMap
from collections.abc import Iterator
from functools import cache, reduce
from pathlib import Path
from typing import Any, NamedTuple

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock, html_block
from markdown_it.token import Token

from bookstitch.config.config_files import read_yaml
from bookstitch.notebooks.cell_options import OPTIONS
from bookstitch.notebooks.quarto_project import project_defaults, project_folders
from bookstitch.problems import NOT_UTF_8
from bookstitch.prose import divs
from bookstitch.prose.jupyter_cells import field_text, front_matter
from bookstitch.prose.pandoc_blocks import TEX_ENVIRONMENT

LANGUAGES = ("r", "python", "julia")  # of several in one page, Quarto's engine is that of the first here
CELL_HEADER = re.compile(r"\{(?P<language>\w+)(?P<options>[ ,].*)?\}")
HEADER_OPTION = re.compile(r"""([\w.-]+) *= *("[^"]*"|'[^']*'|[^\s,]+)""")  # knitr's, such as `echo=FALSE`
INCLUDE = re.compile(r"""(?P<margin>[ \t]*)\{\{<\s*include\s+["']?(?P<name>.+?)["']?\s*>\}\}\s*""")
SHORTCODE = re.compile(r"\{\{\{(?P<escaped><.*?>)\}\}\}|\{\{<\s*(?P<name>var|meta|video|pagebreak)\s+(?P<argument>[^\s>]*).*?>\}\}")
SIGN_OF_HIDDEN_CODE = re.compile(r"(?:echo|include)\W+(?i:f\b|false)")
HIDDEN_CELL = re.compile(rf"^(?:\W+\| *|```.*){SIGN_OF_HIDDEN_CODE.pattern}", re.MULTILINE)  # in another language
MAY_HIDE = re.compile(r"(?:\{[^{}]*\.(?:hidden|content-)[^{}]*\}|:::+ *(?:content-)?hidden\b)(?P<macros>\s*\$+\s*\\)?")


class Line(NamedTuple):
    path: Path
    number: int  # from 1
    text: str  # with its end


class Cell(NamedTuple):
    lines: list[Line]
    header: re.Match[str] | None = None  # of a code cell


def read(text: str, path: Path) -> dict[str, Any]:
    """Return the data of an .ipynb. Raises `ValueError`."""
    parts = split(list(lines_of(text, path, path)))
    cells = list(map(notebook_cell, parts))
    language = next((part.header["language"] for part in parts if part.header), "python")
    metadata: dict[str, Any] = {"language_info": {"name": language}}
    kernel = front_matter(cells).get("jupyter")
    kernel_name = field_text(kernel.get("kernelspec") if isinstance(kernel, dict) else kernel)
    if kernel_name:
        metadata["kernelspec"] = {"name": kernel_name, "display_name": kernel_name, "language": language}
    return {"cells": cells, "metadata": metadata, "nbformat": 4, "nbformat_minor": 4}


def notebook_cell(cell: Cell) -> dict[str, Any]:
    source = "".join(line.text for line in cell.lines).rstrip()
    if not cell.header:
        return {"cell_type": "markdown", "metadata": {}, "source": source}
    options = [f"#| {name.replace('.', '-')}: {value}\n" for name, value in HEADER_OPTION.findall(cell.header["options"] or "")]
    return {"cell_type": "code", "metadata": {}, "source": "".join(options) + source, "outputs": [], "execution_count": None}


def write(notebook: dict[str, Any]) -> str:
    """Return the text of a notebook that `read` gave and the site has changed. Of a cell's options, it keeps the tags."""
    blocks = []
    for cell in notebook["cells"]:
        source = cell["source"]
        if cell["cell_type"] == "code":
            tags = cell["metadata"].get("tags")
            options = f"#| tags: {json.dumps(tags)}\n" if tags else ""
            fence = max(["``", *re.findall("`+", source)], key=len) + "`"
            source = f"{fence}{{{notebook['metadata']['language_info']['name']}}}\n{options}{source}\n{fence}"
        blocks.append(source)
    return "\n\n".join(blocks) + "\n"


def lines_of(text: str, path: Path, page: Path, outer_paths: tuple[Path, ...] = ()) -> Iterator[Line]:
    """Yield the lines of a page, or of a file that it includes, with the includes filled in. Raises `ValueError`."""
    for number, line in enumerate(re.findall(r".*\n|.+", text), 1):
        if not (include := INCLUDE.fullmatch(line)):
            yield Line(path, number, line)
            continue
        name = include["name"]
        folder = project_folder(page) if name.startswith("/") else page.parent
        included_path = (folder / name.lstrip("/")).resolve()
        place = f"line {number} of {path.name} includes {name}, which"
        if included_path in outer_paths:
            raise ValueError(f"{place} includes itself")
        try:
            included_text = included_path.read_text("utf-8-sig").rstrip("\n") + "\n"
        except OSError as error:
            raise ValueError(f"{place} cannot be read: {error.strerror}") from None
        except UnicodeDecodeError:
            raise ValueError(f"{place} {NOT_UTF_8}") from None
        for included_line in lines_of(included_text, included_path, page, (*outer_paths, included_path)):
            yield included_line._replace(text=include["margin"] + included_line.text)


def project_folder(page: Path) -> Path:
    return next(iter(project_folders(page)), page.parent)


def split(lines: list[Line]) -> list[Cell]:
    """Return the cells. A cell in another language than the page's stays in the prose, since one kernel runs a page."""
    fences = [token for token in fence_parser().parse("".join(line.text for line in lines)) if token.markup.startswith("```")]
    headers = [(fence, header) for fence in fences if (header := CELL_HEADER.fullmatch(fence.info.strip()))]
    language = next((name for name in LANGUAGES if any(header["language"] == name for _, header in headers)), None)
    cells = []
    position = 0
    for fence, header in headers:
        if header["language"] == language and fence.map:
            start, end = fence.map
            code_lines = zip(lines[start + 1 : end], fence.content.split("\n"), strict=False)  # the content has lost its margin
            code = [line._replace(text=f"{text}\n") for line, text in code_lines]
            cells += [prose_cell(lines[position:start]), Cell(code, header)]
            position = end
    cells.append(prose_cell(lines[position:]))
    return [cell for cell in cells if cell.lines]


def prose_cell(lines: list[Line]) -> Cell:
    return Cell(lines[next((index for index, line in enumerate(lines) if line.text.strip()), len(lines)) :])


@cache
def fence_parser() -> MarkdownIt:
    """Return a parser that finds a fence however it is indented, and wherever it stands but in another fence or in a comment."""

    def read_comment(state: StateBlock, line: int, end_line: int, silent: bool) -> bool:
        return state.src.startswith("<!--", state.bMarks[line] + state.tShift[line]) and html_block(state, line, end_line, silent)

    parser = MarkdownIt("zero", {"html": True}).enable("fence").disable("inline")
    parser.block.ruler.after("fence", "comment", read_comment, {"alt": ["paragraph"]})
    return parser


def place_of(page: Path, cell_number: int, line_number: int) -> Line | None:
    """Return the line that a warning about a cell of a `.qmd` means. Both numbers count from 1."""
    if page.suffix != ".qmd" or not cell_number:
        return None
    try:
        lines = split(list(lines_of(page.read_text("utf-8-sig"), page, page)))[cell_number - 1].lines
    except (OSError, ValueError, IndexError):  # the file has changed since it was read
        return None
    return lines[min(max(line_number, 1), len(lines)) - 1]


def fill_in(cells: list[dict[str, Any]], page: Path) -> None:
    """Fill in a notebook's prose and captions. Raises `ValueError`."""
    fields = front_matter(cells)
    for cell in cells:
        if cell["cell_type"] == "markdown":
            cell["source"] = filled_in(cell["source"], page, fields)
        elif "caption" in (options := cell.get("metadata", {}).get(OPTIONS, {})):
            options["caption"] = filled_in(options["caption"], page, fields)


def filled_in(text: str, page: Path, fields: dict[str, Any]) -> str:
    """Return prose with its shortcodes replaced, and with its inline code as MyST's `{eval}`. Raises `ValueError`.

    ``fields`` are those of the page's front matter.
    """
    text = "".join(line.text for line in lines_of(text, page, page))
    return with_eval_roles(SHORTCODE.sub(lambda shortcode: text_for(shortcode, page, fields), text))


def text_for(shortcode: re.Match[str], page: Path, fields: dict[str, Any]) -> str:
    """Return what a shortcode stands for. A variable that is not defined stays as it is, and so the build names it."""
    if shortcode["escaped"]:
        return "{{" + shortcode["escaped"] + "}}"
    argument = shortcode["argument"].strip("\"'")
    if shortcode["name"] in ("video", "pagebreak"):
        return f"[{argument}]({argument})" if argument else ""
    variables = project_folder(page) / "_variables.yml"
    value: Any = read_yaml(variables) if variables.is_file() else {}
    if shortcode["name"] == "meta":
        value = dict(ChainMap(fields, *reversed(project_defaults(page))))
    value = reduce(lambda outer, key: outer.get(key) if isinstance(outer, dict) else None, argument.split("."), value)
    return shortcode[0] if value is None else field_text(value) or str(value)


def with_eval_roles(text: str) -> str:
    """Write `` `{python} height` `` as ``{eval}`height` ``, except in a listing. The lines keep their numbers."""
    if "`{" not in text:
        return text
    lines = text.split("\n")
    for block in MarkdownIt().disable("code").parse(text):
        for code in filter(is_inline_code, block.children or ()):
            start, end = block.map or (0, 0)
            role = f"{{eval}}`{code.content.partition(' ')[2].strip()}`"
            lines[start:end] = [line.replace(f"`{code.content}`", role) for line in lines[start:end]]
    return "\n".join(lines)


def is_inline_code(token: Token) -> bool:
    return token.markup == "`" and token.content.startswith(tuple(f"{{{language}}} " for language in LANGUAGES))


def hides_prose(text: str) -> bool:
    """Whether a text seems to have, or to print, something that Quarto hides. A hidden formula with macros does not count."""
    blocks = [divs.attributes_of(match[0]) for match in MAY_HIDE.finditer(text) if not match["macros"]]
    return any(map(divs.is_hidden, blocks)) or bool(HIDDEN_CELL.search(text) or TEX_ENVIRONMENT.search(text))
