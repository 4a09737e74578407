"""The generator's manual is whole as plain Markdown, and its examples do what it says."""

from __future__ import annotations

import ast
import re
import tomllib

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import MANUAL, MANUAL_PAGES, REPOSITORY, code, contents, example, markdown
from bookstitch.__main__ import main, make_parser
from bookstitch.config.options import DEFAULTS
from bs4 import BeautifulSoup
from manual_course import ManualCourse, make_course
from markdown_it import MarkdownIt
from mdit_py_plugins.anchors import anchors_plugin
from sitefiles import files_with
from stepping import chromium
from support.environment_variables import variables_read_by

ENTRANCE = REPOSITORY / "book/README.md"
each_page = pytest.mark.parametrize("path", [ENTRANCE, *MANUAL_PAGES], ids=lambda path: path.stem)


def on_a_forge(path):
    parser = MarkdownIt().enable("table").use(anchors_plugin, max_level=3)
    return BeautifulSoup(parser.render(path.read_text("utf8")), "html.parser")


@each_page
def test_a_forge_shows_no_empty_box_and_no_empty_link(path):
    for element in on_a_forge(path).select("pre, a"):
        without_options = re.sub(r"(?m)^:[\w-]+:.*", "", element.get_text())
        assert without_options.strip(), element


@each_page
def test_links_and_pictures_work_on_a_forge(path):
    for element in on_a_forge(path).select("a:not([href^=http]), img"):
        name, _, section = (element.get("href") or element["src"]).partition("#")
        target = path.parent / name if name else path
        assert target.is_file(), element
        assert not section or on_a_forge(target).find(id=section), element


def test_commands_fit_the_page():
    blocks = [block for path in (ENTRANCE, *MANUAL_PAGES) for block in on_a_forge(path).select(".language-sh")]
    lines = [line for block in blocks for line in block.get_text().splitlines()]
    assert lines
    assert [line for line in lines if len(line) > 100] == []


def test_the_entrance_leads_to_every_page_in_order():
    links = [link["href"] for link in on_a_forge(ENTRANCE).select("table a")]
    assert [f"book/{link.removesuffix('.md')}" for link in links] == contents()["The book generator"]


def test_the_manual_installs_as_the_readme_does():
    """The gate runs the README's command."""
    command = example("your-own-book", "-m venv").strip()
    assert command in ENTRANCE.read_text("utf8")
    assert command in (REPOSITORY / "README.md").read_text("utf8")


def test_help_names_the_entrance():
    assert "book/README.md" in make_parser().format_help()


def test_the_tables_have_every_option_with_its_default():
    rows = re.findall(r"(?m)^\| `bookstitch_(\w+) = (.*?)` \|", MANUAL)
    assert {name: ast.literal_eval(default) for name, default in rows} == DEFAULTS


def names_in_table(heading):
    """Return the names in the first column of a table on the page of options."""
    table = MANUAL.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    first_cells = re.findall(r"(?m)^\| (`.*?) \|", table)
    return set(re.findall(r"`(.*?)`", " ".join(first_cells)))


def test_the_manual_lists_every_extra():
    project = tomllib.loads((REPOSITORY / "book/pyproject.toml").read_text("utf8"))["project"]
    assert names_in_table("Extras") == set(project["optional-dependencies"])


def test_the_manual_lists_every_environment_variable():
    of_other_programs = {"MPLBACKEND", "PATH", "PYTHONPATH", "SHELL", "SYSTEMROOT", "XDG_CONFIG_HOME"}
    of_other_programs |= {"JPY_PARENT_PID", "MATPLOTLIBRC", "MPLCONFIGDIR", "PYTHONHASHSEED"}
    between_own_processes = {"BOOKSTITCH_BACKUP", "BOOKSTITCH_QUESTION_SIGN", "BOOKSTITCH_REPORT", "BOOKSTITCH_TRACE"}
    variables = variables_read_by(REPOSITORY / "book/bookstitch") - of_other_programs - between_own_processes
    assert variables - names_in_table("Environment variables") == set()


