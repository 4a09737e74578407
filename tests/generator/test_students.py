"""In a student's browser, links arrive, plots keep their shape, and code can be copied and printed."""

from __future__ import annotations

import base64
import io

import pytest
from bookmaker import code, displayed, markdown, ran
from bookstitch.adoption.course import adopt
from bs4 import BeautifulSoup
from coursemaker import PICTURE, Course
from PIL import Image
from stepping import chromium, page_without_errors, violations
from test_course import expect, served

pytestmark = [pytest.mark.browser, pytest.mark.slow]

FILLER = markdown("\n\n".join(["Water finds its level."] * 40))
LONG_LINE = "total = cumsum(snowfall)" + " + depth" * 30
WIDE_TABLE_AND_FORMULA = "|temperature" * 12 + "\n" + "|-" * 12 + "\n" + "|1" * 12 + "\n\n$$" + "x + " * 40 + "1$$"
DATA_FRAME = "<table><thead><tr><th></th><th>level</th></tr></thead><tr><th>0</th><td>2</td></tr></table>"
HEADINGS = {
    "title": '# Earth science <a id="title"></a>\n\n## Rivers\n\n```{contents}\n```',
    "closed": '## Pumps <a id="closed"></a>',
    "named": "## <A NAME=named>Weirs</A>",
    "open": "## Dams <a id='open'/>",
    "span": '## <span class="big" id = "span">Locks</span>',
    "div": "## Mills <div id=div>",
    "myst": "## [Fords]{#myst}",
}


def plot(**size):
    picture = io.BytesIO()
    Image.new("RGB", (2000, 800), "teal").save(picture, "PNG")
    return displayed({"image/png": base64.b64encode(picture.getvalue()).decode()}) | {"metadata": {"image/png": size}}


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    new_course = Course(tmp_path_factory.mktemp("earth"))
    new_course.page("README", "# Welcome\n\n<img alt='Logo' src='logo.svg' style='width: auto; height: 50px'>")
    new_course.write("logo.svg", PICTURE)
    sections = [cell for heading in HEADINGS.values() for cell in (markdown(heading), FILLER)]
    new_course.chapter("lesson1", *sections, markdown("[Back up](#closed)"))
    new_course.chapter(
        "lesson2",
        markdown("# Earth science\n\n## Glaciers\n\nSnowfall has a density, and a strange orange tint."),
        FILLER,
        markdown("### Summing up"),
        code(LONG_LINE),
        markdown(WIDE_TABLE_AND_FORMULA),
        markdown("## Ice\n\nIts density is below the density of water, in any range."),
    )
    new_course.chapter("lesson3", markdown("# Earth science\n\n## Oceans"), ran("draw()", plot(width=1000, height=400)))
    new_course.chapter("lesson4", markdown("# Earth science\n\n## Tides"), ran("tides", displayed({"text/html": DATA_FRAME})))
    adopt(new_course.root, run=False)
    new_course.append("conf.py", "myst_enable_extensions += ['attrs_inline']")
    new_course.build("-W")
    return new_course


@pytest.fixture(scope="module")
def browser():
    with chromium() as running_browser:
        yield running_browser


@pytest.fixture
def page(browser, course):
    with served(course.root / "_build/html") as home, page_without_errors(browser, base_url=home, reduced_motion="reduce") as tab:
        yield tab


def search(page, query):
    page.goto(f"search.html?q={query}")
    page.locator("main .context").first.wait_for()
    return page.locator("main ul.search a")


@pytest.mark.parametrize("width", [400, 1400])
def test_whole_page_breaks_no_rule_of_axe(page, width):
    page.set_viewport_size({"width": width, "height": 900})
    page.goto("lesson4.html")
    assert violations(page, "html") == []


@pytest.mark.parametrize("anchor", HEADINGS)
def test_only_the_heading_itself_has_its_anchor(course, anchor):
    pages = BeautifulSoup(course.html("lesson1") + course.html("lesson2"), "html.parser")
    [target] = pages.select(f"#{anchor}, a[name={anchor}]")
    assert target.find_parent(["h1", "h2"]).find_parent("article")


