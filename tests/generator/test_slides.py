"""A chapter with Jupyter's slide types presents itself, from disk."""

from __future__ import annotations

import re

import pytest
from bookmaker import REPOSITORY, code, example, markdown
from bookstitch.adoption.course import adopt
from coursemaker import PICTURE, Course
from sitefiles import files_with
from stepping import chromium, page_without_errors
from test_course import expect

pytestmark = [pytest.mark.browser, pytest.mark.slow]

LECTURE = (REPOSITORY / "book/bookstitch/template/course/lecture.md").read_text("utf8")
QUIZ = "```{quiz}\nIs 2 prime?\n\n- [x] Yes\n- [ ] No\n\n  It has two divisors.\n```"


def typed(slide_type, source, *tags):
    return markdown(source) | {"metadata": {"slideshow": {"slide_type": slide_type}, "tags": list(tags)}}


def slide(source, *tags):
    return typed("slide", source, *tags)


def paragraphs(count):
    return "\n\n".join(f"Line {number}." for number in range(count))


# The cells of a lecture, and the numbers of the words (w1, w2, ...) that each step shows.
LECTURES = {
    "types": (
        [
            slide("# w1"),
            typed("notes", "w2"),
            markdown("w3"),
            typed("fragment", "w4"),
            typed("skip", "w5"),
            typed("subslide", "w6"),
        ],
        ["13", "134", "6"],
    ),
    "late-title": ([typed("skip", "w1"), code("w2 = 0"), slide("# w3\n\nw4"), slide("w5")], ["2", "34", "5"]),
    "w1": ([slide("w2"), slide("w3")], ["1", "2", "3"]),  # the file's name is its title
    "empty": ([slide("# w1"), slide("<!-- w2 -->\n\n---"), slide(""), markdown("w3"), typed("fragment", "<br>")], ["1", "3"]),
    "removed": ([slide("# w1"), slide("w2", "remove-cell"), markdown("w3"), typed("notes", "okapi", "remove-cell")], ["1", "3"]),
    "html": ([slide("# w1\n\n<hr>w2"), slide("<div>w3"), slide("w4"), markdown("</div>"), slide("w5")], ["12", "3", "4", "5"]),
    "footnote": ([slide("# w1\n\nText[^a]\n\n[^a]: w2"), slide("w3")], ["1", "3"]),
    "label": ([slide("# w1\n\n{ref}`later`\n\n(later)="), slide("## w2")], ["12", "2"]),
    "odd-marks": (
        [slide("# w1"), typed(["slide"], "w2"), markdown("w3") | {"metadata": {"slideshow": 1}}, slide("w4")],
        ["123", "4"],
    ),
}


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    new_course = Course(tmp_path_factory.mktemp("lectures"))
    new_course.write("lecture.md", LECTURE)
    new_course.write("manual.md", LECTURE.partition("Primes grow")[0] + example("slides", "+++"))
    new_course.write("plot.svg", PICTURE.replace('"9"', '"500"'))
    new_course.chapter("plot", slide("# Plot\n\nA line.\n\n![A plot](plot.svg)\n\nIts meaning."), slide("Later"))
    for name, (cells, _) in LECTURES.items():
        new_course.chapter(name, *cells)
    new_course.chapter("sizes", slide("# Sizes\n\n[The end](#End)"), slide(paragraphs(12)), slide(paragraphs(30)), slide("## End"))
    new_course.chapter("wide", slide("# Wide\n\n<div style='width: 900px'>A diagram</div>"), slide("Later"))
    new_course.chapter("quiz", slide("# Quiz\n\n" + QUIZ), slide("Later"))
    new_course.chapter("plain", slide("# One pasted mark"), markdown("Text"))
    adopt(new_course.root, run=True)
    new_course.append("conf.py", "html_theme_options = {'navigation_with_keys': True}")
    new_course.build("-W")
    return new_course


@pytest.fixture(scope="module")
def browser():
    with chromium() as running_browser:
        yield running_browser


@pytest.fixture
def page(browser, course):
    with page_without_errors(browser, base_url=(course.root / "_build/html").as_uri() + "/", has_touch=True) as tab:
        yield tab


def counter(page):
    return page.locator(".bookstitch-slide-controls").get_by_role("status")


def present(page, name):
    page.goto(f"{name}.html")
    page.get_by_role("link", name="Slides").press("Enter")
    counter(page).wait_for()


@pytest.mark.parametrize("name", LECTURES)
def test_each_step_shows_its_cells(page, name):
    present(page, name)
    shown_words = []
    for _ in range(int(counter(page).inner_text().split("/")[1])):
        shown_words.append("".join(re.findall(r"(?i)w ?(\d)", page.inner_text("body"))))
        page.keyboard.press("PageDown")
    assert shown_words == LECTURES[name][1]