def test_the_manual_names_no_other_option():
    assert set(re.findall(r"\bbookstitch_(\w+)", MANUAL)) == set(DEFAULTS)


@pytest.mark.parametrize(
    ("page", "program"),
    [
        ("exercises", "bookstitch/template/course/live/factors/start.py"),
        ("exercises", "bookstitch/template/course/live/factors/solution.py"),
        ("exercises", "bookstitch/template/course/live/factors/check.py"),
        ("live-figures", "bookstitch/template/course/live/rectangles.py"),
        ("steps", "examples/authors/sorting.py"),
    ],
)
def test_a_page_has_the_program_that_is_tested(page, program):
    source = (REPOSITORY / "book" / program).read_text("utf8")
    assert example(page, source) == source


@pytest.mark.parametrize("name", ["factors/start.py", "factors/solution.py", "factors/check.py", "rectangles.py"])
def test_a_working_sample_is_the_program_that_its_page_lists(name):
    assert (REPOSITORY / "book/live" / name).read_bytes() == (
        REPOSITORY / "book/bookstitch/template/course/live" / name
    ).read_bytes()


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    pasted_course = make_course(tmp_path_factory.mktemp("waves"))
    pasted_course.change_the_look()
    pasted_course.build("-W")
    return pasted_course


@pytest.mark.slow
class TestPastedExamples:
    def test_a_hidden_cell_folds_only_its_code(self, course):
        [folded] = course.texts("week1/pendulum", "details")
        assert "sqrt" in folded
        assert "2.01" not in folded
        assert course.outputs("week1/pendulum")[0] == "One metre swings in 2.01 seconds."

    def test_equations_citations_and_tips_are_typeset(self, course):
        paragraphs = course.texts("week1/pendulum", "p")
        assert "Equation (1) holds for small swings." in paragraphs
        assert "The formula goes back to Huygens [1]." in paragraphs
        assert course.texts("week1/pendulum", ".citation em") == ["Horologium Oscillatorium"]
        assert course.texts("week1/pendulum", ".tip .admonition-title") == ["Tip"]

    def test_references_reach_a_page_a_heading_and_a_figure(self, course):
        assert {link.get_text(): link["href"] for link in course.body("README").select("p a")} == {
            "the lesson": "week1/pendulum.html",
            "its result": "week1/pendulum.html#the-period",
            "Fig. 1": "week1/pendulum.html#fig-period",
        }

    def test_prices_in_a_readme_are_no_formula(self, course):
        assert "The kit costs $5 and the book $20." in course.texts("README", "p")

    def test_a_page_that_is_held_back_has_left_the_site(self, course):
        assert list((course.root / "_build/html").rglob("solutions*")) == []

    def test_each_kind_of_quiz_is_shown(self, course):
        assert len(course.texts("week2/questions", ".quiz")) == 3

    def test_a_data_frames_numbers_line_up_as_in_jupyter(self, course):
        with chromium() as browser:
            page = browser.new_page()
            page.goto((course.root / "_build/html/week2/training.html").as_uri())
            assert page.locator(".dataframe td").evaluate("cell => getComputedStyle(cell).textAlign") == "right"

    def test_the_site_has_the_new_look_and_a_slider_that_responds(self, course):
        with chromium() as browser:
            from playwright.sync_api import expect

            page = browser.new_page()
            page.goto((course.root / "_build/html/week1/friction.html").as_uri())
            expect(page.locator("a.current")).to_have_css("color", "rgb(156, 42, 0)")
            expect(page.locator("article h1")).to_have_css("font-family", "Georgia, serif")
            expect(page.locator(".logo:has(img)")).to_contain_text("Waves")
            plot = page.locator(".bookstitch-widget img:visible")
            first_picture = plot.get_attribute("src")
            page.get_by_role("slider", name="friction").press("End")
            expect(plot).not_to_have_attribute("src", first_picture, timeout=60_000)


