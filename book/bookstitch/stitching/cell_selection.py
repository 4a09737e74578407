"""Finds the content that a marker or a `demo` directive asks for: a whole notebook, or one of its cells.

Both engines use this module, so they accept the same requests, and refuse the others in the same words.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from nbformat.v4 import new_output

from bookstitch.assignments.public_version import WITHHELD
from bookstitch.config.settings import Settings
from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.cell_options import OPTIONS as CELL_OPTIONS
from bookstitch.notebooks.discovery import NOTEBOOK_SIGNS, Key, number_of, unknown_demo_message
from bookstitch.notebooks.results import Result
from bookstitch.privacy.leaks import notebook_leaks
from bookstitch.prose.jupyter_cells import IS_EXCERPT
from bookstitch.stitching.markers import VALID_MARKER
from bookstitch.stitching.outputs import TEXT, visible_outputs, with_loaders

OPTIONS = ("cell", "show", "output", "name", "alt", "width", "class", "editable")
EDITABLE = "editable"  # a cell's tag, and an option of the directive
VALUE_PATTERNS = {
    "width": re.compile(r"(\d+\.?\d*|\.\d+) *(%|r?em|ex|ch|v(w|h|min|max)|px|in|cm|mm|Q|pt|pc)?"),
    "class": re.compile(r".*\S.*", re.DOTALL),
    EDITABLE: re.compile("|[Tt]rue"),
}
TAGS_TO_SHOW = {"output": ["remove-input"], "code": ["remove-output"], "both": []}
HIDING_TAG = re.compile(r"(remove|hide)[-_](cell|input|output)")
BAD_CAPTION = "a caption must begin with a paragraph; write `1\\.` for a number that does not start a list"
FOLLOWS_SOLUTION = "could give an answer away, because it comes from a solution or follows one; quote an earlier value, or type it"
NESTED_DEMO = "a demo cannot show another demo; move this marker to a page"


class BadRequest(ValueError):
    """A page asks for something that the notebooks do not have."""


def could_not_run(settings: Settings, result: Result) -> str:
    """Say why a notebook that has failed gives no value to quote."""
    cause = result.fallback_cause.partition("\n")[0].removeprefix("cause").strip()
    return f"has no value, because {settings.name(result.demo.path)} could not run: {cause}"


def misplaced_marker_error(container_name: str) -> BadRequest:
    """Return the error for a marker in a paragraph, a heading or a table."""
    return BadRequest(f"the demo marker is inside a {container_name}; write {VALID_MARKER} alone on its line")


def check_options(options: Mapping[str, Any]) -> None:
    """Raise `BadRequest` for an option that the `demo` directive does not have, or a value that it cannot take."""
    for name, value in options.items():
        if name not in OPTIONS:
            raise BadRequest(f"the demo directive has no option :{name}:; it has {', '.join(OPTIONS)}, then the caption")
        if name in VALUE_PATTERNS and not VALUE_PATTERNS[name].fullmatch(value or ""):
            raise BadRequest(f":{name}: cannot be {value!r}")


def look_up_result(
    settings: Settings,
    results: Mapping[Key, Result],
    number_or_path: str,
    options: Mapping[str, Any],
    page_folder: Path | None = None,
) -> Result:
    """Return the result that a request names by number or path. ``page_folder`` is that of the page. Raises `BadRequest`."""
    if number_or_path.isdecimal():
        key: Key = int(number_or_path)
    else:
        key = key_of_path(settings, results, number_or_path, page_folder or settings.root)
    if key not in results:
        raise BadRequest(unknown_demo_message(settings, key, results))
    if options and "cell" not in options:
        raise BadRequest("a caption and options apply to one cell; say which with :cell:")
    if results[key].demo.is_chapter and "cell" not in options:
        raise BadRequest(f"{key} is a page of its own; link to it, or show one of its cells with :cell:")
    return results[key]


def key_of_path(settings: Settings, results: Mapping[Key, Result], name: str, page_folder: Path) -> Key:
    """Return the key for a path from the page's folder or else from the book's, with or without its suffix."""
    base_paths = (page_folder / name, settings.root / name.lstrip("/"))
    suffixes = ("", ".ipynb", *NOTEBOOK_SIGNS)
    candidates = (settings.name(base_path) + suffix for base_path in base_paths for suffix in suffixes)
    for candidate in candidates:
        for key in (candidate, number_of(Path(candidate))):
            if key is not None and key in results and settings.name(results[key].demo.path) == candidate:
                return key
    if not re.search("[./]", name):
        raise BadRequest(f"the book has no notebook {name!r}; `demo` takes a notebook's number or path")
    return name


def keep_one_cell(settings: Settings, notebook: Any, options: Mapping[str, Any], *, is_executed: bool) -> None:
    """Reduce a notebook to an excerpt. That may reveal a cell that the notebook hides, which nothing has checked for leaks yet."""
    position = notebook.cells.index(find_cell(notebook.cells, options["cell"]))
    earlier_cells = notebook.cells[:position]
    cell = cut_cell(notebook.cells, options, is_executed=is_executed)
    notebook.cells = [cell]
    if cell.cell_type == "code":
        earlier_outputs = [output for earlier_cell in earlier_cells for output in earlier_cell.get("outputs", [])]
        cell.outputs = with_loaders(cell.outputs, earlier_outputs)
    for _, leak in notebook_leaks(notebook, settings.root, settings.leaks):
        raise BadRequest(f"cell {options['cell']}: output shows {leak}")


def cut_cell(cells: list[Any], options: Mapping[str, Any], *, is_executed: bool) -> Any:
    """Return the cell that the options ask for, trimmed to the parts that they show. Raises `BadRequest`."""
    cell = find_cell(cells, options["cell"])
    shown_parts = options.get("show", "both" if EDITABLE in options else "output")
    if shown_parts not in TAGS_TO_SHOW:
        raise BadRequest(f":show: is output, code or both, not {shown_parts!r}")
    if shown_parts == "output" and EDITABLE in options:
        raise BadRequest(":editable: needs the code; leave out `:show: output`")
    tags = [tag for tag in cell.metadata.tags if not HIDING_TAG.fullmatch(tag)]
    if shown_parts == "output":
        tags = [tag for tag in tags if tag != EDITABLE]
    tags += TAGS_TO_SHOW[shown_parts]
    if EDITABLE in options:
        tags.append(EDITABLE)
    cell.metadata.tags = tags
    cell.metadata["mystnb"] = {**cell.metadata.get("mystnb", {}), "remove_code_source": False, "remove_code_outputs": False}
    cell.metadata["mystnb"].pop("figure", None)  # its name would be defined twice
    cell.metadata[CELL_OPTIONS] = {"fig-alt": cell.metadata.get(CELL_OPTIONS, {}).get("fig-alt", "")}  # the page gives the others
    cell.metadata[IS_EXCERPT] = True
    if cell.cell_type != "code" or shown_parts == "code" or not is_executed:
        return cell
    if cell.metadata.get(WITHHELD):
        cell.outputs = [new_output("stream", text=translate("This output is left out, since it could give an answer away."))]
        return cell
    cell.outputs = visible_outputs(cell)
    if any(mime_type.startswith("image/") for output in cell.outputs for mime_type in output.get("data", ())):
        cell.outputs = [output for output in cell.outputs if not is_plot_handle(output)]
    if shown_parts == "output" and not cell.outputs:
        raise BadRequest(f"cell {options['cell']} has no output; `:show: code` shows its code")
    output_number = options.get("output")
    if output_number is not None:
        if not output_number.isdecimal() or not 1 <= int(output_number) <= len(cell.outputs):
            raise BadRequest(f"cell {options['cell']} has no output {output_number!r}; it has {len(cell.outputs)}, counted from 1")
        cell.outputs = [cell.outputs[int(output_number) - 1]]
    return cell


def find_cell(cells: list[Any], selector: str) -> Any:
    """Return the one cell with this tag, or else this position, or else this id or label."""
    cells = [cell for cell in cells if NUMBER in cell.metadata]
    matching_cells = (
        [cell for cell in cells if selector in cell.metadata.tags]
        or [cell for cell in cells if selector == str(cell.metadata[NUMBER])]
        or [cell for cell in cells if selector in (cell.get("id"), cell.metadata.get("id"))]
        or [cell for cell in cells if selector == cell.metadata.get(CELL_OPTIONS, {}).get("label")]
    )
    if not matching_cells:
        tags = ", ".join(sorted({tag for cell in cells for tag in cell.metadata.tags})) or "none"
        labels = ", ".join(filter(None, (cell.metadata.get(CELL_OPTIONS, {}).get("label") for cell in cells)))
        names = f"these tags: {tags}" + (f"; its labels are {labels}" if labels else "")
        raise BadRequest(f"there is no cell {selector!r}; the notebook has cells 1 to {len(cells)}, and {names}")
    if len(matching_cells) > 1:
        raise BadRequest(
            f"{selector!r} names more than one cell: {', '.join(str(cell.metadata[NUMBER]) for cell in matching_cells)}"
        )
    return matching_cells[0]


def is_plot_handle(output: Any) -> bool:
    """Whether an output is the plain value of a cell's last line, such as `[<matplotlib.lines.Line2D at 0x…>]`."""
    return bool(output.output_type == "execute_result" and set(output.data) == {TEXT})
