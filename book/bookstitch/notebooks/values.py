"""Gives each `{eval}` its value. The run has a hidden *value cell* for each expression, right after the cell that quotes it.

A value is known by its `Place`, which no edit of the prose around the expression changes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import nbformat

from bookstitch.notebooks.cell_options import NUMBER, OPTIONS
from bookstitch.prose.expressions import VALUES, expressions_in

PLACE = "bookstitch_place"  # in a value cell's metadata


class Place(NamedTuple):
    code_cell_count: int  # how many cells with code run before the expression
    expression: str


def places_by_cell(cells: list[Any]) -> Iterator[tuple[Any, list[Place]]]:
    """Yield each cell, with the expressions in its prose, or in the caption or the alt text of its output."""
    code_cell_count = 0
    for cell in cells:
        prose = cell["source"] if cell["cell_type"] == "markdown" else ""
        if cell["cell_type"] == "code":
            code_cell_count += bool(cell["source"].strip())
            prose = caption_of(cell.get("metadata", {}))
        yield cell, [Place(code_cell_count, expression) for expression in expressions_in(prose)]


def caption_of(metadata: Any) -> str:
    myst_nb_options = metadata.get("mystnb")
    figure_options = myst_nb_options.get("figure") if isinstance(myst_nb_options, dict) else None
    all_options = [options for options in (metadata.get(OPTIONS), figure_options) if isinstance(options, dict)]
    texts = [options[name] for options in all_options for name in ("caption", "fig-alt", "lst-cap") if name in options]
    texts += [text for options in all_options for text in options.get("subcaptions", ())]
    return "\n\n".join(map(str, texts))


def places_in(cells: list[Any]) -> list[Place]:
    return list(dict.fromkeys(place for _, places in places_by_cell(cells) for place in places))


def add_value_cells(notebook: Any, *, is_python: bool) -> None:
    """A value cell may fail without ending the run: the page that quotes it reports that."""
    all_cells = []
    added_places: set[Place] = set()
    for cell, places in places_by_cell(notebook.cells):
        all_cells.append(cell)
        for place in places:
            if place not in added_places:
                added_places.add(place)
                # As a cell's last line, the expression would replace the `_` that the next cell may use.
                source = f'__import__("IPython").display.display(({place.expression}\n))' if is_python else place.expression
                tags = [*(tag for tag in cell.metadata.tags if tag in ("remove-cell", "remove_cell")), "raises-exception"]
                metadata = {NUMBER: cell.metadata[NUMBER], "tags": tags, PLACE: list(place)}
                all_cells.append(nbformat.v4.new_code_cell(source, metadata=metadata))
    notebook.cells = all_cells


def take_value_cells(notebook: Any) -> None:
    """After a run, move the result of each value cell into the cells that quote it."""
    value_cells = [cell for cell in notebook.cells if PLACE in cell.metadata]
    notebook.cells = [cell for cell in notebook.cells if PLACE not in cell.metadata]
    results = [(*cell.metadata[PLACE], result_of(cell.outputs)) for cell in value_cells if cell.outputs or cell.execution_count]
    set_values(notebook, results)


def result_of(outputs: list[Any]) -> dict[str, Any]:
    for output in reversed(outputs):
        if output.get("output_type") == "error":
            return {"status": "error", "ename": output["ename"], "evalue": output["evalue"], "traceback": []}
        if output.get("data") and output["data"] != {"text/plain": "None"}:
            return {"status": "ok", "data": output["data"], "metadata": output.get("metadata", {})}
    return {"status": "error", "ename": "ValueError", "evalue": "its value is None", "traceback": []}


def stored_values(notebook: Any) -> list[Any]:
    """Return each place that has a result, followed by that result."""
    return [
        [*place, value["result"]]
        for cell, places in places_by_cell(notebook.cells)
        for place in places
        for value in cell.metadata.get(VALUES, ())
        if value["expression"] == place.expression
    ]


def set_values(notebook: Any, results: list[Any]) -> None:
    """The reverse of `stored_values`."""
    result_by_place = {Place(code_cell_count, expression): result for code_cell_count, expression, result in results}
    for cell, places in places_by_cell(notebook.cells):
        if values := [
            {"expression": each.expression, "result": result_by_place[each]} for each in places if each in result_by_place
        ]:
            cell.metadata[VALUES] = values
