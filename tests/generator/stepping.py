"""Steps through the figures of a page in Chromium, as a reader would.

with chromium() as browser:
    page = opened(browser, figure.html, width=390, dark=True)
    step_through(page)
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

PAGE = """<!doctype html><html lang="en"><meta charset="utf-8"><title>Figures</title>
<style>:root{color-scheme:light dark}body{font-family:system-ui;max-width:46rem;margin:16px auto;padding:0 16px}
@media screen{body{color:light-dark(#222,#e4e2dd);background:light-dark(#fdfcf8,#16171a)}}</style><main>%s</main></html>"""

STEPPABLE = ".steps:not([inert] *)"  # not the thumbnail on a demo's card

# Ends the motions, and describes the frame on show.
AT_REST = """figure => {
  figure.getAnimations({subtree: true}).filter(one => one.effect.getTiming().iterations < Infinity).forEach(one => one.finish());
  const frames = [...figure.querySelectorAll(".steps-frame")];
  const shown = frames.filter(one => one.checkVisibility({visibilityProperty: true}));
  const top = figure.getBoundingClientRect(), [frame] = shown;
  const look = one => {
    const {x, y} = one.getBoundingClientRect(), {opacity, visibility} = getComputedStyle(one);
    return [one.dataset.key, x - top.x, y - top.y, opacity, visibility];
  };
  return {
    shown: shown.map(one => frames.indexOf(one) + 1),
    caption: frame.lastElementChild.textContent,
    keyed: [...frame.querySelectorAll("[data-key]")].flatMap(look),
    buttons: figure.querySelector("bookstitch-steps").getBoundingClientRect().y - top.y,
    overflow: frame.scrollWidth - frame.clientWidth,
  };
}"""


@contextmanager
def chromium() -> Iterator[Any]:
    """The machine's Chromium. The test is skipped if there is none."""
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    if program is None:
        pytest.skip("there is no Chromium on this machine (Debian: apt-get install chromium)")
    sync_api = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed")
    with (
        sync_api.sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=program, args=["--disable-gpu"]) as it,
    ):
        yield it


def opened(browser: Any, html: str, *, width: int = 800, dark: bool = False, **options: Any) -> Any:
    """Return a page that shows some figures, in the book's colours."""
    page = browser.new_page(viewport={"width": width, "height": 900}, color_scheme="dark" if dark else "light", **options)
    page.set_content(PAGE % html)
    return page


def violations(page: Any, selector: str) -> list[str]:
    """Return what axe finds in a part of the page."""
    if not page.evaluate("'axe' in window"):
        package = pytest.importorskip("axe_playwright_python", reason="the package axe-playwright-python is not installed")
        page.evaluate((Path(package.__file__).parent / "axe.min.js").read_text("utf8"))
    # axe's preload would fetch a style sheet's @import from beside the page, where there is none
    found = page.evaluate("selector => axe.run(selector, {resultTypes: ['violations'], preload: false})", selector)["violations"]
    return [f"{rule['id']}: {node['html'][:120]}: {node['failureSummary']}" for rule in found for node in rule["nodes"]]


def violations_in_all_frames(page: Any) -> list[str]:
    """Lay every figure out as a strip, and return what axe finds. On a long page, this is far quicker than a run for each frame."""
    page.add_style_tag(
        content=".steps .steps-frame { grid-area: auto !important; visibility: visible !important; opacity: 1 !important }"
    )
    return violations(page, ".steps")


def step_through(page: Any, *, axe: bool = True, pictures: Path | None = None) -> list[list[str]]:
    """Step every figure of an open page to its end and back, and return the captions of each.

    Fails unless each frame is shown alone, fits its width, passes axe, and looks the same in both directions. With ``pictures``,
    that folder gets a screenshot of every frame.
    """
    errors: list[object] = []
    page.on("pageerror", lambda error: errors.append(error))
    page.evaluate("async () => { await document.fonts.ready; }")
    figures = page.locator(f"{STEPPABLE}:not(.durable-tabs *), .durable-tabs .steps:visible").all()
    assert figures, "the page has no figure to step through"
    captions = []
    for index, figure in enumerate(figures, 1):
        title = figure.get_attribute("aria-label")
        total = figure.locator(".steps-frame").count()
        figure.evaluate("(figure, index) => figure.dataset.stepping = index", index)
        figure.press("Home")
        seen = []
        for number in range(1, total + 1):
            where = f"{title}, frame {number}"
            seen.append(frame := figure.evaluate(AT_REST))
            assert frame["shown"] == [number], f"{where}: the frames on show are {frame['shown']}"
            assert frame["overflow"] <= 1, f"{where} is {frame['overflow']} px too wide"
            assert frame["buttons"] == pytest.approx(seen[0]["buttons"], abs=1), f"{where}: the buttons have moved"
            if axe:
                found = violations(page, f"[data-stepping='{index}'] .steps-now" if number > 1 else f"[data-stepping='{index}']")
                assert not found, f"{where}: " + "\n".join(found)
            if pictures:
                figure.screenshot(path=pictures / f"{index}-{number:02}.png")
            figure.locator("button[value=Next]").dispatch_event("click")
        for number in range(total, 0, -1):
            before = seen[number - 1]
            now = figure.evaluate(AT_REST)
            is_same = now["shown"] == before["shown"] and now["keyed"] == pytest.approx(before["keyed"], abs=1)
            assert is_same, f"{title}, frame {number} looks different on the way back:\n{before}\n{now}"
            figure.press("ArrowLeft")
        captions.append([frame["caption"] for frame in seen])
    assert not errors
    return captions


@contextmanager
def page_without_errors(browser: Any, **options: Any) -> Iterator[Any]:
    """Yield a new page, and fail afterwards if one of its scripts has raised an error."""
    errors: list[str] = []
    with browser.new_page(**options) as page:
        page.on("pageerror", lambda error: errors.append(error.message))
        yield page
    assert not errors, errors
