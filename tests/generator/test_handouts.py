"""A PDF to hand out: chosen parts, numbered chapters, running heads, solutions at the back, and every formula."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

pytest.importorskip("pypdf", reason="the extra `publish` is not installed")

from bookmaker import REPOSITORY
from bookstitch.problems import BookError
from bookstitch.publishing import pdf
from bookstitch.publishing.contents import Page, choose_pages
from bookstitch.publishing.printed_solutions import take_solutions
from bookstitch.quiz import quiz
from bookstitch.sphinx_engine import commands
from bs4 import BeautifulSoup
from pypdf import PdfReader
from sphinxbook import Project, new_project

needs_chromium = pytest.mark.skipif(not pdf.chromium(), reason="there is no Chromium (Debian: apt-get install chromium)")

MATHJAX = (
    Path(os.environ.get("DURABLE_BOOK_HTML", REPOSITORY / "_build/html")).resolve() / "_static/vendor/mathjax/es5/tex-chtml.js"
)
TREES = r"""# Trees "\</style\>"

```{quiz}
Which is a tree?

- [x] An oak
- [ ] A fern

  It has no wood.
```

<details><summary>Answer</summary>Forty-two rings.</details>

```{toctree}
roots
```
"""
PAGES = [
    Page("index", "Plants", "", 0),
    Page("moss", "Moss", "Week 1", 1, "1", parents=("index",)),
    Page("trees", "Trees", "Week 2", 1, "2", parents=("index",)),
    Page("roots", "Roots", "Below", 2, "2.1", parents=("index", "trees")),
]


@pytest.fixture
def plants(tmp_path: Path) -> Project:
    book = new_project(tmp_path)
    book.page("index", "# Plants\n\n```{toctree}\n:caption: Week 1\nmoss\n```\n\n```{toctree}\n:caption: Week 2\ntrees\n```\n")
    book.page("moss", "# Moss\n")
    book.page("trees", TREES)
    book.page("roots", "# Roots\n\nSee [the first chapter](moss.md).\n\n```{note}\n:class: solution\nThey drink.\n```\n")
    return book


def sheets(path: Path) -> list[str]:
    return [" ".join(sheet.extract_text().split()) for sheet in PdfReader(path).pages]


@pytest.mark.parametrize(
    ("parts", "headings"),
    [
        (["Week 2"], ["2. Trees", "2.1. Roots"]),
        (["roots", "moss"], ["1. Moss", "2.1. Roots"]),
        (["index"], ["Plants", "1. Moss", "2. Trees", "2.1. Roots"]),
    ],
)
def test_handout_keeps_the_order_and_the_numbers_of_the_whole_book(parts: list[str], headings: list[str]) -> None:
    assert [page.heading for page in choose_pages(PAGES, parts)] == headings


def test_key_of_a_cell_s_quiz_goes_to_the_back_under_its_question() -> None:
    html = quiz("Is [$x$](a.html) even?\n- [x] Yes\n- [ ] No\n\n  It is twice y.").html
    article = BeautifulSoup(f'<article id="a"><h1>Numbers</h1>{html}</article>', "html.parser").select("article")[0]
    (entry,) = take_solutions(article)
    key = BeautifulSoup(entry, "html.parser")
    assert key.select(".solution-title")[0].get_text() == r"Is \(x\) even?"
    assert key.select(".solution-title .math")
    assert not key.select("a a")
    assert "twice y" in key.get_text()
    assert "twice y" not in article.get_text()
    assert article.select(".quiz .solution-pointer a")[0]["href"] == f"#{key.select('.printed-solution')[0]['id']}"


def test_check_names_a_part_that_the_book_lacks(plants: Project) -> None:
    plants.configure(handouts={"a.pdf": ["Weeks 2"]})
    with pytest.raises(BookError, match=r"a\.pdf: .* no caption or page 'Weeks 2'; did you mean 'Week 2'"):
        commands.check(plants.root)


@needs_chromium
@pytest.mark.slow
@pytest.mark.browser
def test_handout_has_running_heads_and_its_solutions_at_the_back(plants: Project) -> None:
    plants.configure(handouts={"week2.pdf": "Week 2"})
    plants.write("conf.py", (plants.root / "conf.py").read_text("utf8") + "html_theme = 'sphinx_book_theme'\nsmartquotes = False\n")
    plants.page("index", (plants.root / "index.md").read_text("utf8").replace(":caption: Week 2", ":caption: Week 2\n:numbered:"))
    assert 'href="week2.pdf"' in plants.built("roots")
    assert "week2.pdf" not in plants.html("moss")
    _, contents, trees, roots, back = sheets(plants.root / "_build/html/week2.pdf")
    assert re.search(r'Week 2 1\. Trees "</style>" ?3 1\.1\. Roots ?4 Solutions ?5', contents)
    assert trees.count("Solution on page 5.") == 2
    assert '1. Trees "</style>"' in roots
    assert roots.count("1.1. Roots") == 2
    for solution in ("It has no wood.", "Forty-two rings.", "They drink."):
        assert solution in back
        assert solution not in trees + roots


@needs_chromium
@pytest.mark.slow
@pytest.mark.browser
@pytest.mark.built_book
def test_each_page_has_its_own_labels_and_a_failed_formula_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if not MATHJAX.exists():
        pytest.skip("needs the MathJax of the built book: nox -s book")
    warnings = []
    monkeypatch.setattr(pdf.log, "warning", lambda _message, *causes, location, **_: warnings.append((location, *causes)))
    options = '<script>window.MathJax = {"tex": {"tags": "ams"}, "options": {"enableMenu": false}}</script>'
    formulas = {"moss": r"1234 \label{main}", "trees": r"5678 \label{main}", "roots": "a^1^2"}
    for name, formula in formulas.items():
        body = rf'<main><div class="math">\begin{{equation}}{formula}\end{{equation}}</div></main>'
        (tmp_path / f"{name}.html").write_text(f'{options}<script src="{MATHJAX.as_uri()}"></script>{body}', "utf8")
    (tmp_path / "book.pdf").write_bytes(pdf.print_pages(tmp_path, pdf.Cover("Plants", "", ""), PAGES[1:]))
    moss, trees = (sheet.replace(" ", "") for sheet in sheets(tmp_path / "book.pdf")[2:4])
    assert "1234(1)" in moss
    assert "5678(1)" in trees
    assert warnings == [("roots", "Double exponent: use braces to clarify")]
