"""Finds the addresses in a notebook's raw HTML, so that the files behind them can go into the site.

Read next: `stitch`.
"""

from __future__ import annotations

import html
import re
from collections.abc import Callable

NOT_RELATIVE = re.compile(r"$|/|[a-z][a-z0-9+.-]*:", re.IGNORECASE)
TAG = re.compile(r"""(?P<tag><[a-z](?:"[^"]*"|'[^']*'|[^<>"'])*+>)|<!--.*?-->""", re.IGNORECASE | re.DOTALL)
SRCSET = re.compile(r"""(?<=\ssrcset=["'])(?!data:)[^"']*""", re.IGNORECASE)
ADDRESS = re.compile(r"""(\s(?:src|href|poster|data)\s*=\s*["']?)((?<=")[^"#?]*|(?<=')[^'#?]*|[^\s>#?]*)""", re.IGNORECASE)


def readdressed(text: str, replacement: Callable[[str], str | None]) -> str:
    """Return HTML with each relative address replaced. An address stays if its replacement is None."""

    def address(found: re.Match[str]) -> str:
        name = html.unescape(found[2])
        return found[0] if NOT_RELATIVE.match(name) else found[1] + (replacement(name) or found[2])

    def tag(found: re.Match[str]) -> str:
        if not found["tag"]:
            return found[0]
        return SRCSET.sub(lambda names: re.sub(r"(^\s*|,\s*)([^\s,]+)", address, names[0]), ADDRESS.sub(address, found[0]))

    return TAG.sub(tag, text)
