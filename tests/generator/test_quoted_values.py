"""A sentence quotes a computed value, with `{eval}` in its own notebook or `{demo}` on any page, and never has a gap."""

from __future__ import annotations

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import code, displayed, markdown, marker, printed, ran
from bookstitch.prose.expressions import expressions_in
from coursemaker import Course
from sitefiles import files_with

SOLUTION = "### BEGIN SOLUTION\nanswer = 6000 + 17\n### END SOLUTION\nanswer"


@pytest.mark.parametrize(
    "text",
    [
        "A {eval}`x`.",
        "# A {eval}`x`",
        "[^note]: One.\n\n    Two {eval}`x`.",
        "Term\n: One.\n\n    Two {eval}`x`.",
        "| a |\n|---|\n| {eval}`x` |",
        "| a | b |\n|---|---|\n| $P(A|B)$ | {eval}`x` |",
        "```{note}\nA {eval}`x`.\n```",
        "::::{admonition} A {eval}`x`\n::::",
        ":::tip\nA {eval}`x`.\n:::",
        "```{eval} x\n```",
        ":::{eval:figure} x\n:::",
        "```{code-block} python\n:caption: A {eval}`x`\n{eval}`y`\n```",
        '<div class="admonition">\n    <p>A {eval}`x`.</p>\n</div>',
    ],
)
def test_expression_is_found(text):
    assert expressions_in(text) == ["x"]


@pytest.mark.parametrize(
    "text",
    [
        "    {eval}`x`",
        "```md\n{eval}`x`\n```",
        "```{code-block} md\n{eval}`x`\n```",
        "`` {eval}`x` ``",
        "<!-- {eval}`x` -->",
        "% {eval}`x`",
    ],
)
def test_expression_that_is_only_shown_does_not_run(text):
    assert expressions_in(text) == []


@pytest.fixture
def course(tmp_path):
    made = Course(tmp_path)
    made.configure("myst_enable_extensions = ['colon_fence']")
    made.toc("*")
    return made


def refusal(course):
    outcome = course.command("build")
    assert outcome.status != 0, outcome.text
    return outcome.text


@pytest.mark.slow
def test_eval_has_the_value_of_its_place_and_leaves_the_run_as_it_is(course):
    course.configure("myst_enable_extensions = ['colon_fence']", parameters={"size": 500})
    course.chapter(
        "roots",
        markdown("# Roots"),
        code("import numpy as np\nsize = 10", "parameters"),
        code('name = "it\'s <b>"\nsize'),
        markdown("## Of {eval}`size`\n\nA {eval}`np.float64(size)`, {eval}`name`.[^1]\n\n[^1]: Note {eval}`size + 1`."),
        code("#| caption: Twice is {eval}`size`.\nsize = 2 * _\nsize"),
        markdown("B {eval}`size`.\n\n:::{eval} size+3\n:::"),
    )
    course.build("-W")
    text = course.body("roots").get_text()
    for words in ("Of 500", "A 500.0, it's <b>.", "Note 501.", "Twice is 1000.", "B 1000.", "1003"):
        assert words in text


@pytest.mark.slow
def test_eval_shows_pictures_tables_markdown_and_prices(course):
    setup = "import pandas, matplotlib.figure, IPython.display as d\nplot = matplotlib.figure.Figure((1, 1))\n%matplotlib inline"
    blocks = ":::{eval:figure} plot\nA plot.\n:::\n\n:::{eval} pandas.DataFrame([1])\n:::"
    sentence = "Tea costs ${eval}`3` and coffee ${eval}`4`, {eval}`d.Markdown('**each**')`."
    course.chapter(
        "page",
        markdown("# Page"),
        code(f"#| fig-alt: Of {{eval}}`2 + 5`.\n{setup}\nplot.add_subplot()\nplot"),
        markdown(f"{blocks}\n\n{sentence}"),
    )
    course.build("-W")
    assert course.body("page").select("figure img")
    assert course.body("page").select_one(".cell_output img")["alt"] == "Of 7."
    assert course.body("page").select("table")
    assert "Tea costs $3 and coffee $4, each." in course.texts("page", "p")


@pytest.mark.slow
def test_value_that_the_page_hides_is_in_no_download(course):
    course.chapter("page", markdown("# Page"), code("x = 6000"), markdown("```{only} teacher\n{eval}`x + 17`\n```"))
    course.build("-W")
    assert files_with(course.root / "_build/html", "6017") == []


@pytest.mark.slow
def test_only_an_edit_of_an_expression_runs_the_notebook_again(course):
    def build(*prose):
        course.chapter("roots", markdown("# Roots"), code("steps = 5"), *map(markdown, prose))
        return course.build("-W").executed

    build("It needs {eval}`steps`.")
    assert build("A new cell.", "Newton needs {eval}`steps`.") == 0
    assert build("Newton needs {eval}`steps + 1`.") == 1
    assert "Newton needs 6." in course.texts("roots", "p")


@pytest.mark.slow
@pytest.mark.parametrize(("expression", "cause"), [("stpes", "NameError"), ("1 +", "SyntaxError"), ("print(1)", "None")])
def test_failed_expression_stops_the_build_with_its_place(course, expression, cause):
    course.chapter("roots", markdown("# Roots"), code("steps = 5"), markdown(f"It needs {{eval}}`{expression}`."))
    for _ in range(2):
        message = refusal(course)
        assert f"roots.ipynb: cell 3: {{eval}}`{expression}` failed" in message
        assert cause in message


