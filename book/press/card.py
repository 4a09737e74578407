"""The social card: the book's title above the live figure of its first page."""

from __future__ import annotations

from html import escape
from pathlib import Path

from bookstitch.publishing import pdf
from bookstitch.publishing.contents import Page

CARD = "card.png"
STYLE = """
.social { display: grid; align-content: space-evenly; width: 1200px; height: 630px; padding: 0 60px; overflow: hidden; }
.social > header { display: flex; gap: 44px; align-items: center; }
.social > header b { color: var(--pst-color-primary); font: 700 52px/1 var(--book-sans); letter-spacing: -0.035em; }
.social > header p { margin: 0; font-size: 30px; line-height: 1.25; }
.social .live { margin: 0; zoom: 1.3; }
"""


def draw(site: Path, title: str, summary: str, first: Page) -> None:
    html = pdf.read_page(site, first)
    header = f"<header><b>{escape(title)}</b><p>{escape(summary)}</p></header>"
    card = f'<div class="social">{header}<div class="live">{html.select_one(".live-picture") or ""}</div></div>'
    with pdf.open_tab(site, f"{pdf.html_head({first: html})}<style>{STYLE}</style>", card, "screen") as tab:
        tab.locator(".social").screenshot(path=site / CARD)
