"""Turns each tab into an open dropdown, since paper cannot switch tabs.

A handout then treats a tab as it does a dropdown (`printed_solutions`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bs4 import BeautifulSoup, Tag

UNCHOSEN = "unchosen-tab"  # the class of a tab that the page hides at first
CLASSES_OF_TABS = {"sd-tab-label", "sd-tab-content", "tab-label", "tab-content", "sphinx-tabs-tab", "sphinx-tabs-panel"}


def unfold_tabs(soup: BeautifulSoup, article: Tag) -> None:
    for label, panel, is_chosen in list(find_tabs(article)):
        classes = ["printed-tab", "" if is_chosen else UNCHOSEN, *authors_classes(label)]
        dropdown = panel.wrap(soup.new_tag("details", attrs={"class": " ".join(classes)}))
        dropdown.insert(0, label)
        label.name = "summary"
        del label["class"]
        panel["class"] = " ".join(authors_classes(panel))
        del panel["hidden"]


def authors_classes(element: Tag) -> list[str]:
    return [name for name in element.get_attribute_list("class") if name and name not in CLASSES_OF_TABS]


def find_tabs(article: Tag) -> Iterator[tuple[Tag, Tag, bool]]:
    """Yield each tab's label and panel, and whether the page shows that tab at first."""
    for panel in article.select(":is(.sd-tab-set, .tab-set) > input + label + div"):  # sphinx-design and sphinx-inline-tabs
        label, radio = panel.find_previous_siblings(["label", "input"], limit=2)
        yield label, panel, radio.has_attr("checked")
    for label in article.select(".sphinx-tabs-tab"):
        if named_panel := label.find_next("div", id=str(label.get("aria-controls"))):
            yield label, named_panel, label.get("aria-selected") == "true"
    for figure in article.select(".durable-tabs"):  # `durable.notebook.tabs`
        for label, panel in zip(figure.select(":scope > form > label"), figure.select(":scope > div"), strict=False):
            yield label, panel, bool(label.select("input[checked]"))
