"""Reads a widget from Jupyter's flat table of models into a tree, which has all that a page needs and refers to nothing else.

A tree is JSON, since results store it. Each node has a `kind`, a `state` and `children`; a widget's node has its model's `id` too.
The kind is the name of a standard widget, such as `IntSlider`, or one of these:

- `Shown` is an ordinary output, and its state is that output.
- `Scripted` needs Jupyter's script, and `Missing` was not saved.
- `Recorded` changes with the controls. Its children are its variants, and `variant_by_state` chooses among them.
"""

from __future__ import annotations

import copy
import json
import re
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from functools import reduce
from operator import getitem
from typing import Any

from bookstitch.markup import tag

WIDGET_STATE = "application/vnd.jupyter.widget-state+json"

Tree = dict[str, Any]
Models = Mapping[str, Any]  # by id

WIDGET_VIEW = "application/vnd.jupyter.widget-view+json"
PLOTLY = "application/vnd.plotly.v1+json"
FINDINGS = "bookstitch_widget"  # in the metadata of an output that shows a widget: what the run found out (see `client`)
REFERENCE = "IPY_MODEL_"  # followed by an id

NUMBER_SLIDERS = {"IntSlider", "FloatSlider", "FloatLogSlider", "BoundedIntText", "BoundedFloatText", "Play"}
SLIDERS = {*NUMBER_SLIDERS, "SelectionSlider"}
MENUS = {"Dropdown", "RadioButtons", "Select", "ToggleButtons"}
SWITCHES = {"Checkbox", "ToggleButton"}
BUTTONS = {"Button", "FileUpload"}
RANGES = {"IntRangeSlider", "FloatRangeSlider", "SelectionRangeSlider"}
FIELDS = {"Text", "Textarea", "Password", "Combobox", "IntText", "FloatText", "ColorPicker", "SelectMultiple"}
FIELDS |= {"DatePicker", "Time", "Datetime", "NaiveDatetime", "TagsInput", "ColorsInput", "FloatsInput", "IntsInput"}
CONTROLS = SLIDERS | MENUS | SWITCHES | BUTTONS | RANGES | FIELDS
FOLDERS = {"Tab", "Accordion"}
BOXES = {"Box", "HBox", "VBox", "GridBox", "Stack", "Output", *FOLDERS}
MEDIA = {"Image", "Audio", "Video"}
PROGRESS_BARS = {"IntProgress", "FloatProgress", "Progress"}
STANDARD = {"Label", "HTML", "HTMLMath", "Valid", *CONTROLS, *BOXES, *MEDIA, *PROGRESS_BARS}
SLIDER_TRAITS = ("min", "max", "step", "base", "readout_format")
SHOWN_TRAITS = ("description", "value", "index", "_options_labels", "disabled", "placeholder", *SLIDER_TRAITS)
SHOWN_TRAITS_OF_BOXES = ("titles", "_titles", "selected_index", "_dom_classes")


def node(kind: str, state: Mapping[str, Any] | None = None, children: Iterable[Tree] = ()) -> Tree:
    return {"kind": kind, "state": dict(state or {}), "children": list(children)}


def shown(data: dict[str, Any]) -> Tree:
    return node("Shown", {"output_type": "display_data", "data": data, "metadata": {}})


def walk(tree: Tree) -> Iterator[Tree]:
    yield tree
    for child in tree["children"]:
        yield from walk(child)


def find(tree: Tree, *kinds: str) -> list[Tree]:
    return [part for part in walk(tree) if part["kind"] in kinds]


def ids_in(tree: Tree) -> set[str]:
    return {part["id"] for part in walk(tree) if "id" in part}


def enabled_controls(tree: Tree) -> list[Tree]:
    return [control for control in find(tree, *CONTROLS) if not control["state"].get("disabled")]


def errors_in(tree: Tree) -> list[dict[str, Any]]:
    return [part["state"] for part in find(tree, "Shown") if part["state"]["output_type"] == "error"]


def is_view(output: Mapping[str, Any]) -> bool:
    return isinstance(output.get("data", {}).get(WIDGET_VIEW), dict)


def of_output(output: Mapping[str, Any], models: Models, ancestors: tuple[str, ...] = ()) -> Tree:
    """Return the tree of any output. The child of a `Scripted` or `Missing` widget is the picture or HTML that came with it."""
    if not is_view(output):
        return node("Shown", output)
    tree = of_model(str(output["data"][WIDGET_VIEW].get("model_id")), models, ancestors)
    useful_types = ("image/", PLOTLY, "text/html") if tree["kind"] == "Missing" else ("image/",)
    stand_in = {mime_type: value for mime_type, value in output["data"].items() if mime_type.startswith(useful_types)}
    if stand_in and tree["kind"] in ("Scripted", "Missing"):
        tree["children"] = [shown(stand_in)]
    return tree


