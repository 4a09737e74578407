"""Retakes the README's pictures from the built book: `python tests/book/readme_pictures.py`."""

from __future__ import annotations

import io
from pathlib import Path

from bookstitch.publishing import pdf
from PIL import Image, ImageOps
from playwright.sync_api import sync_playwright

REPOSITORY = Path(__file__).resolve().parents[2]
CHAPTERS = REPOSITORY / "_build/html/book/chapters"
PICTURES = REPOSITORY / "book/figures/readme"
FRAME_MS = 3000  # long enough to read a caption
MARGIN = 20
CARDS_IN_A_ROW = 5


def visit(page, name, style=""):
    page.goto((CHAPTERS / f"{name}.html").as_uri())
    page.add_style_tag(content=".bd-header-article, #pst-back-to-top { display: none !important }" + style)
    page.evaluate("document.fonts.ready")


def photograph(element):
    """Return the element with a margin in the page's own colour."""
    paper = element.evaluate("getComputedStyle(document.body).backgroundColor")
    return ImageOps.expand(Image.open(io.BytesIO(element.screenshot())).convert("RGB"), MARGIN, paper)


def with_palette(picture):
    """Return the picture in 256 colours, which takes a third of the bytes."""
    return picture.quantize(method=Image.Quantize.FASTOCTREE)


def take_demo(page):
    """A page is too tall for the README's first screen, so the title and the workflow go beside the figure."""
    layout = """
        #picture { display: grid; grid-template-columns: 1fr 1fr; gap: 0 3rem; align-items: center; width: 1440px }
        #picture .book-opening { grid-area: 1 / 2 / 3 }
        #picture .cell_input { zoom: 1.5 }
        #picture > *, #picture :is(.steps, :has(.steps), :has(pre)) { margin: 0 }"""
    visit(page, "demonstrations/04-durable-counter", layout)
    workflow = page.locator(".cell_input", has_text="@durable.workflow").first
    picture = gather(page.locator("article h1, .book-opening").or_(workflow))
    with_palette(photograph(picture)).save(PICTURES / "demo.png", optimize=True)


def take_cards(page):
    layout = f"""
        #picture {{ display: grid; grid-template-columns: repeat({CARDS_IN_A_ROW}, 340px); gap: 1rem; width: fit-content }}
        #picture > * {{ display: grid; grid-row: span 2; grid-template: subgrid / minmax(0, 1fr); gap: 0; margin: 0 }}
        #picture > * > p:last-child {{ display: none }}"""
    visit(page, "07-demonstrations", layout)
    with_palette(photograph(gather(page.locator(".bookstitch-card")))).save(PICTURES / "cards.png", optimize=True)


def gather(elements):
    """Move the elements into one box, where the article's styles apply and no sidebar narrows it, and return that box."""
    elements.evaluate_all("""elements => {
        const box = Object.assign(document.createElement("div"), { id: "picture" });
        box.append(...elements);
        document.body.replaceChildren(document.querySelector(".bd-article"));
        document.querySelector(".bd-article").prepend(box);
    }""")
    return elements.page.locator("#picture")


def take_film(page):
    visit(page, "demonstrations/13-node-failure")
    film = page.locator(".book-opening .steps").first
    slider = film.get_by_role("slider")
    frames = []
    for position in range(int(slider.get_attribute("min")), int(slider.get_attribute("max")) + 1):
        slider.fill(str(position))
        slider.blur()
        frames.append(with_palette(photograph(film)))
    frames[0].save(PICTURES / "film.gif", save_all=True, append_images=frames[1:], duration=FRAME_MS, loop=0)


def main():
    if not CHAPTERS.exists():
        raise SystemExit("the book is not built yet: run `nox -s book` first")
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=pdf.chromium()) as browser:
        page = browser.new_page(viewport={"width": 1920, "height": 1200}, device_scale_factor=1.25, reduced_motion="reduce")
        take_demo(page)
        take_cards(page)
        take_film(page)


if __name__ == "__main__":
    main()
