"""A book with a `myst.yml` may use the spellings of Jupyter Book 2, although Sphinx builds it."""

from __future__ import annotations

from pathlib import Path

import pytest
from bookmaker import markdown, printed, ran
from bookstitch.adoption.course import adopt
from coursemaker import PICTURE, Course
from sitefiles import files_with

PROJECT = r"""
project:
  math: {'\R': '\mathbb{R}', '\norm': {macro: '\|#1\|'}}
  toc: [{file: index.md}, {file: blocks.md}, {file: links.md}, {file: cells.ipynb}]
"""
BLOCKS = r"""---
title: Blocks of *text*
short_title: Blocks
subtitle: A tour
label: tour
math: {'\half': '\frac{#1}{2}'}
---

# Context

:::{figure} dot.svg
:label: dot
:alt: Dot #1
A dot.
:::

:::{proof:theorem} Tides
:name: tides
The sea moves.
:::

$$ a = b \label{same} $$

\begin{align} c &= d \label{aligned} \end{align}

(before)=
$$ e = f $$

:::{note} Careful
:class: dropdown
Folded words.
:::

:::{tip .dropdown #hint}
:open:
Open words.
:::

:::{prf:proof}
:label: why
Obvious.
:::

:::{exercise}
:label: task
:enumerated: false
Count.
:::

:::{solution} task
:class: dropdown
Twelve.
:::

::::{aside}
:class: wide
:::{div}
Beside.
:::
::::

:::{glossary}
swell
: A long
wave.
:::

% A secret remark.

+++ {"tags": ["remove-cell"]}

A secret block.

+++

```md
:::{aside}
:label: kept
```
"""
LINKS = r"""# Links

[](#dot) [](#same) [](#aligned) [](#before) [](#tides) [](#tour) [](#why) [](blocks.md#dot) [](#further)

[Picture %s](#dot) [*Law* {number}](#tides) [see](#same) {numref}`tides` {ref}`same` {eq}`dot` {term}`swell` [a](#hint)

<doi:10.1000/1> [Tide](wiki:Tide) {cite}`lamb` {sc}`a<b` [@10.1000/2]

![](#answer)

:::{embed} #tides
:::

:::{figure} #answer
:label: result
The *result*.
:::

## Further
"""


def myst_course(root: Path) -> Course:
    course = Course(root)
    course.write("myst.yml", PROJECT)
    course.write("sea.bib", "@book{lamb, author={Lamb, Horace}, title={Hydrodynamics}, publisher={CUP}, year={1895}}")
    course.write("dot.svg", PICTURE)
    course.write("index.md", "# Home")
    course.write("blocks.md", BLOCKS)
    course.write("links.md", LINKS)
    secret_cell = ran("#| label: key\nprint(12)", printed("A secret output"), tags=("remove-cell",))
    course.chapter("cells", markdown("## Sums"), ran("#| label: answer\nprint(6 * 7)", printed("42")), secret_cell, title="Cells")
    adopt(root, run=False)
    return course


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Course:
    course = myst_course(tmp_path_factory.mktemp("myst"))
    course.build("-W")
    return course


def links_in(course: Course, paragraph_index: int) -> list[tuple[str, str]]:
    return [(link.get_text(), link["href"]) for link in course.body("links").select("p")[paragraph_index].select("a")]


def test_empty_link_shows_the_number_or_title_of_any_label(built: Course) -> None:
    texts = [text for text, _ in links_in(built, 0)]
    assert texts == ["Fig. 1", "(1)", "(2)", "(3)", "Theorem 1", "Blocks of text", "why", "Fig. 1", "Further"]


def test_each_link_leads_to_an_element(built: Course) -> None:
    for _, address in links_in(built, 0) + links_in(built, 1):
        page, _, anchor = address.partition("#")
        assert built.body(page.removesuffix(".html") or "links").find(id=anchor), address


def test_link_texts_and_roles_work_for_any_label(built: Course) -> None:
    assert [text for text, _ in links_in(built, 1)] == ["Picture 1", "Law 1", "see", "Theorem 1", "(1)", "Fig. 1", "swell", "a"]


def test_schemes_and_roles(built: Course) -> None:
    assert [address.rstrip("#") for _, address in links_in(built, 2)[:2]] == [
        "https://doi.org/10.1000/1",
        "https://en.wikipedia.org/wiki/Tide",
    ]
    assert built.texts("links", "p")[2] == "doi:10.1000/1 Tide Lamb (1895) a<b (doi:10.1000/2)"


def test_option_may_have_a_number_sign(built: Course) -> None:
    assert built.body("blocks").select_one("img")["alt"] == "Dot #1"


