"""What a book has from MyST-NB keeps working beside bookstitch: its own notebooks, glue, and LaTeX environments."""

from __future__ import annotations

from pathlib import Path

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import displayed, markdown, ran
from bookstitch.sphinx_engine import commands
from bookstitch.stitching.outputs import GLUE
from bs4 import BeautifulSoup
from sphinxbook import Project, new_project, words

pytestmark = pytest.mark.slow

NOTEBOOK = "---\nfile_format: mystnb\nkernelspec: {{name: python3}}\n---\n# Chapter\n\n```{{code-cell}}\n{}\n```\n"


@pytest.fixture
def mine(tmp_path: Path) -> Project:
    return new_project(tmp_path)


def test_pages_that_myst_nb_executes_are_read_in_order_and_reported(
    mine: Project, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    mine.write("conf.py", "extensions = ['bookstitch']\nnb_execution_mode = 'cache'\n")
    mine.page("index", "# Rain\n\n```{toctree}\n:glob:\nch*\n```\n")
    for number in (1, 4, 5, 6):
        mine.page(f"ch{number}", "# Prose\n")
    mine.page("ch2", NOTEBOOK.format("open('clean.csv', 'w').write('417 mm');"))
    mine.page("ch3", NOTEBOOK.format("print(open('clean.csv').read())"))
    assert "417 mm" in mine.built("ch3")
    report = capfd.readouterr().out
    assert "read 7 of 7" not in report  # only other processes print that
    assert "ran:  2 notebooks\n" in report
    commands.build(mine.root, strict=True, verbose=True)
    assert "ran:  nothing\n  kept: 2 notebooks\n" in capfd.readouterr().out


def test_page_with_a_folder_of_its_own_lets_pages_be_read_side_by_side(
    mine: Project, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    mine.write("conf.py", "extensions = ['bookstitch']\n")
    mine.page("index", "# Rain\n\n```{toctree}\n:glob:\nch*\n```\n")
    for number in range(1, 6):
        mine.page(f"ch{number}", "# Prose\n")
    mine.page("ch6", NOTEBOOK.format("417").replace("kernelspec", "mystnb:\n  execution_in_temp: true\nkernelspec"))
    assert commands.build(mine.root, strict=True, verbose=True) == 0
    assert "417" in mine.html("ch6")
    assert "read 7 of 7" in capfd.readouterr().out


def glued(name: str, value: str, prefix: str) -> dict[str, object]:
    return displayed({f"{prefix}text/plain": value}) | {"metadata": {"scrapbook": {"name": name, "mime_prefix": prefix}}}


def test_demo_has_hidden_glue_and_the_markdown_of_jupyter(mine: Project) -> None:
    removed_cell = ran("glue", glued("count", "7", "")) | {"metadata": {"tags": ["remove-cell"]}}
    prose = "{glue:text}`total` of {glue:text}`count`. See https://example.org/a or setup.py ~~now~~.\n\n- [ ] Read"
    mine.saved("01-a", ran("glue", glued("total", "42", GLUE)), removed_cell, markdown(prose))
    box = BeautifulSoup(mine.built(), "html.parser").select_one(".bookstitch")
    assert "42 of 7." in words(str(box))
    assert not box.select(".cell_output")
    assert [link["href"] for link in box.select("a.external")] == ["https://example.org/a"]
    assert box.select_one("s").text == "now"
    assert box.select("input[type=checkbox]")


@pytest.mark.parametrize(("tags", "numbers"), [("none", ["(1)", "(3)"]), ("ams", ["(3)"])])
def test_equation_that_mathjax_numbers_gets_no_second_number(mine: Project, tags: str, numbers: list[str]) -> None:
    options = f"myst_enable_extensions = ['amsmath', 'dollarmath']\nmathjax3_config = {{'tex': {{'tags': {tags!r}}}}}\n"
    mine.write("conf.py", f"extensions = ['bookstitch']\n{options}")
    mine.page("index", "# A\n\n\\begin{equation}a\\end{equation}\n\n\\begin{equation}b\\tag{B}\\end{equation}\n\n$$c$$ (c)\n")
    page = BeautifulSoup(mine.built(), "html.parser")
    assert [number.contents[0] for number in page.select(".eqno")] == numbers