@pytest.mark.slow
def test_a_bibliography_and_its_citations_follow_edits_elsewhere(tmp_path):
    course = ManualCourse(tmp_path)
    course.configure()
    course.paste_options("writing", "bibtex_bibfiles")
    course.write("references.bib", example("writing", "@book"))
    course.toc("lesson", text="```{bibliography}\n```")
    course.page("lesson", "# Lesson")
    course.build()
    course.page("lesson", "# Lesson\n\n{cite:t}`huygens1673`")
    course.build()
    assert "Horologium" in course.html()
    course.write("references.bib", example("writing", "@book").replace("Huygens", "Hugenius"))
    course.build()
    assert course.texts("lesson", "p") == ["Hugenius [1]"]
    course.page("lesson", "# Lesson")
    course.build()
    assert "Horologium" not in course.html()


@pytest.mark.parametrize(
    ("line", "needs_requirements"),
    [
        ('extensions += ["sphinxcontrib.bibtex"]', False),
        ('extensions += ["sphinx_copybutton"]', False),
        ('extensions += ["sphinx_proof"]', False),
        ('extensions += ["sphinx_reredirects"]', True),
        ('extensions.append("sphinx_reredirects")', True),
        ('html_theme = "furo"', True),
    ],
)
def test_the_workflow_installs_the_requirements_of_a_book_with_another_extension(tmp_path, line, needs_requirements):
    course = ManualCourse(tmp_path)
    course.chapter("lesson", markdown("# Lesson"))
    main(["init", str(tmp_path)])
    course.write("conf.py", (tmp_path / "conf.py").read_text("utf8") + line)
    main(["workflow", str(tmp_path)])
    assert ("-r requirements.txt" in (tmp_path / ".github/workflows/pages.yml").read_text("utf8")) == needs_requirements


def test_workflow_says_that_it_does_not_pin_the_courses_own_environment(tmp_path, capsys):
    course = ManualCourse(tmp_path)
    course.configure(example("running", "bookstitch_python"))
    course.chapter("lesson", code("import numpy"))
    main(["workflow", str(tmp_path)])
    assert "not those of .venv" in capsys.readouterr().out


@pytest.mark.slow
def test_a_mistyped_environment_is_named_although_the_failure_is_cached(tmp_path):
    course = ManualCourse(tmp_path)
    course.configure(on_error="saved")
    course.chapter("index", markdown("# Lesson"), code("import not_installed"))
    assert "name it in bookstitch_python" in course.build().text
    course.configure(on_error="saved", python="../typo")
    assert "no Python at ../typo" in course.build().text


@pytest.mark.slow
def test_a_book_with_another_cite_domain_builds(tmp_path):
    course = ManualCourse(tmp_path)
    course.configure("from sphinx.domains import Domain\nclass Cite(Domain): name = 'cite'\ndef setup(app): app.add_domain(Cite)")
    course.toc(text="No citations.")
    course.build()
    assert course.texts("index", "p") == ["No citations."]


@pytest.mark.slow
def test_page_is_released_by_the_first_build_after_its_date(tmp_path):
    course = ManualCourse(tmp_path)
    course.page("README", "# Waves")
    course.chapter("week2/lab", markdown("# Lab"))
    course.chapter("week2/solutions", markdown("# Solutions\n\nokapi"))
    main(["init", str(tmp_path)])
    course.write("_toc.yml", "root: README\nentries:\n- glob: week2/*")
    for year, is_released in [("9999", False), ("2000", True)]:
        course.append("conf.py", "bookstitch_private = []")
        course.append("conf.py", example("privacy", "date.today()").replace("2030", year))
        course.build("-W")
        assert bool(files_with(tmp_path, "okapi")) == is_released
