"""The rules of `reading` tell a page that keeps them from one that does not. `test_browser` applies them to the built book."""

from __future__ import annotations

import pytest

pytest.importorskip("bs4", reason="the extra `book` is not installed")

from reading import SCEPTIC, faults

NAMED = "<code>test_it</code>"


def listing(lines: int) -> str:
    return "<pre>" + "pass\n" * lines + "</pre>"


def folded(title: str, content: str) -> str:
    return f"<details><summary><span>{title}</span></summary><div>{content}</div></details>"


PAGES = {
    "eight minutes": ("word " * 8 * 230, []),
    "nine minutes": ("word " * 9 * 230, ["it takes 9.0 minutes to read"]),
    "a table is slower": (f"<table>{'word ' * 9 * 180}</table>", ["it takes 9.0 minutes to read"]),
    "folded words": (folded("Answer", "word " * 9 * 230), []),
    "code is slower too": (listing(9 * 180), ["it takes 9.0 minutes to read"]),
    "a test for the sceptic": (folded(SCEPTIC, NAMED), []),
    "a test in another box": (folded("Answer", NAMED), ["test_it is named outside the sceptic's box"]),
}


@pytest.mark.parametrize(("content", "expected"), PAGES.values(), ids=PAGES)
def test_readability_check_counts_only_visible_content(content: str, expected: list[str]) -> None:
    assert list(faults(f"<nav>not read</nav><article>{content}</article>")) == expected
