"""Markup that no string can break: `tag` escapes anything that is not already markup.

    >>> tag("b", "1 < 2")
    '<b>1 &lt; 2</b>'
    >>> tag("p", tag("b", "once"), " & for all", class_="said")
    '<p class="said"><b>once</b> &amp; for all</p>'

It is for the pictures of figures: a browser reads the result as HTML, and the build as XML, to check it.
"""

from __future__ import annotations

import re
from html import escape

VOID = frozenset({"br", "hr", "img", "input", "wbr"})  # the elements that have no closing tag
NOT_XML = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


class Markup(str):
    """A string of HTML that goes into a page as it is, without being escaped."""

    __slots__ = ()

    def _repr_html_(self) -> str:
        return str(self)


def tag(name: str, *inner: object, **attributes: object) -> Markup:
    """Return the markup of one HTML or SVG element, with the tag ``name`` and the children ``inner``. Keywords become attributes:
    ``class_`` gives ``class``, and ``aria_label`` gives ``aria-label``. An attribute that is None is left out."""
    attributes_html = ""
    for keyword, value in attributes.items():
        if value is not None:
            attribute_name = keyword.rstrip("_").replace("_", "-")
            attributes_html += f' {attribute_name}="{escaped(value)}"'
    if name in VOID:
        return Markup(f"<{name}{attributes_html}/>")
    inner_html = "".join(child if isinstance(child, Markup) else escaped(child) for child in inner)
    return Markup(f"<{name}{attributes_html}>{inner_html}</{name}>")


def escaped(value: object) -> str:
    """Make text safe for HTML, even inside quotes. Characters that no page can hold become question marks."""
    return escape(NOT_XML.sub("?", str(value)))
