"""Turns each tab into an open dropdown, since paper cannot switch tabs.

A handout then treats a tab as it does a dropdown (`printed_solutions`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from bs4 import BeautifulSoup, Tag

RADIO_TABS = ":is(.sd-tab-set, .tab-set) > input + label"  # of sphinx-design and sphinx-inline-tabs
BUTTON_TABS = ".sphinx-tabs-tab"
HIDING_CLASSES = {"sd-tab-content", "tab-content", "sphinx-tabs-panel"}


def unfold_tabs(soup: BeautifulSoup, article: Tag) -> None:
    for label, panel in list(labels_and_panels(article)):
        dropdown = panel.wrap(soup.new_tag("details", attrs={"class": "printed-tab"}))
        dropdown.insert(0, label)
        label.name = "summary"
        label["class"] = ""
        panel["class"] = " ".join(name for name in panel.get_attribute_list("class") if name not in HIDING_CLASSES)
        del panel["hidden"]


def labels_and_panels(article: Tag) -> Iterator[tuple[Tag, Tag]]:
    for label in article.select(RADIO_TABS):
        if panel := label.find_next_sibling("div"):
            yield label, panel
    for label in article.select(BUTTON_TABS):
        if panel := label.find_next("div", id=str(label.get("aria-controls"))):
            yield label, panel