def test_front_matter_gives_the_titles(built: Course) -> None:
    assert built.texts("blocks", "h1, h2") == ["Blocks of text", "Context"]
    assert built.texts("blocks", "p")[0] == "A tour"
    assert built.texts("cells", "h1, h2") == ["Cells", "Sums"]
    assert 'href="blocks.html">Blocks</a>' in built.html("links")


def test_macros_of_the_project_and_the_page_reach_mathjax(built: Course) -> None:
    assert r'"norm": ["\\|#1\\|", 1]' in built.html("blocks")
    assert built.texts("blocks", ".math")[0] == r"\(\newcommand{\half}[1]{\frac{#1}{2}}\)"


def test_dropdowns_are_folded_unless_open(built: Course) -> None:
    assert [" ".join(text.split()) for text in built.texts("blocks", "details")] == ["CarefulFolded words.", "Twelve."]
    assert built.texts("blocks", ".margin div p") == ["Beside."]


def test_comments_and_removed_blocks_are_not_shown_but_code_stays(built: Course) -> None:
    assert "secret" not in built.html("blocks") + built.html("cells")
    assert built.texts("blocks", "pre") == [":::{aside}\n:label: kept"]


def test_embeds_show_outputs_and_blocks(built: Course) -> None:
    assert built.outputs("links") == ["42", "42"]
    assert "6 * 7" not in built.body("links").get_text()
    assert "The sea moves." in built.body("links").get_text()
    assert built.texts("links", "figcaption") == ["Fig. 2 The result."]


def test_embed_follows_an_edit_of_the_other_page(tmp_path: Path) -> None:
    course = myst_course(tmp_path)
    course.build()
    course.write("blocks.md", BLOCKS.replace("The sea moves.", "The sea rests."))
    course.build()
    assert "The sea rests." in course.body("links").get_text()


def test_whatever_else_is_named_with_its_place(tmp_path: Path) -> None:
    course = myst_course(tmp_path)
    lines = [
        "---",
        "abstract: Short.",
        "---",
        "# Home",
        "![](#key)",
        "",
        "[](#gone)",
        "",
        "```{mermaid}",
        "```",
        "(loop)=",
        ":::{note}",
    ]
    course.write("index.md", "\n".join([*lines, "![](#loop)", ":::"]))
    report = course.build().text
    for line, words in {
        1: "abstract in front matter",
        5: "cannot embed #key",
        7: "gone",
        9: "mermaid",
        13: "cannot embed #loop",
    }.items():
        assert any(f"index.md:{line}:" in message and words in message for message in report.splitlines()), report
    assert "secret" not in course.html("index")


def test_cells_of_a_markdown_notebook(tmp_path: Path) -> None:
    course = myst_course(tmp_path)
    cells = ["```{code-cell}\n:tags: remove-cell\nsecret = 1\n```", "```{code-cell}\n:label: sum\n1 + 1\n```", "[Sum](#sum)"]
    cells += ["````{note}\n```{code-cell}\n2 + 2\n```\n```{code-cell}\n:tags: remove-input\nsecret\n```\n````"]
    cells += [":::{note}\nText.\n```{code-cell}\n3 + 3\n```\n:::"]
    course.write(
        "index.md", "\n\n".join(["---\ntitle: Home\nkernelspec: {name: python3, display_name: Python}\n---", "## Sums", *cells])
    )
    report = course.build().text
    assert "not supported: a cell within a directive" in report
    assert "not supported: a directive that is not closed" in report
    assert course.texts("index", "h1, h2, pre") == ["Home", "Sums", "1 + 1", "2 + 2", "3 + 3"]
    assert course.body("index").select_one("#sum pre")


def test_two_pages_may_have_theorems_without_labels(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.write("myst.yml", "")
    for name in ("index", "waves"):
        course.write(f"{name}.md", "# Page\n\n:::{prf:theorem}\nTrue.\n:::")
    course.command("init")
    course.append("conf.py", "bookstitch_workers = 1")
    course.build("-W")


def test_subfigures_cards_and_a_hidden_solution(tmp_path: Path) -> None:
    course = myst_course(tmp_path)
    figure = ":::{figure}\n:label: pair\n![Ebb](dot.svg)\n![Flood](dot.svg)\n\nBoth.\n:::"
    cards = "::::{grid} 2\n:::{card} Blocks\n:link: blocks.md\nGo.\n:::\n::::"
    solution = ":::{exercise}\n:label: count\nCount.\n:::\n:::{solution} count\n:hidden:\nquagga\n:::"
    course.write("index.md", "\n\n".join(["# Home", figure, cards, solution]))
    course.build("-W")
    assert course.texts("index", "#pair .bookstitch-subcaption, #pair .caption-text") == ["(a) Ebb", "(b) Flood", "Both."]
    assert course.body("index").select_one(".sd-col .sd-card a")["href"] == "blocks.html"
    assert files_with(course.root, "quagga") == []
