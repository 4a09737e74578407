"""The `demo` directive: one cell of a notebook, anywhere in the book and any number of times.

    ```{demo} 3
    :cell: histogram
    :name: fig-dice
    Two dice, thrown 1,000 times.
    ```

With a caption it is an ordinary figure, which Sphinx numbers. Without `:cell:` it is the whole notebook, like a marker.
The directive leaves a `Request` in the page, and `stitch` replaces it.
Read next: `render`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from typing import Any, ClassVar

from docutils import nodes
from docutils.parsers.rst import directives
from myst_nb.core.utils import coalesce_streams
from sphinx.util.docutils import SphinxDirective

from bookstitch.leaks import UNSEEN_STDERR_TAGS
from bookstitch.running import NUMBER

OPTIONS: dict[str, Any] = {
    **dict.fromkeys(("cell", "show", "output", "name", "alt"), directives.unchanged),
    "width": directives.length_or_percentage_or_unitless,
    "class": directives.class_option,
}
TAGS_TO_SHOW = {"output": ["remove-input"], "code": ["remove-output"], "both": []}
HIDING = re.compile(r"(remove|hide)[-_](cell|input|output)")


class BadRequest(ValueError):
    """A page asks for something that the notebooks do not have."""


class Request(nodes.General, nodes.Element):
    """The place of a `demo` directive, with its `number`, its `options`, and a `problem` if it has one."""


class Excerpt(SphinxDirective):
    """The `demo` directive."""

    optional_arguments = 1
    final_argument_whitespace = True
    has_content = True
    # Anything is accepted here and judged in `run`: Sphinx would only warn, and build the page without the figure.
    option_spec: ClassVar[dict[str, Any] | None] = defaultdict(lambda: directives.unchanged, cell=directives.unchanged)

    def run(self) -> list[nodes.Node]:
        request = Request(number="".join(self.arguments), options=self.options | ({"caption": True} if self.content else {}))
        self.set_source_info(request)
        for name, value in self.options.items():
            try:
                self.options[name] = OPTIONS[name](value)
            except KeyError:
                request["problem"] = f"the demo directive has no option :{name}:; it has {', '.join(OPTIONS)}, then the caption"
            except ValueError:
                request["problem"] = f":{name}: cannot be {value!r}"
        if "cell" not in self.options or "problem" in request:
            return [request]
        kind = nodes.figure if self.content else nodes.container
        box: nodes.Element = kind("", request, classes=["bookstitch-excerpt", *self.options.get("class", [])])
        self.set_source_info(box)
        self.add_name(box)
        legend = nodes.legend()
        self.state.nested_parse(self.content, self.content_offset, legend)
        if legend.children and isinstance(first := legend[0], nodes.paragraph):
            legend.remove(first)
            box += nodes.caption(first.rawsource, "", *first.children)
            self.set_source_info(box[-1])
        elif legend.children:
            request["problem"] = "a caption must begin with a paragraph; write `1\\.` for a number that does not start a list"
        if legend.children:
            box += legend
        return [box]


def cut(cells: list[Any], options: dict[str, Any], *, executed: bool) -> Any:
    """Return the cell that the options ask for, trimmed to what they show of it. Raises `BadRequest`."""
    cell = find(cells, options["cell"])
    show = options.get("show", "output")
    if show not in TAGS_TO_SHOW:
        raise BadRequest(f":show: is output, code or both, not {show!r}")
    cell.metadata.tags = [tag for tag in cell.metadata.tags if not HIDING.fullmatch(tag)] + TAGS_TO_SHOW[show]
    cell.metadata["mystnb"] = {**cell.metadata.get("mystnb", {}), "remove_code_source": False, "remove_code_outputs": False}
    cell.metadata["mystnb"].pop("figure", None)  # its name would be defined twice
    if cell.cell_type != "code" or show == "code" or not executed:
        return cell
    unseen = {"stderr"} if UNSEEN_STDERR_TAGS.intersection(cell.metadata.tags) else set()
    cell.outputs = coalesce_streams([output for output in cell.outputs if output.get("name") not in unseen])
    if any(mime.startswith("image/") for output in cell.outputs for mime in output.get("data", ())):
        cell.outputs = [output for output in cell.outputs if not is_plot_handle(output)]
    if show == "output" and not cell.outputs:
        raise BadRequest(f"cell {options['cell']} has no output; `:show: code` shows its code")
    if (wanted := options.get("output")) is not None:
        if not wanted.isdecimal() or not 1 <= int(wanted) <= len(cell.outputs):
            raise BadRequest(f"cell {options['cell']} has no output {wanted!r}; it has {len(cell.outputs)}, counted from 1")
        cell.outputs = [cell.outputs[int(wanted) - 1]]
    return cell


def find(cells: list[Any], wanted: str) -> Any:
    """Return the one cell with this tag, or else this position, or else this id."""
    cells = [cell for cell in cells if NUMBER in cell.metadata]
    found = (
        [cell for cell in cells if wanted in cell.metadata.tags]
        or [cell for cell in cells if wanted == str(cell.metadata[NUMBER])]
        or [cell for cell in cells if wanted in (cell.get("id"), cell.metadata.get("id"))]
    )
    if not found:
        tags = ", ".join(sorted({tag for cell in cells for tag in cell.metadata.tags})) or "none"
        raise BadRequest(f"there is no cell {wanted!r}; the notebook has cells 1 to {len(cells)}, and these tags: {tags}")
    if len(found) > 1:
        raise BadRequest(f"{wanted!r} names more than one cell: {', '.join(str(cell.metadata[NUMBER]) for cell in found)}")
    return found[0]


def is_plot_handle(output: Any) -> bool:
    """Whether an output is the plain value of a cell's last line, such as `[<matplotlib.lines.Line2D at 0x…>]`."""
    return bool(output.output_type == "execute_result" and set(output.data) == {"text/plain"})
