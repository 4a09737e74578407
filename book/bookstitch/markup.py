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
NOT_XML = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


class Markup(str):
    """A string that goes into a page unchanged."""

    __slots__ = ()

    def _repr_html_(self) -> str:
        return str(self)


def tag(name: str, *inner: object, **attributes: object) -> Markup:
    """One element. ``class_`` is the attribute `class`, ``aria_label`` is `aria-label`; an attribute that is None is left out."""
    given = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{escaped(value)}"' for key, value in attributes.items() if value is not None
    )
    if name in VOID:
        return Markup(f"<{name}{given}/>")
    return Markup(f"<{name}{given}>{''.join(one if isinstance(one, Markup) else escaped(one) for one in inner)}</{name}>")


def escaped(value: object) -> str:
    """Make text safe for HTML, even inside quotes. Characters that no page can hold become question marks."""
    return escape(NOT_XML.sub("?", str(value)))
