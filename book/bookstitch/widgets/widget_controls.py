"""The HTML for a standard widget without children. A control is disabled, until `recorded.js` finds that it has an axis."""

from __future__ import annotations

import json
import math
import re
from typing import Any

from bookstitch.formulas import TYPESET, with_formulas
from bookstitch.markup import Markup, escaped, tag
from bookstitch.messages import translate
from bookstitch.raw_html import balance_tags
from bookstitch.widgets.trees import BUTTONS, MENUS, NUMBER_SLIDERS, PROGRESS_BARS, RANGES, SLIDERS, SWITCHES, Tree

PORTABLE_FORMAT = re.compile(r"\+?,?(d|\.\d\d?[ef%])")  # Jupyter's formats are d3's; these mean the same in Python
DEFAULT_FORMAT = ".2f"  # not followed, since it would show 0.001 and 0.002 alike


def words(text: str, *, is_html: bool = False) -> Markup:
    """Return a label, with its formulas marked for MathJax."""
    html = with_formulas(text, balance_tags if is_html else escaped)
    return tag("span", html, class_=TYPESET if "\\(" in text or "\\[" in text else None)


def html_of(widget: Tree) -> Markup:
    kind = widget["kind"]
    state = widget["state"]
    name = state.get("description", "")
    if kind in BUTTONS or (kind == "Play" and "axis" not in widget):
        return tag("button", words(name or "▶"), type="button", disabled="")
    if kind in ("Label", "HTML", "HTMLMath", "Valid"):
        text = ("✓" if state.get("value") else "✗") if kind == "Valid" else state.get("value", "")
        return tag("div", words(name), " ", words(text, is_html=kind != "Label"))
    attributes = {"aria_label": name.replace("$", "").replace("\\", "") or translate("Value")}
    if kind in PROGRESS_BARS:
        low = state.get("min", 0)
        field = tag("progress", value=state.get("value", 0) - low, max=state.get("max", 100) - low, **attributes)
    else:
        # A browser must not restore a position after a reload: the result beside it would be the first one.
        field = field_html(widget, {**attributes, "data_axis": widget.get("axis"), "disabled": "", "autocomplete": "off"})
    return tag("label", words(name), field, class_="bookstitch-control")


def field_html(control: Tree, attributes: dict[str, Any]) -> Markup:
    kind = control["kind"]
    state = control["state"]
    value = value_of(control)
    values = control.get("values", [value])
    if kind in SWITCHES:
        return tag("input", type="checkbox", checked="" if value else None, **attributes)
    if kind in MENUS:
        if kind != "Dropdown" and "values" not in control:  # a reader cannot open a disabled menu
            values = range(len(state.get("_options_labels", ())))
            attributes = {**attributes, "size": len(values) or None}
        options = [tag("option", label_of(control, option), selected="" if option == value else None) for option in values]
        return tag("select", *options, **attributes)
    if kind == "Textarea":
        return tag("textarea", label_of(control, value), placeholder=state.get("placeholder"), **attributes)
    if kind not in SLIDERS:
        return tag("input", type="text", value=label_of(control, value), placeholder=state.get("placeholder"), **attributes)
    if "values" in control:
        labels = json.dumps([label_of(control, option) for option in values])
        scale = {"max": len(values) - 1, "value": values.index(value), "data_labels": labels}
    elif kind == "FloatLogSlider":
        scale = {"min": state.get("min", 0), "max": state.get("max", 4), "value": math.log(value, state.get("base", 10))}
    else:
        top = len(state["_options_labels"]) - 1 if "_options_labels" in state else state.get("max", 100)
        scale = {"min": state.get("min", 0), "max": top, "value": value}
    label = label_of(control, value)
    slider = tag("input", type="range", step=1 if "values" in control else "any", aria_valuetext=label, **scale, **attributes)
    return Markup(slider + tag("span", label, class_="bookstitch-readout"))


def value_of(control: Tree) -> Any:
    """JupyterLab does not save a value that is the default."""
    kind = control["kind"]
    default = int(kind == "FloatLogSlider") if kind in {*NUMBER_SLIDERS, "SelectionSlider", "IntText", "FloatText"} else None
    return control["state"].get("index", control["state"].get("value", default))


def label_of(control: Tree, value: Any) -> str:
    kind = control["kind"]
    if value is None or kind == "Password":
        return ""
    if isinstance(value, list):
        return (" \N{EN DASH} " if kind in RANGES else ", ").join(label_of(control, item) for item in value)
    if isinstance(value, dict):  # JavaScript counts months from 0
        day = f"{value['year']}-{value['month'] + 1:02}-{value['date']:02}" if "year" in value else ""
        clock = f"{value['hours']:02}:{value['minutes']:02}" if "hours" in value else ""
        return f"{day} {clock}".strip()
    if "_options_labels" in control["state"]:
        return str(control["state"]["_options_labels"][value])
    number_format = str(control["state"].get("readout_format"))
    if isinstance(value, int | float) and number_format != DEFAULT_FORMAT and PORTABLE_FORMAT.fullmatch(number_format):
        return format(value, number_format.replace("d", ".0f"))
    if isinstance(value, float):
        return format(value, ".5g" if kind == "FloatLogSlider" else ".9g")
    return str(value)