def test_notebooks_own_link_leads_to_its_heading(page):
    page.goto("lesson1.html")
    page.get_by_role("link", name="Back up").click()
    expect(page.get_by_role("heading", name="Pumps")).to_be_in_viewport()


@pytest.mark.parametrize(
    ("query", "title", "address"),
    [
        ("cumsum", "Lesson 2: Glaciers > Summing up", "lesson2.html#summing-up"),
        ("snowfall+depth", "Lesson 2: Glaciers > Summing up", "lesson2.html#summing-up"),
        ("densities", "Lesson 2: Glaciers > Ice", "lesson2.html#ice"),
        ("range", "Lesson 2: Glaciers > Ice", "lesson2.html#ice"),
        ("pumps", "Lesson 1: Rivers > Pumps", "lesson1.html#pumps"),
    ],
)
def test_search_result_has_the_menus_title_and_leads_to_its_best_section(page, query, title, address):
    link = search(page, query)
    expect(link).to_have_text([title])
    assert link.get_attribute("href").endswith(address)


def test_previous_next_and_the_tab_have_the_menus_titles(page):
    page.goto("lesson2.html")
    expect(page.locator(".prev-next-title")).to_have_text(["Lesson 1: Rivers", "Lesson 3: Oceans"])
    assert page.title().startswith("Lesson 2: Glaciers")


def test_title_of_the_authors_is_text_and_follows_her_edits(browser, tmp_path):
    course = Course(tmp_path)
    course.page("README", "# Welcome")
    course.chapter("lesson", markdown("# Lesson\n\nSnowfall"))
    adopt(tmp_path, run=False)
    with served(tmp_path / "_build/html") as home:
        for line, title in [("", "Lesson"), ("title: Q&A on <b>", "Q&A on <b>"), ("", "Lesson")]:
            course.write("_toc.yml", f"root: README\nentries:\n- file: lesson\n  {line}")
            course.build("-W")
            with browser.new_page(base_url=home) as page:
                expect(search(page, "snowfall")).to_have_text(title)
                page.goto("README.html")
                expect(page.locator(".prev-next-title")).to_have_text(title)


@pytest.mark.parametrize("width", [1280, 390])
def test_retina_plot_keeps_its_proportions(page, width):
    page.set_viewport_size({"width": width, "height": 800})
    page.goto("lesson3.html")
    box = page.locator(".cell_output img").bounding_box()
    assert box["width"] / box["height"] == pytest.approx(2.5, abs=0.02)


def test_picture_that_is_sized_by_its_height_keeps_that_height(page):
    page.goto("README.html")
    assert page.get_by_alt_text("Logo").bounding_box()["height"] == 50


def test_button_copies_a_cells_code(page):
    page.context.grant_permissions(["clipboard-read"])
    page.goto("lesson2.html")
    page.locator(".cell_input .copybtn").click()
    assert page.evaluate("navigator.clipboard.readText()") == LONG_LINE


@pytest.mark.parametrize("selector", ["article pre", "article table", "mjx-math"])
def test_printed_page_cuts_no_line(page, selector):
    page.goto("lesson2.html")
    page.locator("mjx-math").wait_for()
    page.pdf()
    page.set_viewport_size({"width": 717, "height": 1000})  # A4, without its margins
    page.emulate_media(media="print")
    element = page.locator(selector)
    assert element.evaluate("element => element.scrollWidth - element.clientWidth") <= 1
    assert element.bounding_box()["width"] <= page.locator("article > section").bounding_box()["width"] + 1


def test_dark_page_is_light_only_while_it_is_printed(page):
    page.emulate_media(color_scheme="dark")
    page.goto("lesson2.html")
    page.evaluate("addEventListener('beforeprint', () => window.printedTheme = document.documentElement.dataset.theme)")
    page.pdf()
    assert page.evaluate("printedTheme") == "light"
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
