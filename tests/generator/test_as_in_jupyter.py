"""A page shows what Jupyter would: of a `drawn` function, and of a demo's headings, options, raw cells and loaders."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest
from bookmaker import displayed, markdown, marker, printed, ran
from bookstitch.mystmd.project import chapters
from bookstitch.notebooks.cell_options import OPTIONS, take_options
from sphinxbook import new_project, words

PLOTS = """
from matplotlib import pyplot

def returned():
    return pyplot.subplots(figsize=(1, 1))[0]

def left_open():
    pyplot.figure(figsize=(2, 1))
    return pyplot.hist([1, 2])
"""
OTHERS = """
from bookstitch.markup import tag

class Formula:
    def _repr_latex_(self):
        return "$x^2$"

class Words:
    def _repr_markdown_(self):
        return "some **bold** words"

def table():
    return tag("table", tag("tr", tag("td", "ordered"), tag("td", "shipped")))

def text():
    return "<b>only text</b>"

def displays():
    from IPython.display import HTML, display
    display(HTML("<i>first</i>"))
    return Words()
"""
LOADER = displayed({"application/javascript": "loadBokeh()", "application/vnd.bokehjs_load.v0+json": ""})
PLOT = displayed({"application/javascript": "drawPlot()", "text/plain": "a plot", "application/vnd.bokehjs_exec.v0+json": ""})


def drawn(*names):
    return "".join(f"```{{drawn}} {name}\n:folder: ../figures\n```\n\n" for name in names)


def raw(form, source):
    return {"cell_type": "raw", "metadata": {"raw_mimetype": form}, "source": source}


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    pytest.importorskip("matplotlib")
    book = new_project(tmp_path_factory.mktemp("jupyter"))
    book.write("figures/plots.py", PLOTS)
    book.write("figures/others.py", OTHERS)
    parts = [markdown("# Title\n\n[down](#deep)\n\n## Part\n\nOne.\n\n#### Deep"), ran("1", printed("1")), markdown("## End")]
    book.saved("01-alone", *parts)
    book.saved("02-within", *parts, markdown(drawn("others.table")))
    book.saved(
        "03-cells",
        ran(
            "#| tags: [remove-input]\n#| caption: Growth: *fast*\n#| label: growth\nsecret = 1",
            printed("grown"),
            displayed({"text/html": "<u>up</u>", "text/plain": "up"}),
        ),
        raw("text/html", "<aside>raw ``` html</aside>"),
        raw("text/latex", r"\rawlatex"),
        ran("load()", LOADER, displayed({"text/html": "<p>banner</p>"}), tags=("remove-cell",)),
        ran("show()", PLOT, tags=("plot",)),
        ran("show()", PLOT),
    )
    figures = drawn("plots.returned", "plots.left_open", "others.Formula", "others.table", "others.text", "others.displays")
    pages = {"alone": marker(1) + "After.", "within": f"## Section\n\n{marker(2)}", "cells": marker(3) + "{numref}`growth`"}
    pages |= {"excerpt": "```{demo} 3\n:cell: plot\n```\n\n```{demo} 3\n:cell: growth\n```", "drawn": figures}
    for name, text in pages.items():
        book.page(f"pages/{name}", f"# Page {name}\n\n{text}\n")
    book.page("index", "# Book\n\n```{toctree}\n:glob:\npages/*\n```\n")
    book.built()
    return book


@pytest.mark.slow
class TestBuilt:
    def test_drawn_directive_shows_the_same_outputs_as_a_cell(self, built):
        page = built.html("pages/drawn")
        pictures = re.findall(r'<img[^>]* src="\.\./(_images/\w+\.png)"', page)
        assert len(set(pictures)) == 2
        assert all((built.root / "_build/html" / name).exists() for name in pictures)
        for shown in (r"\[x^2\]", "<td>ordered</td>", "&lt;b&gt;only text", "<i>first</i>", "<strong>bold</strong>"):
            assert shown in page
        assert "array" not in page
        assert "<td>ordered</td>" in built.html("pages/within")

    def test_latex_has_every_figure(self, built):
        done = built.run("sphinx.cmd.build", "-W", "-b", "latex", "-d", "_build/.doctrees", ".", "_build/latex")
        assert done.status == 0, done.text
        [text] = (path.read_text("utf8") for path in (built.root / "_build/latex").glob("*.tex"))
        assert text.count(r"\sphinxincludegraphics") == 2
        assert "<aside>" not in text
        for shown in ("x^2", "ordered shipped", "only text", "first", r"\sphinxstylestrong{bold}", r"\rawlatex"):
            assert shown in text

    def test_a_demo_on_its_own_page_has_sections(self, built):
        page = built.html("pages/alone")
        assert re.findall(r"<h([23])>(Part|Deep|End)", page) == [("2", "Part"), ("3", "Deep"), ("2", "End")]
        assert re.search(r"</section>\s*</div>\s*<p>After", page)
        assert 'href="#deep"' in page
        assert re.findall(r'toctree-l(\d)"><a[^>]*href="pages/\w+.html#(part|deep|end)"', built.html()) == [
            ("2", "part"),
            ("3", "deep"),
            ("2", "end"),
        ]

    def test_a_demo_in_a_chapter_keeps_its_levels_out_of_the_contents(self, built):
        assert re.findall(r'<h(\d) class="rubric"[^>]*>(\w+)', built.html("pages/within")) == [
            ("3", "Part"),
            ("5", "Deep"),
            ("3", "End"),
        ]

    def test_options_in_comments_and_raw_cells_are_obeyed(self, built):
        page = built.html("pages/cells")
        [figure] = re.findall(r"(?s)<figure.*?</figure>", page)
        assert words(figure).startswith("grown up Fig. 1 Growth: fast")
        assert "secret" not in page
        assert "#|" not in page
        assert "<aside>raw ``` html</aside>" in page
        assert "rawlatex" not in page

    @pytest.mark.parametrize(("page", "plots"), [("cells", 2), ("excerpt", 1)])
    def test_plot_gets_its_loader_script_from_a_hidden_cell(self, built, page, plots):
        assert re.findall("loadBokeh|drawPlot|banner", built.html(f"pages/{page}")) == ["loadBokeh", *["drawPlot"] * plots]


@pytest.mark.slow
def test_a_drawn_function_that_shows_nothing_stops_the_build(tmp_path):
    book = new_project(tmp_path)
    book.write("figures/empty.py", "def forgot():\n    pass\n")
    book.page("index", "# Page\n\n```{drawn} empty.forgot\n:folder: figures\n```\n")
    done = book.run("bookstitch.__main__", "build")
    assert done.status == 1
    assert "index.md:3: empty.forgot: ValueError: it shows nothing" in done.text


@pytest.mark.parametrize(
    ("source", "left", "metadata"),
    [
        ("#| tags: hide-input\n\nx", "x", {"tags": ["own", "hide-input"]}),
        ("# | tags:\n# |   - a\n# |   - own\n#| export\nx", "#| export\nx", {"tags": ["own", "a"]}),
        ("#| fig-cap: 'No. 1'\r\nx", "x", {"tags": ["own"], OPTIONS: {"caption": "No. 1"}}),
        ("x\n#| tags: [a]", "x\n#| tags: [a]", {"tags": ["own"]}),
    ],
)
def test_options_leave_the_source_for_the_metadata(source, left, metadata):
    cell = {"source": source, "metadata": {"tags": ["own"]}}
    take_options(cell)
    assert cell == {"source": left, "metadata": metadata}


def test_malformed_tags_are_refused():
    with pytest.raises(ValueError, match="takes a list"):
        take_options({"source": "#| tags: [a, b"})


def test_a_table_of_contents_may_come_from_an_extended_file(tmp_path):
    (tmp_path / "config").mkdir()
    (tmp_path / "myst.yml").write_text("extends: [config/old.yml, config/site.yml]")
    (tmp_path / "config/old.yml").write_text("project: {toc: [{file: old.md}]}")
    (tmp_path / "config/site.yml").write_text("extends: [toc.yml, site.yml]")
    (tmp_path / "config/toc.yml").write_text("project: {toc: [{file: new.md}]}")
    for name in ("old.md", "new.md"):
        (tmp_path / name).touch()
    assert list(chapters(tmp_path)) == [tmp_path / "new.md"]


def test_new_works_without_dependencies_and_build_says_what_to_install(tmp_path):
    def bookstitch(*arguments):
        program = "import sys; sys.modules.update(yaml=None, sphinx=None); from bookstitch.__main__ import main; sys.exit(main())"
        return subprocess.run([sys.executable, "-c", program, *arguments], cwd=tmp_path, capture_output=True, text=True)

    assert bookstitch("new", ".").returncode == 0
    assert re.fullmatch(r"bookstitch needs \w+, which is not installed: .* pip install ./book\n", bookstitch("build").stderr)