def test_keys_present_the_sample_lecture_and_return_to_its_page(page):
    present(page, "lecture")
    for key, step in [
        ("PageUp", 1),
        ("ArrowRight", 2),
        ("Space", 3),
        ("Shift+Space", 2),
        ("End", 5),
        ("ArrowLeft", 4),
        ("Home", 1),
    ]:
        page.keyboard.press(key)
        expect(counter(page)).to_have_text(f"{step} / 5")
    page.keyboard.press("End")
    page.keyboard.press("Escape")
    expect(page.get_by_text("show of hands")).to_be_in_viewport()
    assert page.url.endswith("lecture.html")


def test_slider_of_the_slide_before_does_not_take_a_key_that_comes_before_the_next_frame(page):
    page.goto("lecture.html#slide=5")
    counter(page).wait_for()
    page.get_by_role("slider").focus()
    press_all = (
        "keys => keys.forEach(key => document.activeElement.dispatchEvent(new KeyboardEvent('keydown', {key, bubbles: true})))"
    )
    page.evaluate(press_all, ["PageUp", "ArrowLeft"])
    expect(counter(page)).to_have_text("3 / 5")


def test_slider_keeps_the_arrows_but_not_the_clickers_keys(page):
    page.goto("lecture.html#slide=5")
    counter(page).wait_for()
    expect(page.locator("mjx-container:visible")).to_have_count(2)
    for _ in range(3):
        page.get_by_role("slider").press("ArrowRight")
    expect(page.get_by_text(re.compile("It is 59 . 509"))).to_be_in_viewport()
    page.keyboard.press("PageUp")
    expect(counter(page)).to_have_text("4 / 5")
    page.keyboard.press("ArrowLeft")
    expect(counter(page)).to_have_text("3 / 5")


def test_space_answers_a_quiz_and_stays_on_its_slide(page):
    present(page, "quiz")
    page.locator(".quiz").get_by_role("button").first.press("Space")
    expect(page.locator(".quiz")).to_contain_text("Right")
    expect(counter(page)).to_have_text("1 / 2")


def test_phones_buttons_move_and_close(page):
    page.set_viewport_size({"width": 390, "height": 800})
    present(page, "lecture")
    for label, step in [("Next", 2), ("Back", 1)]:
        page.get_by_role("button", name=label).tap()
        expect(counter(page)).to_have_text(f"{step} / 5")
    page.get_by_role("button", name="Close").tap()
    expect(page.get_by_role("link", name="Slides")).to_be_visible()


def test_long_slide_shrinks_and_a_longer_one_scrolls_at_full_size(page):
    first_line = page.get_by_text("Line 0.").filter(visible=True)
    present(page, "sizes")
    page.keyboard.press("PageDown")
    expect(page.get_by_text("Line 11.").first).to_be_in_viewport()
    shrunk_height = first_line.bounding_box()["height"]
    page.keyboard.press("PageDown")
    assert first_line.bounding_box()["height"] > shrunk_height
    for _ in range(3):
        page.keyboard.press("PageDown")
    expect(page.get_by_text("Line 29.")).to_be_in_viewport()
    page.keyboard.press("PageDown")
    expect(counter(page)).to_have_text("4 / 4")


def test_wide_slide_shrinks_to_the_window(page):
    present(page, "wide")
    expect(page.get_by_text("A diagram")).to_be_in_viewport(ratio=0.99)


def test_plot_shrinks_to_share_its_slide_with_text(page):
    present(page, "plot")
    expect(page.get_by_text("Its meaning.")).to_be_in_viewport(ratio=0.9)


def test_manuals_marks_work_on_prose_and_on_code(page):
    present(page, "manual")
    page.keyboard.press("PageDown")
    expect(page.get_by_role("heading", name="30031")).to_be_visible()
    expect(page.get_by_text("509.0")).to_be_hidden()
    page.keyboard.press("PageDown")
    expect(page.get_by_text("509.0")).to_be_visible()


def test_link_leads_to_the_page_and_back_returns_to_the_slide(page):
    present(page, "sizes")
    page.get_by_role("link", name="The end").click()
    expect(page.get_by_role("heading", name="End")).to_be_in_viewport()
    page.go_back()
    expect(counter(page)).to_have_text("1 / 4")


def test_page_without_slides_loads_nothing_for_them(course):
    assert "slides.js" in course.html("types")
    assert not re.search("slides|cell-start", course.html("plain"), re.IGNORECASE)


def test_removed_note_is_nowhere_in_the_site(course):
    assert files_with(course.root, "okapi") == []
