"""Retakes the pictures of the generator's manual from its own examples: `python tests/generator/manual_pictures.py`."""

from __future__ import annotations

import io
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1]))  # for `support`

from bookmaker import REPOSITORY, code, markdown
from manual_course import ManualCourse, example, make_course
from nginx import nginx
from PIL import Image, ImageOps
from stepping import chromium

PICTURES = REPOSITORY / "book/chapters/bookstitch/pictures"
WITHOUT_SURROUNDINGS = "h2, .bd-header-article, #pst-back-to-top { display: none !important }"
WINDOW = {"width": 1000, "height": 495}


def save(name, screenshot, margin=24):
    picture = Image.open(io.BytesIO(screenshot)).convert("RGB")
    framed = ImageOps.expand(ImageOps.expand(picture, margin, "white"), 2, "#ccc")
    framed.save(PICTURES / f"{name}.png", optimize=True)


def add_other_examples(course):
    course.paste_options("exercises", "bookstitch_live")
    for name, text in {"start": "if n %", "solution": "while n %", "check": "Wrong"}.items():
        course.write(f"live/factors/{name}.py", example("exercises", text))
    course.write("live/rectangles.py", example("live-figures", "class Rectangles"))
    course.chapter(
        "week2/lab",
        markdown("# Lab"),
        code(example("editable-cells", "[editable]")),
        markdown(example("exercises", "{exercise}")),
        markdown(example("live-figures", "{live}")),
    )
    course.write("week2/lecture.md", (REPOSITORY / "book/bookstitch/template/course/lecture.md").read_text("utf8"))
    course.command("init")


def take_pictures(course, page, home):
    def visit(name):
        page.goto(f"{home}{name}.html")
        page.wait_for_load_state("networkidle")

    def take(name, selector):
        page.add_style_tag(content=WITHOUT_SURROUNDINGS)
        save(name, page.locator(selector).first.screenshot())

    visit("week1/friction")
    save("site", page.screenshot(), margin=0)
    take("slider", ".bookstitch-widget")
    visit("week1/pendulum")
    take("hidden-cell", ".tag_hide-input")
    take("equation", "#the-period")
    take("figure", "figure")
    take("tip", ".admonition.tip")
    take("citation", "#history")
    visit("week2/questions")
    page.locator(".quiz").get_by_role("button").first.click()
    take("quiz", ".quiz")
    visit("week2/sorting")
    take("steps", ".steps")
    visit("week2/lab")
    take("editable", ".bookstitch-editable")
    take("live-figure", "#rectangles")
    page.get_by_role("button", name="Check").click()
    page.get_by_text("Not yet.").wait_for()
    take("exercise", ".exercise")
    page.goto(f"{home}week2/lecture.html#slide=5")
    page.get_by_text("5 / 5").wait_for()
    for _ in range(3):
        page.get_by_role("slider").press("ArrowRight")
    page.get_by_text("509").wait_for()
    page.get_by_role("slider").blur()
    save("slides", page.screenshot(), margin=0)
    course.change_the_look()
    course.build("-W")
    visit("week1/pendulum")
    save("appearance", page.screenshot(), margin=0)


def take_pictures_of_small_books(folder, page):
    course = ManualCourse(folder / "menu")
    course.page("README", "# Programming")
    course.chapter("week1/2 Values", markdown("# Values"))
    course.chapter("week1/10 Loops", markdown("# Repeating with `for` and `while`"))
    course.command("init")
    course.write("_toc.yml", example("courses", "jb-book"))
    course.build("-W")
    page.goto((course.root / "_build/html/week1/10 Loops.html").as_uri())
    save("menu", page.screenshot(clip={"x": 0, "y": 0, "width": WINDOW["width"], "height": 300}), margin=0)

    course.command("new", str(folder / "my-book"))
    book = ManualCourse(folder / "my-book")
    book.build("-W")
    page.goto((book.root / "_build/html/index.html").as_uri())
    page.add_style_tag(content=".bd-header-article, #pst-back-to-top { display: none !important }")
    save("demo", page.locator("#demo-1").screenshot())


def main():
    with tempfile.TemporaryDirectory() as folder, chromium() as browser:
        course = make_course(Path(folder, "waves"))
        add_other_examples(course)
        course.build("-W")
        page = browser.new_page(viewport=WINDOW, device_scale_factor=1.5, reduced_motion="reduce")
        page.set_default_timeout(120_000)
        with nginx(course.root / "_build/html") as home:
            take_pictures(course, page, home)
        take_pictures_of_small_books(Path(folder), page)


if __name__ == "__main__":
    main()
