"""Finds the expressions that a cell's prose quotes with `{eval}`.

Their values are kept in the cell's metadata, under `VALUES`, in the form in which JupyterLab MyST saves them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

VALUES = "user_expressions"  # in a cell's metadata: a list of {"expression": …, "result": …}
QUOTED_VALUE = re.compile(r"\{(?:eval|demo)\}`[^`]+`")
ADMONITION = re.compile(r"\s*<div[^>]*admonition")  # MyST can read its content as Markdown
LISTINGS = ("{code", "{sourcecode", "{raw", "{math")  # the directives whose content is not Markdown


def expressions_in(text: str) -> list[str]:
    """Return each expression once, but none that a listing or a comment only shows.

    >>> expressions_in("It takes {eval}`steps` steps, as ``{eval}`rolls` `` shows.")
    ['steps']
    """
    return list(dict.fromkeys(parse(text))) if "{eval" in text else []


def read_price(state: Any, silent: bool) -> bool:
    """An inline rule of markdown-it: a dollar before a quoted value opens no formula."""
    if not state.src.startswith(("${eval}`", "${demo}`"), state.pos):
        return False
    if not silent:
        state.pending += "$"
    state.pos += 1
    return True


def results_in(cell: Any) -> list[dict[str, Any]]:
    return [value["result"] for value in cell.get("metadata", {}).get(VALUES, ())]


def parse(text: str) -> Iterator[str]:
    # A bar divides a table's row, except in a formula of a notebook. So the rows are also read as paragraphs.
    for block in [*parser().parse(text), *(parser(has_tables=False).parse(text) if "|" in text else ())]:
        roles = (token for token in block.children or () if token.type == "myst_role")
        yield from (role.content for role in roles if role.meta["name"] == "eval")
        name, _, argument = block.info.strip().partition("}")
        if name in ("{eval", "{eval:figure"):
            yield argument.strip()
        is_directive = block.type == "colon_fence" or (block.type == "fence" and name.startswith("{"))
        if is_directive and name.startswith(LISTINGS):
            yield from parse("\n".join(re.findall(r"(?m)^:?caption:(.*)", block.content)))
        elif is_directive:
            yield from parse(argument)
            yield from parse(block.content)
        elif block.type == "html_block" and ADMONITION.match(block.content):
            yield from parse(re.sub(r"(?m)</?(?:div|p)\b[^>]*>|^[ \t]+", "", block.content))


@cache
def parser(*, has_tables: bool = True) -> Any:
    """It knows every syntax of MyST that indents or hides prose. A book that has not enabled one loses nothing by that."""
    from markdown_it import MarkdownIt
    from mdit_py_plugins import colon_fence, deflist, field_list, footnote, myst_blocks, myst_role

    markdown = (
        MarkdownIt().enable(["table"] if has_tables else []).use(myst_role.myst_role_plugin).use(myst_blocks.myst_block_plugin)
    )
    markdown.use(colon_fence.colon_fence_plugin).use(deflist.deflist_plugin).use(field_list.fieldlist_plugin)
    return markdown.use(footnote.footnote_plugin).disable("footnote_tail")  # it drops a footnote to which another cell refers
