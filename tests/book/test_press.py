"""The book's other forms: Markdown, `llms.txt`, the sitemap and the PDF. `test_browser` runs the notebooks in JupyterLite."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest
import yaml
from bookmaker import REPOSITORY, Book, code, copy_of_this_book, markdown
from bookstitch.markup import tag
from bookstitch.problems import BookError
from bookstitch.publishing import pdf
from bookstitch.publishing.contents import Page
from bookstitch.sphinx_engine import commands
from bookstitch.steps import steps
from bs4 import BeautifulSoup
from press import STORY_PARTS, cores, search, text

CONFIGURATION = f"""\
extensions = ["bookstitch", "press"]
root_doc, html_title, press_summary = "text/first", "Dice", "A book of dice."
templates_path = [{str(REPOSITORY / "book/_templates")!r}]
html_theme, html_theme_options = "sphinx_book_theme", {{"article_footer_items": ["formats.html"], "use_download_button": False}}
"""


@pytest.fixture
def dice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Book:
    for name in ("BOOK_URL", "BOOK_REPOSITORY", "BOOK_EXTRAS"):
        monkeypatch.delenv(name, raising=False)
    book = Book(tmp_path)
    (tmp_path / "conf.py").write_text(CONFIGURATION, "utf8")
    cell = {**code("print(6 * 7)"), "outputs": [{"output_type": "stream", "name": "stdout", "text": "42\n"}], "execution_count": 1}
    book.notebook("01-roll", markdown("# Roll"), cell, bookstitch={"saved": True})
    book.page("text/first", '# First\n\nSay `"<b>"` and [roll](roll.md).\n\n```{toctree}\n:caption: Games\nroll\n```')
    book.page("text/roll", '# Roll\n\n<!-- @demo:num="1" -->')
    return book


def built(book: Book) -> Path:
    assert commands.build(book.root, strict=True) == 0
    return book.root / "_build/html"


def test_a_plain_build_has_markdown_and_links_to_nothing_that_it_did_not_make(dice: Book) -> None:
    site = built(dice)
    assert (site / "llms.txt").read_text("utf8").endswith("- [First](text/first.md)\n\n## Games\n\n- [Roll](text/roll.md)\n")
    assert "[roll](roll.md)" in (site / "text/first.md").read_text("utf8")
    assert "```python\nprint(6 * 7)\n```\n\n```text\n42\n```" in (site / "text/roll.md").read_text("utf8")
    assert '<a href="roll.md">' in dice.html("text/roll")
    assert not re.findall(r"\.pdf|lite/|og:image|og:url", dice.html("text/roll"))
    assert not (site / "sitemap.xml").exists()


@pytest.mark.slow
def test_a_page_that_myst_nb_runs_follows_an_edit_of_the_library(dice: Book) -> None:
    dice.append("conf.py", "bookstitch_sources = ['library']")
    header = "---\nfile_format: mystnb\nkernelspec: {name: python3, display_name: Python 3}\nmystnb: {execution_mode: force}\n---"
    cell = "```{code-cell}\nprint(open('../library/sides.txt').read())\n```"
    dice.page("text/first", f"{header}\n# First\n\n{cell}\n\n```{{toctree}}\nroll\n```")
    for sides in ("sixteen", "twenty"):
        dice.write("library/sides.txt", sides)
        assert commands.build(dice.root, strict=False) == 0  # a strict build reads every page
        assert sides in dice.html("text/first")


def test_an_excerpt_offers_its_whole_file(dice: Book) -> None:
    program = "sides = 6\nprint(sides)\n"
    (dice.root / "text/dice.py").write_text(program, "utf8")
    excerpt = "Source: [dice.py](dice.py)\n```{literalinclude} dice.py\n:lines: 2\n```\n"
    dice.page("text/roll", f'# Roll\n\n<!-- @demo:num="1" -->\n\n{excerpt}')
    site = built(dice)
    [link] = BeautifulSoup(dice.html("text/roll"), "html.parser").select(".listing-source a")
    assert link.get_text() == "text/dice.py"
    assert (site / "text" / link["href"]).read_text("utf8") == program


def test_pages_link_to_the_repository_once_its_address_is_known(dice: Book, monkeypatch: pytest.MonkeyPatch) -> None:
    dice.page("text/roll", '# Roll\n\nClone [the code](../../README.md).\n\n<!-- @demo:num="1" -->')
    built(dice)
    assert "<p>Clone the code.</p>" in dice.html("text/roll")
    assert "The source code" not in dice.html("text/roll")

    monkeypatch.setenv("BOOK_REPOSITORY", "https://example.org/ada/dice")
    built(dice)
    links = BeautifulSoup(dice.html("text/roll"), "html.parser").find_all(href="https://example.org/ada/dice")
    assert [link.get_text() for link in links] == ["the code", "The source code"]


def test_a_program_is_highlighted_by_its_text_and_replaces_its_link(dice: Book, capsys: pytest.CaptureFixture[str]) -> None:
    page = '# Roll\n\n<!-- @demo:num="1" -->\n\n'
    (dice.root / "text/dice.py").write_text("sides = 6\nprint(sides)\n", "utf8")
    dice.page("text/roll", page + "Source: [dice.py](dice.py)\n```{whole} dice.py\nprint(\n```\n")
    built(dice)
    article = BeautifulSoup(dice.html("text/roll"), "html.parser").article
    assert [line.get_text().strip() for line in article.select(".hll")] == ["print(sides)"]
    assert "Source:" not in article.get_text()

    dice.page("text/roll", page + "```{whole} dice.py\nsides = 8\n```\n")
    assert commands.build(dice.root, strict=True) != 0
    assert "dice.py has no line with 'sides = 8'" in "".join(capsys.readouterr())


@pytest.mark.slow
def test_a_build_prints_its_phases_warnings_and_result_and_the_rest_only_with_v(dice: Book) -> None:
    header = "---\nfile_format: mystnb\nkernelspec: {name: python3}\nmystnb: {execution_mode: force}\n---\n"
    dice.page("text/first", header + "# First\n\n![](gone.png)\n\n```{code-cell}\n6 * 7\n```\n\n```{toctree}\nroll\n```")
    output = dice.run("sphinx.cmd.build", "-M", "html", ".", "_build").text
    assert "bookstitch: phase 3 of 3" in output
    assert "image file not readable" in output
    assert "build succeeded, 1 warning" in output
    assert "copying" not in output
    assert "joined the site" not in output
    assert "IPKernelApp" not in output
    assert "copying" in dice.run("sphinx.cmd.build", "-M", "html", ".", "_build", "-E", "-v").text


@pytest.mark.slow
@pytest.mark.parametrize(("nox_session", "advises_the_file"), [("book", False), ("", True)])
def test_jupyter_book_leaves_the_last_advice_to_nox(tmp_path, monkeypatch, nox_session, advises_the_file):
    monkeypatch.setenv("NOX_CURRENT_SESSION", nox_session)
    book = Book(tmp_path)
    book.write("_config.yml", "sphinx: {extra_extensions: [press]}")
    book.toc()
    book.page("index", "# Front")
    output = book.build().text
    assert "build succeeded" in output
    assert ("file://" in output) == advises_the_file


@pytest.mark.parametrize(
    ("core_count", "memory_bytes", "container_limit", "expected_workers"),
    [(2, 16e9, None, 2), (32, 64e9, "max\n", 8), (8, 4e9, None, 4), (32, 64e9, "3000000000\n", 3), (2, 0.5e9, None, 1)],
)
def test_workers_fit_the_cores_and_the_memory(tmp_path, monkeypatch, core_count, memory_bytes, container_limit, expected_workers):
    monkeypatch.setattr(cores.os, "sched_getaffinity", lambda _pid: range(core_count), raising=False)
    monkeypatch.setattr(cores.psutil, "virtual_memory", lambda: SimpleNamespace(total=memory_bytes))
    monkeypatch.setattr(cores, "CONTAINER_MEMORY", tmp_path / "memory.max")
    monkeypatch.setattr(cores, "CONTAINER_CPU", tmp_path / "cpu.max")
    if container_limit:
        cores.CONTAINER_MEMORY.write_text(container_limit)
    assert cores.worker_count(gigabytes_each=1) == expected_workers


@pytest.mark.parametrize(
    ("quota", "expected_workers"),
    [("200000 100000", 2), ("75000 50000", 2), ("50000 100000", 1), ("1600000 100000", 6), ("max 100000", 6)],
)
def test_workers_fit_a_containers_cpu_quota(tmp_path, monkeypatch, quota, expected_workers):
    monkeypatch.setattr(cores.os, "sched_getaffinity", lambda _pid: range(6), raising=False)
    monkeypatch.setattr(cores, "CONTAINER_CPU", tmp_path / "cpu.max")
    cores.CONTAINER_CPU.write_text(f"{quota}\n")
    assert cores.worker_count(gigabytes_each=0.001) == expected_workers


@pytest.mark.slow
def test_check_passes_on_a_page_with_a_stage(tmp_path: Path) -> None:
    book = copy_of_this_book(tmp_path / "copy")
    book.write("_toc.yml", "format: jb-book\nroot: book/chapters/stage\n")
    book.page("book/chapters/stage", "# Replay\n\n```{stage} 1\n```")
    (book.root / "demos").mkdir()
    checked = book.run("bookstitch.__main__", "check")
    assert checked.status == 0, checked.text


def test_a_public_address_gives_a_sitemap_and_previews(dice: Book, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BOOK_URL", "https://example.org/a&b")
    listed = [each.text for each in ElementTree.parse(built(dice) / "sitemap.xml").iterfind(".//{*}loc")]
    assert listed == ["https://example.org/a&b/text/first.html", "https://example.org/a&b/text/roll.html"]
    for name in ("text/first", "index"):
        metas = BeautifulSoup(dice.html(name), "html.parser").select("meta[property]")
        said = {meta["property"]: meta["content"] for meta in metas}
        assert said["og:url"] == listed[0]
        assert said["og:description"] == 'Say "<b>" and roll.'


@pytest.mark.parametrize(
    ("name", "value", "said"),
    [("BOOK_URL", "example.org", "not an address"), ("BOOK_EXTRAS", "epub", "not one of")],
)
def test_a_bad_setting_is_refused_at_once(dice: Book, monkeypatch: pytest.MonkeyPatch, name: str, value: str, said: str) -> None:
    monkeypatch.setenv(name, value)
    with pytest.raises(BookError, match=f"{name}: .*{said}"):
        built(dice)


@pytest.mark.parametrize(
    ("html", "expected"),
    [
        ('<div role="img" aria-label="Two shops"><svg><text>1 s</text></svg></div><style>p{}</style>', "[Figure: Two shops]"),
        (steps([(tag("b", "node-1"), "It votes.")], "Votes")._repr_html_(), "Votes\n\nIt votes."),
        (steps([(tag("p", "x", tag("svg", aria_label="A ring")), "It turns.")], "")._repr_html_(), "[Figure: A ring]\n\nIt turns."),
        ("<pre>```\nx\n```</pre>", "````\n```\nx\n```\n````"),
        (r'<span class="math">\(x_i\)</span>', "$x_i$"),
        ("<p>2<sup><em>n</em> - 1</sup> ways</p>", "2^(n - 1) ways"),
        ('<ol class="upperalpha"><li><p>Three.</p></li><li><p>One.</p></li></ol>', "- A. Three.\n- B. One."),
        ("<ol><li><p>Stop.</p></li><li><p>Copy.</p></li></ol>", "1. Stop.\n2. Copy."),
        ('<a href="../a.html#b">c</a> <a href="https://x.example/a.html">d</a>', "[c](../a.md#b) [d](https://x.example/a.html)"),
    ],
)
def test_html_is_converted_to_markdown(html: str, expected: str) -> None:
    assert text.markdown(html) == expected + "\n"


def test_an_article_on_paper_is_unfolded_and_links_within_the_file() -> None:
    links = "".join(f'<a href="{to}">x</a>' for to in ("#it", "two.html#it?at=3", "two.html", "../x.zip", "https://example.org/"))
    html = BeautifulSoup(f'<article class="bd-article"><details id="it">{links}</details></article>', "html.parser")
    article = pdf.printable_article(html, Page("a/one", "One", "", 1), {"a/one", "a/two"})
    assert [link["href"] for link in article.select("a")] == ["#a-one--it", "#a-two--it", "#a-two--", "https://example.org/"]
    assert article.select("details#a-one--it[open]")


def test_story_pdf_names_parts_that_the_book_has() -> None:
    parts = yaml.safe_load((REPOSITORY / "_toc.yml").read_text("utf8"))["parts"]
    assert [part["caption"] for part in parts[:2]] == STORY_PARTS


@pytest.mark.parametrize(
    ("better", "worse"),
    [
        ("# Games\ndice dice cards", "# Games\ndice cards cards"),
        ("# Games\ndice", "# Games\ndice" + " cards" * 20),
        ("# Games\n## Dice\ncards", "# Games\n## Cards\ndice"),
        ("# Dice\n## Games", "# Games\n## Dice"),
        ("# Games\ndice dice", "# Games\n[dice](dice/dice.md#dice) cards"),
    ],
    ids=["repeated", "short page", "heading", "title", "not in an address"],
)
def test_the_search_weighs_a_word_by_how_much_the_page_is_about_it(better: str, worse: str) -> None:
    script = search.index({"better": better, "worse": worse})
    weights = json.loads(script.partition(" = ")[2].removesuffix(";\n"))["weights"]["dice"]
    assert weights["0"] > weights["1"]


def test_the_readers_words_belong_to_pages_that_exist() -> None:
    names = tomllib.loads(search.READERS_WORDS.read_text("utf8"))
    assert [name for name in names if not (REPOSITORY / f"book/chapters/{name}.md").exists()] == []
