"""A page of Quarto's shows what Quarto shows, hides what it hides, and has the rest named with its line."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from bookmaker import code, markdown
from bookstitch.notebooks.discovery import load, parse_notebook
from bookstitch.prose.citations import citations_plugin
from bookstitch.prose.pandoc_blocks import pandoc_plugin
from bookstitch.rendering.renderer import markdown_parser
from coursemaker import Course, conf_of_init
from markdown_it.tree import SyntaxTreeNode
from myst_parser.config.main import MdParserConfig
from sitefiles import files_with

PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="20"/>'
BIBLIOGRAPHY = """
@book{lake, author={Ada Lake}, title={Tides}, year=2020, publisher={P}}
@book{sea:21, author={Bo Sea}, title={Waves}, year=2021, publisher={P}}
"""
CITING = "extensions += ['sphinxcontrib.bibtex']\nbibtex_bibfiles = ['works.bib']\nbibtex_reference_style = 'author_year'\n"
TARGETS = """# Targets {#sec-targets}

(targets)=
## Height {#sec-height .wide}

![A *wave*, after @lake.](wave.svg){#fig-wave width=50% fig-alt="A line"}

::: {#fig-pair layout-ncol=2}
![Ebb](wave.svg){#fig-ebb}

![Flood](wave.svg){#fig-flood}

Both.
:::

| a | b |
|---|---|
| 1 | 2 |
: Heights {#tbl-heights}

\\begin{align} c &= 3 \\end{align}

The speed is
$$ v = L / T $$ {#eq-Speed}

$$
\\begin{align} a &= 1 \\\\ b &= 2 \\end{align}
$$
{#eq-two}

::: {#thm-flow}
## Flow *rule*
It flows.
:::

::: {#exr-count}
Count.

```{python}
print("in the exercise")
```

### Hint
Slowly.
:::

```{#lst-query .sql lst-cap="A query"}
SELECT 1
```

::: {#tip-rest .callout-tip title="Rest"}
Sleep.
:::

## Drills {#sec-drills .unnumbered}

## Last {#sec-last}

::: {#refs}
:::
"""
LINKS = {
    "@sec-targets": "Chapter 1",
    "@sec-height": "Section 1.1",
    "@sec-drills": "Drills",
    "@sec-last": "Section 1.2",
    "@Fig-wave": "Fig. 1.1",
    "@fig-flood": "Fig. 1.2 (b)",
    "[-@fig-pair]": "1.2",
    "[Picture @fig-wave]": "Picture 1.1",
    "[@fig-wave; @tbl-heights]": "Fig. 1.1, Table 1.1",
    "@eq-Speed": "(1.1)",
    "@eq-two.": "(1.2).",
    "@thm-flow": "Theorem 1.1",
    "@exr-count": "Exercise 1.1",
    "@lst-query": "Listing 1.1",
    "@tip-rest": "Rest",
    "[there](targets.qmd#sec-height)": "there",
    "[there](#sec-height)": "there",
    "[there](#targets)": "there",
    "@lake": "Lake (2020)",
    "@lake [p. 3]": "Lake (2020, p. 3)",
    "[see @lake, p. 3; @sea:21]": "(see Lake, 2020, p. 3; Sea, 2021)",
    "[-@sea:21]": "(2021)",
}
PROSE = {  # a page's text, a selector, and the texts of what that selects
    "callout": (
        "::: callout-note\nA\n\n```{python}\nprint(1 + 1)\n```\nB\n:::\nC",
        ".note p, .note .stream",
        ["Note", "A", "2", "B"],
    ),
    "tabs": ("::: panel-tabset\n## One\n``` {python}\n1\n```\n## Two\nB\n:::", ".sd-tab-set > label", ["One", "Two"]),
    "visible": ('::: {.content-visible when-format="html"}\n## Web\n<b>x</b>\n:::\nAfter', "section h2, b", ["5.1. Web", "x"]),
    "proof": ("::: {.proof}\nClear.\n:::", ".proof p", ["Proof", "Clear."]),
    "value": (
        "```{python}\nx = 6\n```\nIt is `{python} x * 7`, as `` `{python} y` `` says.",
        "p:not([class])",
        ["It is 42, as `{python} y` says."],
    ),
    "listing": (
        "````markdown\n```{python}\n1 / 0\n```\n@fig-none {#sec-x}\n````",
        "pre",
        ["```{python}\n1 / 0\n```\n@fig-none {#sec-x}"],
    ),
    "quoted": ("```{{python}}\n1 / 0\n```", "pre", ["1 / 0"]),
    "comment": ("<!--\n```{python}\n1 / 0\n```\n-->\n\n*Fine*", "em, pre", ["Fine"]),
    "note": ("A^[See *this* and [that](https://example.org).] B", "aside.footnote p", ["See this and that."]),
    "spans": ("H~2~O, 2^10^, [under *it*]{.underline}\\index{x}.", "sub, sup, u", ["2", "10", "under it"]),
    "dashes": ("*Ebb---flood, 1--2*, `a --b`", "em, code", ["Ebb\N{EM DASH}flood, 1\N{EN DASH}2", "a --b"]),
    "lettered": (
        "b) One\nc) Two\n   (i) Three\n\nB. Russell",
        "ol.loweralpha[start='2'] > li > p, ol.lowerroman p",
        ["One", "Two", "Three"],
    ),
    "formula": ("```{python}\nm = 2.5\n```\nSo $x = `{python} m`$.", ".math", ["\\(x = 2.5\\)"]),
    "terms": ("Ebb\n: Falling water.", "dt, dd", ["Ebb", "Falling water."]),
    "unnumbered": ("![Just *this*](wave.svg)", ".bookstitch-captioned > p:last-child", ["Just this"]),
    "addresses": (
        "Ask a@sec-lab.org, [\\@lake](https://example.org/@lake) or [@lake](https://example.org).",
        "p a",
        ["a@sec-lab.org", "@lake", "@lake"],
    ),
    "include": ("{{< include /parts/_value.qmd >}}\n\n*{{< var term.name >}}*", "em, .stream", ["Included", "7", "Spring"]),
    "macros": (
        "::: {.hidden}\n$$\\def\\R{R}$$\n:::\n\n\\newcommand{\\N}{N}",
        "div.math",
        ["\\[\\def\\R{R}\\]", "\\[\\newcommand{\\N}{N}\\]"],
    ),
}


def quarto_book(folder, pages, conf=""):
    course = Course(folder)
    course.write("_quarto.yml", "project: {type: book}\n")
    course.write("conf.py", conf_of_init() + "bookstitch_tidy_menu = False\n" + conf)
    entries = "".join(f"  - file: {name}\n" for name in pages)
    course.write("_toc.yml", f"format: jb-book\nroot: index.qmd\noptions: {{numbered: true}}\nchapters:\n{entries}")
    for name, text in {"index.qmd": "# Preface {.unnumbered}\n", **pages}.items():
        if isinstance(text, str):
            course.write(name, text)
        else:
            course.chapter(name.removesuffix(".ipynb"), *text)
    return course


@pytest.fixture(scope="module")
def tides(tmp_path_factory):
    pages = {"targets.qmd": TARGETS, "links.ipynb": [markdown("# Links"), *(markdown(f"- {link}") for link in LINKS)]}
    pages |= {f"{name}.qmd": f"# {name}\n\n{text}\n" for name, (text, _, _) in PROSE.items()}
    pages["plain.md"] = "# Plain\n\nSee @fig-wave in *{{< var term.name >}}*.\n"
    course = quarto_book(tmp_path_factory.mktemp("tides"), pages, CITING)
    course.write("wave.svg", PICTURE)
    course.write("works.bib", BIBLIOGRAPHY)
    course.write("_variables.yml", "term: {name: Spring}")
    course.write("parts/_value.qmd", "*Included*\n\n```{python}\nprint(3 + 4)\n```")
    course.build("-W")
    return course


@pytest.mark.slow
@pytest.mark.parametrize("written", LINKS)
def test_a_reference_is_a_link_to_its_target(tides, written):
    item = tides.body("links").select("li")[list(LINKS).index(written)]
    assert " ".join(item.get_text().split()) == LINKS[written]
    page, _, anchor = item.a["href"].partition("#")
    assert page == "targets.html"
    assert not anchor or tides.body("targets").find(id=anchor)


@pytest.mark.slow
@pytest.mark.parametrize("name", PROSE)
def test_a_construct_is_shown_as_quarto_shows_it(tides, name):
    _, selector, texts = PROSE[name]
    assert [text.strip() for text in tides.texts(name, selector)] == texts


@pytest.mark.slow
def test_numbered_blocks_hold_their_content(tides):
    body = tides.body("targets")
    assert tides.texts("targets", "h2") == ["1.1. Height", "Drills", "1.2. Last"]
    assert "{#" not in body.get_text()
    assert ":::" not in body.get_text()
    assert body.select_one("#fig-wave img")["alt"] == "A line"
    assert "50%" in body.select_one("#fig-wave img")["style"]
    assert tides.texts("targets", "#fig-pair .bookstitch-subcaption") == ["(a) Ebb", "(b) Flood"]
    assert tides.texts("targets", "#tbl-heights td") == ["1", "2"]
    assert "Flow rule" in tides.texts("targets", "#thm-flow .admonition-title")[0]
    assert tides.texts("targets", "#exr-count .stream, #exr-count .rubric") == ["in the exercise", "Hint"]


@pytest.mark.slow
def test_a_markdown_page_of_the_book_is_read_in_the_same_way(tides):
    assert tides.texts("plain", "p") == ["See Fig. 1.1 in Spring."]


@pytest.mark.slow
def test_what_quarto_hides_is_nowhere_in_the_site(tmp_path):
    hidden = "::: {.content-hidden}\n"
    pages = {
        "block.qmd": f"# A\n\n{hidden}quagga^[quagga]\n\n```{{python}}\nprint('qua' + 'gga')\n```\n:::\n\nShown.",
        "unclosed.qmd": f"# B\n\n{hidden}\n```{{python}}\n1\n```\nquagga",
        "profile.md": '# C\n\n::: {.content-visible when-profile="teacher"}\nquagga\n:::',
        "span.ipynb": [markdown("# D\n\nIt is [quagga]{.content-hidden}."), code("1")],
        "include.qmd": "# E\n\n{{< include _answer.qmd >}}",
        "header.qmd": "# F\n\n```{python, echo=FALSE}\nquagga = 1\n```",
        "foreign.qmd": "# G\n\n```{ojs}\n//| echo: false\nquagga = 1\n```",
        "sheet.qmd": "# H\n\n```{python}\n### BEGIN SOLUTION\nquagga = 1\n### END SOLUTION\n```",
        "html.qmd": f"# I\n\n<div>x</div>\n{hidden}quagga\n:::",
        "listing.qmd": "# K\n\n```{.python .content-hidden}\nquagga\n```",
        "printed.qmd": "# L\n\n```{python}\n#| output: asis\nprint('::: {.content-hidden}\\nqua' + 'gga\\n:::')\n```",
        "classes.qmd": "# M\n\n```{python}\n#| classes: content-hidden\nprint('quagga')\n```",
        "tex.qmd": "# N\n\n\\begin{solution}\nquagga\n\\end{solution}\n\n\\begin{answer}\nquagga\n\nquagga\n\\end{answer}",
        "open.qmd": "# J\n\n```{python}\ngiraffe = 1\n```",
    }
    course = quarto_book(tmp_path, pages, "bookstitch_launch = ['zip']\n")
    course.write("_answer.qmd", f"{hidden}quagga\n:::\n")
    course.build()
    assert files_with(course.root, "quagga") == []
    assert "Shown." in course.texts("block", "p")
    assert any(name.endswith("open.ipynb") for name in files_with(course.root, "giraffe"))


@pytest.mark.slow
def test_an_unsupported_construct_is_named_with_its_line(tmp_path):
    lines = ["# A", "", "```{python}", "1", "```", "", "{{< include _part.qmd >}}", "", "See @fig-none.", ""]
    lines += ["+---+", "| a |", "+---+", "", "```{mermaid}", "a --> b", "```", "", "A stray {#sec-x} label."]
    course = quarto_book(tmp_path, {"a.qmd": "\n".join(lines)})
    course.write("_part.qmd", "One.\n\nPress {{< kbd Q >}}.\n")
    warnings = [line.removeprefix(f"{tmp_path}/") for line in course.build().text.splitlines() if "WARNING" in line]
    assert sorted(line.partition(": WARNING")[0] for line in warnings) == [
        "_part.qmd:3",
        "a.qmd:11",
        "a.qmd:15",
        "a.qmd:19",
        "a.qmd:9",
    ]


@pytest.mark.slow
def test_an_edit_of_an_included_file_reaches_the_page(tmp_path):
    course = quarto_book(tmp_path, {name: "# A\n\n{{< include _part.qmd >}}\n" for name in ("a.qmd", "b.md")})
    for word in ("Ebb", "Flood"):
        course.write("_part.qmd", f"*{word}*")
        course.build("-W")
        assert course.texts("a", "em") == course.texts("b", "em") == [word]


@pytest.mark.parametrize(
    ("part", "message"),
    [(None, "line 2 of a.qmd includes _part.qmd, which cannot be read"), ("{{< include _part.qmd >}}", "which includes itself")],
)
def test_a_faulty_include_is_named(tmp_path, part, message):
    (tmp_path / "a.qmd").write_text("# A\n{{< include _part.qmd >}}\n")
    if part:
        (tmp_path / "_part.qmd").write_text(part)
    with pytest.raises(ValueError, match=message):
        load(tmp_path / "a.qmd")


def test_a_qmd_is_split_into_cells_and_names_its_kernel():
    text = "---\njupyter: tides\n---\n1. Run\n\n   ```{python}\n   #| eval: false\n   if x:\n       y\n   ```\n```python\nz\n```"
    notebook = parse_notebook(text, Path("a.qmd"), upgrade=True)
    assert [cell["source"] for cell in notebook["cells"][1:]] == ["if x:\n    y", "```python\nz\n```"]
    assert notebook["cells"][1]["metadata"]["tags"] == ["skip-execution"]
    assert notebook["metadata"]["kernelspec"]["name"] == "tides"


def test_any_text_gives_a_tree_of_tokens():
    pieces = (
        r"::: :::{.a} :::{.hidden} :::{#fig-a} ![a](b) ![ ]( ) [ ] ^[ ^ ~ { } {#eq-a} {.a} {=html} @a -@ ; $$ $ ` ``` ```{python}"
    )
    pieces = [*pieces.split(), *["\n", "\n\n"] * 6, "- ", "> ", "# ", ": ", "  ", "|a|\n|-|\n", "<div>", "<!--", "+---+", "a"]
    pieces += ["a) ", "(ii) ", "1. ", r"\a{", r"\begin{a}", r"\end{a}"]
    parser = markdown_parser(MdParserConfig(enable_extensions={"colon_fence", "dollarmath"}), as_in_jupyter=True)
    parser.use(pandoc_plugin).use(citations_plugin)
    chance = random.Random(158)
    for _ in range(3000):
        text = "".join(chance.choices(pieces, k=chance.randrange(25)))
        for cell in parse_notebook(text, Path("a.qmd"), upgrade=True)["cells"]:
            tree = SyntaxTreeNode(parser.parse(cell["source"]))
            ends = [(node.nester_tokens.opening, node.nester_tokens.closing) for node in tree.walk() if node.nester_tokens]
            assert all(opening.type[:-4] == closing.type[:-5] for opening, closing in ends), text