def of_model(model_id: str, models: Models, ancestors: tuple[str, ...] = ()) -> Tree:
    if model_id not in models or model_id in ancestors:
        return node("Missing")
    model = models[model_id]
    state = model["state"]
    kind = str(model.get("model_name")).removesuffix("Model")
    ancestors = (*ancestors, model_id)
    layout = models.get(str(state.get("layout")).removeprefix(REFERENCE), {}).get("state", {})
    if layout.get("display") == "none" or layout.get("visibility") == "hidden":
        tree = node("Box")
    elif is_plotly_figure(model):
        tree = shown({PLOTLY: plotly_figure(model), "text/plain": "(a figure)"})
    elif kind not in STANDARD or not str(model.get("model_module")).startswith("@jupyter-widgets/"):
        tree = node("Scripted")
    elif kind in MEDIA:
        tree = medium(kind, model)
    else:
        children = [of_output(output, models, ancestors) for output in state.get("outputs", ())]
        children += [of_model(child.removeprefix(REFERENCE), models, ancestors) for child in state.get("children", ())]
        traits = SHOWN_TRAITS_OF_BOXES if kind in BOXES else SHOWN_TRAITS
        tree = node(kind, {trait: state[trait] for trait in traits if trait in state}, children)
    return {**tree, "id": model_id}


def medium(kind: str, model: Mapping[str, Any]) -> Tree:
    """Return the output that shows an `Image`, an `Audio` or a `Video`."""
    content = next((buffer["data"] for buffer in model.get("buffers", ())), "")
    default_format = {"Image": "png", "Audio": "mp3", "Video": "mp4"}[kind]
    mime_type = f"{kind.lower()}/{model['state'].get('format', default_format)}".replace("jpg", "jpeg")
    size = {side: model["state"][side] for side in ("width", "height") if model["state"].get(side)}
    if not content:
        return node("Box")
    if mime_type in ("image/png", "image/jpeg", "image/gif"):
        picture = shown({mime_type: content})
        picture["state"]["metadata"][mime_type] = size
        return picture
    address = b64decode(content).decode() if mime_type.endswith("/url") else f"data:{mime_type};base64,{content}"
    html = tag("img", src=address, alt="", **size) if kind == "Image" else tag(kind.lower(), src=address, controls="", **size)
    return shown({"text/html": str(html), "text/plain": ""})


def is_plotly_figure(model: Mapping[str, Any]) -> bool:
    """Whether a model is a `FigureWidget`. From Plotly 6 on, that is an anywidget."""
    return "plotly" in str(model.get("model_module")) or "_widget_data" in model["state"]


def plotly_figure(model: Mapping[str, Any]) -> dict[str, Any]:
    state = copy.deepcopy(model["state"])
    for buffer in model.get("buffers", ()):  # Jupyter saves NumPy's arrays apart
        array = reduce(getitem, buffer["path"][:-1], state)
        array.update(bdata=buffer["data"], shape=",".join(map(str, array["shape"])))
    prefix = "_widget_" if "_widget_data" in state else "_"
    return {"data": state.get(f"{prefix}data", []), "layout": state.get(f"{prefix}layout", {})}


def browser_links(models: Models) -> list[tuple[tuple[str, str], tuple[str, str]]]:
    """Return the source and the target of each direction of each `jslink`. Each end is a widget's id and a trait."""
    links = []
    for model in filter(is_link, models.values()):
        ends = (model["state"]["source"], model["state"]["target"])
        source, target = ((reference.removeprefix(REFERENCE), trait) for reference, trait in ends)
        links.append((source, target))
        if model["model_name"] == "LinkModel":
            links.append((target, source))
    return links


def is_link(model: Mapping[str, Any]) -> bool:
    has_ends = all(model.get("state", {}).get(end) for end in ("source", "target"))
    return has_ends and model.get("model_name") in ("LinkModel", "DirectionalLinkModel")


def models_needed(widget_ids: Iterable[str], models: Models) -> dict[str, Any]:
    """Return the models that Jupyter's script needs in order to draw these widgets, and to link them."""

    def references(model_id: str) -> set[str]:
        return set(re.findall(rf'(?:{REFERENCE}|anywidget:|"model_id": ")([\w-]+)', json.dumps(models[model_id])))

    ends_by_link = {model_id: references(model_id) for model_id, model in models.items() if is_link(model)}
    needed_ids: set[str] = set()
    found_ids = set(widget_ids)
    while new_ids := (found_ids & models.keys()) - needed_ids:
        needed_ids |= new_ids
        found_ids = {link_id for link_id, ends in ends_by_link.items() if ends & new_ids}.union(*map(references, new_ids))
    return {model_id: model for model_id, model in models.items() if model_id in needed_ids}


def widget_models(notebook: dict[str, Any]) -> dict[str, Any]:
    """Return the widgets of a notebook by id. Colab saves them without the `state` wrapper that Jupyter adds."""
    saved_state = notebook.get("metadata", {}).get("widgets", {}).get(WIDGET_STATE, {})
    return dict(saved_state.get("state", saved_state))