@pytest.mark.slow
@pytest.mark.parametrize("tags", [[], ["remove-output"]])
def test_value_is_checked_for_leaks(course, tags):
    course.configure(leaks=["/sk-[0-9]+/"])
    course.chapter(
        "roots", markdown("# Roots"), code("key = 'sk-' + '123'"), markdown("It is {eval}`key`.") | {"metadata": {"tags": tags}}
    )
    assert "roots.ipynb: cell 3: output shows" in refusal(course)


@pytest.mark.slow
@pytest.mark.parametrize("page", ["Later: {eval}`answer`.", "Later: {demo}`sheet#2`."])
def test_answer_is_never_quoted(course, page):
    course.chapter("sheet", markdown("# Sheet"), code(SOLUTION), markdown(page))
    assert "could give an answer away" in refusal(course)
    assert files_with(course.root / "_build/html", "6017") == []


def test_saved_notebook_shows_the_values_that_jupyterlab_has_saved(course):
    prose = markdown("We rolled {eval}`rolls` times.")
    course.saved("01-dice", ran("rolls = 6"), prose)
    course.page("page", f"# Page\n\n{marker(1)}")
    assert "the build does not run this notebook" in refusal(course)
    prose["metadata"]["user_expressions"] = [{"expression": "rolls", "result": {"status": "ok", "data": {"text/plain": "6"}}}]
    course.saved("01-dice", ran("rolls = 6"), prose)
    course.build("-W")
    assert "We rolled 6 times." in course.texts("page", "p")


def test_eval_on_a_page_without_code_names_the_role_to_use(course):
    course.page("page", "# Page\n\nIt needs {eval}`steps`.")
    assert "page.md:3: {eval} has a value only in a notebook" in refusal(course)


def test_value_in_a_formula_is_refused(course):
    course.chapter("page", markdown("# Page"), markdown("So $x = {demo}`1#mean`$."))
    with_values(course)
    assert "page.ipynb: cell 2: a formula cannot quote a value" in refusal(course)


@pytest.mark.slow
@pytest.mark.parametrize("role", ["{eval}`mean`", "{demo}`page#mean`"])
def test_notebook_that_fails_leaves_no_sentence_without_its_value(tmp_path, role):
    course = Course(tmp_path)
    course.page("README", "# Course")
    cell = ran("#| label: mean\nmean = 1 / 0\nmean", displayed({"text/plain": "6"}))
    course.chapter("page", markdown("# Page"), cell, markdown(f"It is {role}."))
    course.command("init", "--run")
    assert "page.ipynb could not run: cell 2: ZeroDivisionError" in refusal(course)


def with_values(course, mean="3.5"):
    course.saved(
        "01-dice",
        ran("#| label: mean\nmean", displayed({"text/plain": f"np.float64({mean})"}), tags=("remove-cell",)),
        ran("#| label: name\nprint(name)", printed("'<two> *dice*'\n")),
        ran("#| label: law\nlaw", displayed({"text/plain": "x**2", "text/latex": r"$\displaystyle x^2$"})),
        ran("#| label: table\ntable", displayed({"text/plain": "a\n1", "text/html": "<table></table>"})),
        ran("#| label: lines\nprint(lines)", printed("a\nb\n")),
        ran("#| label: silent\nx = 1"),
    )


def test_demo_role_quotes_text_and_formulas_in_headings_too_and_follows_an_edit(course):
    course.page("page", "# A mean of {demo}`1#mean`\n\nOf {demo}`demos/01-dice#name`, by {demo}`1#law`.")
    with_values(course)
    course.build("-W")
    assert course.texts("page", "p") == [r"Of '<two> *dice*', by \(x^2\)."]
    with_values(course, mean="7.0")
    course.build("-W")
    assert course.texts("page", "h1") == ["A mean of 7.0"]
    assert "A mean of 7.0" in course.html("index")


@pytest.mark.parametrize(
    ("target", "reason"),
    [
        ("1#maen", "its labels are mean, name"),
        ("2#mean", "unknown demo number 2"),
        ("mean", "write a notebook's number or path"),
        ("1#table", "neither one line of text nor a formula"),
        ("1#lines", "neither one line of text nor a formula"),
        ("1#silent", "shows no value"),
    ],
)
def test_value_that_cannot_be_quoted_stops_the_build_with_its_place(course, target, reason):
    with_values(course)
    course.page("page", f"# Page\n\nIt is {{demo}}`{target}`.")
    message = refusal(course)
    assert f"page.md:3: {{demo}}`{target}`: " in message
    assert reason in message


@pytest.mark.parametrize(
    ("target", "private", "reason"),
    [("1#mean", "demos/01-dice.ipynb", "bookstitch_private"), ("./exam#2", "exam.ipynb", "no notebook")],
)
def test_private_notebook_is_never_quoted(course, target, private, reason):
    with_values(course)
    course.chapter("exam", markdown("# Exam"), ran("mean", displayed({"text/plain": "3.5"})), bookstitch={"saved": True})
    course.configure(private=[private], allow_unused=True)
    course.page("page", f"# Page\n\nIt is {{demo}}`{target}`.")
    assert reason in refusal(course)
    assert files_with(course.root / "_build/html", "3.5") == []
