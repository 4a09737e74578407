"""Books for Jupyter Book 2. `nox -s jupyter-book-2` runs this file on the oldest and the newest release; Jupyter Book 1 skips it.

The site's theme would have to be downloaded. With an empty one, `build --site` writes each page's tree as JSON, which is what a
theme draws, and these tests read that.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path
from typing import Any

import pytest
from bookmaker import (
    MANUAL,
    REPOSITORY,
    Book,
    Built,
    code,
    displayed,
    example,
    markdown,
    marker,
    printed,
    ran,
    write_thirteen_demos,
)
from bookstitch.adoption.templates import create
from bookstitch.mystmd.tree import Node, walk
from bookstitch.stitching.outputs import WIDGET_VIEW

BIN = Path(sys.executable).parent
HAS_VERSION_2 = any(not each.version.startswith(("0.", "1.")) for each in distributions(name="jupyter-book"))
SVG = '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"><title>{}</title></svg>'
HEADER = "---\nkernelspec: {name: python3, display_name: Python 3, language: python}\n---\n\n"

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not HAS_VERSION_2, reason="needs Jupyter Book 2: nox -s jupyter-book-2")]


class MystBook(Book):
    def use_empty_theme(self) -> None:
        self.write("theme/template.yml", "jtex: v1\ntitle: No theme\n")
        self.edit("myst.yml", "book-theme", "./theme")

    def edit(self, name: str, old: str, new: str) -> None:
        text = (self.root / name).read_text("utf8")
        assert old in text
        self.write(name, text.replace(old, new))

    def configure(self, **options: Any) -> None:
        self.write("bookstitch.yml", json.dumps({f"bookstitch_{name}": value for name, value in options.items()}))

    def jupyter_book(self, *arguments: str, **variables: str) -> Built:
        variables = {**os.environ, "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}", **variables}
        pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run([BIN / "jupyter-book", *arguments], cwd=self.root, env=variables, text=True, timeout=240, **pipes)
        return Built(done.returncode, done.stdout)

    def built(self) -> Built:
        """Build without a warning."""
        built = self.jupyter_book("build", "--site", "--strict")
        assert built.status == 0, built.text
        assert not re.search("⚠|⛔", built.text), built.text
        return built

    def bookstitch(self, *arguments: str) -> Built:
        return self.run("bookstitch.__main__", *arguments)

    def faults(self) -> list[str]:
        """The faults of the book, on which `check` and the build must agree."""
        checked = self.bookstitch("check")
        built = self.jupyter_book("build", "--site")
        assert checked.status == 1, checked.text + built.text
        assert built.status == 1, checked.text + built.text
        assert re.findall(r"^  (\S.*)", built.text.partition(" problem(s)\n")[2], re.MULTILINE) == checked.text.splitlines()
        return checked.text.splitlines()

    def tree(self, page: str = "index") -> Node:
        return json.loads((self.root / "_build/site/content" / f"{page}.json").read_text("utf8"))["mdast"]


@pytest.fixture
def mine(tmp_path: Path) -> MystBook:
    made = MystBook(tmp_path / "somebody's book é")
    create(made.root, "jupyter-book-2")
    (made.root / "demos/01-dice.md").unlink()
    made.use_empty_theme()
    return made


def shown(tree: Node) -> Iterator[str]:
    """Yield each piece of text, code and output in a tree; of a rich output, its first form."""
    for node in walk(tree):
        if node["type"] in ("text", "code", "inlineCode"):
            yield node["value"]
        elif node["type"] == "output":
            for output in [node["jupyter_data"]] if "jupyter_data" in node else node["data"]:
                yield next(iter(output["data"].values()))["content"] if "data" in output else output["text"]


def of_type(tree: Node, kind: str) -> list[Node]:
    return [node for node in walk(tree) if node["type"] == kind]


def snapshot(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.parametrize("command", ["", "build .", "build --html", "init", "start", "clean --all -y"])
def test_this_repository_stops_with_one_sentence_and_changes_no_file(tmp_path: Path, command: str) -> None:
    book = MystBook(tmp_path)
    for name in ("myst.yml", "_config.yml", "_toc.yml", "book/needs-jupyter-book-1.mjs", "book/chapters/glossary.md"):
        book.write(name, (REPOSITORY / name).read_text("utf8"))
    book.write("_build/html/index.html", "built before")
    before = snapshot(tmp_path)
    stopped = book.jupyter_book(*command.split())
    assert stopped.status == 1
    assert stopped.text.strip().endswith("build it with `python3 noxfile.py -s book`.")
    assert snapshot(tmp_path) == before
    assert "needs Jupyter Book 1" in book.bookstitch("build").text


def test_a_command_that_would_make_no_site_says_what_to_do(mine: MystBook, tmp_path: Path) -> None:
    create(tmp_path / "sphinx")
    for stopped, remedy in (
        (MystBook(tmp_path / "sphinx").jupyter_book("build", "."), "python -m bookstitch build"),
        (mine.jupyter_book("build", "."), "jupyter-book build --html"),
        (mine.jupyter_book("build", "--site", BOOKSTITCH_PYTHON="false"), "install it, or set BOOKSTITCH_PYTHON"),
    ):
        assert stopped.status == 1
        assert remedy in stopped.text
    mine.edit("myst.yml", "[bookstitch.mjs]", "[]")
    assert "add bookstitch.mjs to `project.plugins`" in mine.bookstitch("check").text


def test_thirteen_demos_are_executed_once_for_both_engines(mine: MystBook) -> None:
    write_thirteen_demos(mine)
    mine.edit("index.md", "## Section 5", "(section-5)=\n## Section 5")
    assert mine.built().executed == 13
    pieces = list(shown(mine.tree()))
    assert [each for each in pieces if each.startswith(("Demo", "answer"))] == [
        each for n in range(1, 14) for each in (f"Demo {n}: Question {n}", f"answer {n * 1000}\n")
    ]
    assert [each["identifier"] for each in of_type(mine.tree(), "crossReference")] == ["demo-3", "section-5"]
    sources = [mine.root / "_build/site/public" / link["url"].lstrip("/") for link in of_type(mine.tree(), "link")]
    downloaded_outputs = [json.loads(path.read_bytes())["cells"][1]["outputs"][0]["text"] for path in sources]
    assert downloaded_outputs == [f"answer {n * 1000}\n" for n in range(1, 14)]
    assert mine.built().executed == 0
    plain = mine.run("sphinx.cmd.build", "-W", ".", "_build/plain")
    assert plain.status == 0, plain.text
    assert plain.executed == 0, plain.text
    mine.edit("demos/02-question.ipynb", "answer", "reply")
    assert mine.built().executed == 1
    assert "reply 2000\n" in shown(mine.tree())


def test_outputs_keep_their_order_and_tags_remove_what_they_say(mine: MystBook) -> None:
    table = displayed({"text/plain": "repr", "text/html": "<b>table</b>"})
    warning = {**printed("warning"), "name": "stderr"}
    state = {"application/vnd.jupyter.widget-state+json": {"state": {"w": {"state": {"value": "</script>"}}}}}
    mine.write("demos/beside.txt", "beside")
    mine.saved(
        "00-outputs",
        markdown("An opening."),
        markdown("# Ada's `title`\n\nA claim.[^1]\n\n[^1]: A note."),
        ran("loop()", printed("one "), printed("\x1b[?25ltwo\n"), table, printed("1%\r"), warning, printed("100%"), table),
        ran("quiet()", printed("1%\r"), warning, printed("100%"), tags=("remove-stderr", "remove-input")),
        ran("secret()", printed("secret"), tags=("remove_cell",)),
        ran("kept()", printed("secret"), tags=("remove-output",)),
        ran("data", displayed({"application/json": {"a": 1}, "text/plain": "<JSON object>"})),
        ran("frame", displayed({"text/html": "<iframe src='beside.txt'>"})),
        ran("slider", displayed({WIDGET_VIEW: {"model_id": "w"}, "text/plain": "Slider"})),
        code(""),
        widgets=state,
    )
    mine.page("index", f"# Page\n\nOwn.[^1]\n\n{marker(0)}[^1]: Own note.")
    mine.built()
    *pieces, widget, note, own_note = list(shown(mine.tree()))[1:]
    assert pieces == [
        *("Demo 0: Ada's title", " (saved output) ", "00-outputs.ipynb", "An opening.", "A claim."),
        *("loop()", "one two\n", "<b>table</b>", "1%", "warning", "100%", "<b>table</b>", "100%", "kept()"),
        *("data", '{\n  "a": 1\n}', "frame", "<iframe src='data:text/plain;base64,YmVzaWRl'>", "slider"),
    ]
    assert widget.startswith("<iframe")
    assert r"\u003c/script" in widget
    assert note == "A note."
    assert own_note == "Own note."
    assert len({each["identifier"] for each in of_type(mine.tree(), "footnoteDefinition")}) == 2


def test_one_cell_can_appear_as_several_numbered_figures(mine: MystBook) -> None:
    plots = [displayed({"image/svg+xml": SVG.format(name)}) for name in ("first", "second")]
    outputs = [printed("a"), printed("b"), displayed({"text/plain": "Line2D"}, "execute_result"), *plots]
    mine.saved("01-a", markdown("# Plots"), markdown("The story."), ran("draw()", *outputs, tags=("plots", "remove-cell")))
    figures = [
        ":cell: plots\n:name: One\nA *caption*.\n\nA legend.",
        ":cell: cell-3\n:name: two\n:output: 3\n:alt: Rising\n:width: 50%\n:class: wide\nAnother.",
        ":cell: 3\n:show: code",
        ":cell: 2",
    ]
    mine.page("index", "# Page\n\n" + "".join(f"```{{demo}} 1\n{each}\n```\n\n" for each in figures) + "{numref}`two`")
    mine.built()
    first, second = of_type(mine.tree(), "container")
    assert list(shown(first))[:4] == ["ab", SVG.format("first"), SVG.format("second"), "saved output"]
    assert "".join(shown(first)).endswith("A caption.A legend.")
    assert [(each["enumerator"], each["identifier"]) for each in (first, second)] == [("1", "one"), ("2", "two")]
    (image,) = of_type(second, "image")
    assert image["alt"] == "Rising"
    assert image["width"] == "50%"
    assert "wide" in second["class"]
    assert (mine.root / "_build/site/public" / image["url"].lstrip("/")).read_text() == SVG.format("second")
    assert re.search(r"Another\.draw\(\)saved outputThe story\.Figure\s2$", "".join(shown(mine.tree())))


def test_a_markdown_notebook_with_parameters_is_executed_by_the_command_line(mine: MystBook) -> None:
    cells = "```{code-cell}\n:tags: [parameters]\nn = 1\n```\n\nFirst.\n\n+++\n\nSecond.\n\n```{code-cell}\nprint(n * 7)\n```"
    mine.write("demos/01-a.md", f"{HEADER}# Title\n\n{cells}\n\nLast.\n")
    mine.configure(parameters={"n": 6}, label="Lab")
    mine.write("part.txt", f"- {marker(1)}")
    mine.page("index", "# Page\n\n[](#demo-1)\n\n:::{note}\n```{include} part.txt\n```\n:::\n\n```{demo} 1\n:cell: 4\n```\n")
    assert mine.bookstitch("check").status == 0
    assert not (mine.root / "_build/site/content").exists()
    assert not (mine.root / "_build/.bookstitch").exists()
    assert "1 of 1 notebooks executed" in mine.bookstitch("execute").text
    built = mine.jupyter_book("build", "--site", "--strict")
    assert built.status == 0, built.text
    assert built.executed == 0, built.text
    assert [each.strip() for each in shown(mine.tree()) if each.strip()] == [
        *("Lab 1: Title", "Note", "Lab 1: Title", "01-a.md", ".ipynb", "n = 1", "# Parameters\nn = 6"),
        *("First.", "Second.", "print(n * 7)", "42", "Last.", "Second."),
    ]


def test_faults_get_the_messages_that_sphinx_gives(mine: MystBook) -> None:
    for number in range(1, 6):
        mine.saved(f"0{number}-a", ran("1", printed("pid 123"), tags=("twice", "remove-cell")), ran("2", tags=("twice",)))
    mine.saved("06-nested", markdown("Text."), markdown(marker(1)))
    mine.saved("07-lost", ran("a", displayed({"application/x-own": "1"})), ran("b", displayed({"text/vnd.mermaid": "a"})))
    mine.saved("08-unused", ran("1"))
    mine.write("part.txt", f"Text.\n\n{marker(11)}")
    faults = [
        f"```\n{marker(1)}```\n{marker(1)}% {marker(9)}`{marker(9).strip()}`\n\n{marker(1, 6, 7, 9)}<!-- @demo:num=2 -->",
        f'## Title {marker(3)}See {marker(3)}<!- @demo:num="5" -->',
        *(f"```{{demo}} 4\n{each}\n```" for each in (":cell: nope", ":cell: twice", ":cell: 2", ":cell: 1", ":cel: 2", "Text.")),
        *(f"```{{demo}} 4\n:cell: 1\n{each}\n```" for each in (":output: 2", ":show: all", ":width: big", "1. Results")),
        "```{demo}\n```\n\n```{include} part.txt\n```",
    ]
    mine.page("index", "# Page\n\n" + "\n\n".join(faults))
    mine.configure(leaks=["pids"])
    found = mine.faults()
    mine.write("conf.py", "extensions = ['bookstitch']\nbookstitch_leaks = ['pids']\n")
    of_sphinx = mine.bookstitch("check").text.splitlines()
    assert sorted(found) == sorted(of_sphinx)
    assert len(found) == 22


def test_features_that_only_sphinx_supports_are_refused(mine: MystBook) -> None:
    mine.page("index", f"# Page\n\n{marker(1)}")
    mine.write("demos/01-a.py", "# %%\nprint(1)\n")
    (fault,) = mine.faults()
    assert fault.startswith("demos/01-a.py: Jupyter Book 2 reads only .ipynb and MyST Markdown; convert it")
    mine.saved("01-a", ran("print(1)", printed("1")))
    mine.edit("myst.yml", "demos/[0-9]*", "elsewhere/*")
    assert mine.faults() == ["demos/01-a.ipynb: is not a page of the book; add it to `toc` in myst.yml, with `hidden: true`"]
    mine.configure(gallery="demos")
    assert "bookstitch.yml: bookstitch_gallery: works only in Sphinx" in mine.bookstitch("execute").text


def test_a_failing_notebook_stops_the_build(mine: MystBook) -> None:
    mine.notebook("01-a", code("1"), code("1 / 0"))
    built = mine.jupyter_book("build", "--site")
    assert built.status == 1
    assert built.text.count("demos/01-a.ipynb: cell 2: ZeroDivisionError") == 1
    assert not (mine.root / "_build/site/content/index.json").exists()


def test_the_plugin_does_not_import_sphinx() -> None:
    program = "import sys, bookstitch.mystmd.__main__, bookstitch.mystmd.commands; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert not {"sphinx", "docutils", "myst_nb"}.intersection(loaded)


def test_the_manual_s_book_works_as_written(tmp_path: Path) -> None:
    """Except for the theme, and so for the last step from trees to HTML."""
    section = MANUAL.partition("## Jupyter Book 2")[2]
    _install, new, *_ = re.search(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)[1].splitlines()
    variables = {**os.environ, "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}"}
    (tmp_path / "checkout").mkdir()
    subprocess.run(new, shell=True, cwd=tmp_path / "checkout", env=variables, check=True)
    (root,) = set(tmp_path.iterdir()) - {tmp_path / "checkout"}
    book = MystBook(root)
    book.use_empty_theme()
    figure = example("demos", "fig-dice")
    book.page("index", f"{(root / 'index.md').read_text('utf8')}\n{figure}")
    book.built()
    page = "".join(shown(book.tree()))
    assert page.count("7 ■■■■■■") == 2
    assert re.search(r"Figure\s1 peaks in the middle", page)


def test_directives_that_need_sphinx_stop_the_build(mine: MystBook) -> None:
    mine.saved("01-a", markdown("# A"), markdown("```{quiz}\nQ\n```"))
    blocks = ["```{drawn} a.b\n```", "```{exercise} exercises.double\n```", "```{exercise} MyST's own\nAdd.\n```", "{play}`a`"]
    mine.page("index", "\n\n".join(["# Page", *blocks, "````{note}\n```{terminal}\n$ ls\n```\n````", marker(1)]))
    assert [re.match(r"(.*): bookstitch's \{(\w+)\} works only in Sphinx", fault).groups() for fault in mine.faults()] == [
        ("demos/01-a.ipynb: cell 2", "quiz"),
        ("index.md:3", "drawn"),
        ("index.md:6", "exercise"),
        ("index.md:13", "play"),
        ("index.md:16", "terminal"),
    ]


def test_editable_cells_jupyterlite_and_the_pdf_are_refused(mine: MystBook) -> None:
    mine.saved("01-a", ran("1", tags=("editable",)))
    mine.page("index", f"# Page\n\n{marker(1)}```{{demo}} 1\n:cell: 1\n:editable:\n```")
    places = [fault.partition(": an editable cell works only in Sphinx")[0] for fault in mine.faults()]
    assert places == ["demos/01-a.ipynb: cell 1", "index.md:5"]
    refused_options = {"launch": ["jupyterlite"], "pdf": "a.pdf", "packages": ["numpy"]}
    refused_options |= {"local_mathjax": True, "widget_states": 125, "editable": [1]}
    for name, value in [*refused_options.items(), ("launch", ["zip"])]:
        mine.configure(**{name: value})
        assert re.search(f"bookstitch_{name}: .*works only in Sphinx", mine.bookstitch("execute").text)


def test_a_demo_downloads_as_a_notebook_and_opens_in_binder(mine: MystBook) -> None:
    mine.write("demos/01-a.md", HEADER + "```{code-cell}\n6 * 7\n```\n")
    mine.configure(launch=["binder"], repository="https://github.com/somebody/course")
    mine.built()
    _, notebook, binder = (link["url"] for link in of_type(mine.tree(), "link"))
    assert json.loads((mine.root / "_build/site/public" / Path(notebook).name).read_text("utf8"))["cells"][0]["source"] == "6 * 7"
    assert binder.startswith("https://mybinder.org/v2/gh/somebody/course/main?urlpath=notebooks%2Fdemos%2F01-a.md%3Ffactory%3D")


def test_a_stepped_figure_a_quiz_and_options_in_comments_reach_the_page(mine: MystBook) -> None:
    figure = "#| tags: [remove-input]\n#| caption: Counting\nfrom bookstitch.steps import steps\nsteps([(1, 'One.'), (2, 'Two.')])"
    question = "from bookstitch.quiz import quiz\nquiz('Q\\n- [x] a\\n- [ ] b\\n\\n  No.')"
    mine.notebook("01-a", markdown("# A"), code(figure), code(question, "remove-input"))
    mine.page("index", f"# Page\n\n{marker(1)}")
    mine.built()
    page = "".join(shown(mine.tree()))
    assert 'customElements.define("bookstitch-steps"' in page
    assert 'customElements.define("bookstitch-quiz"' in page
    assert "Counting" in page
    assert "import steps" not in page

    mine.write("bookstitch.yml", "language: fr\n")
    mine.write("locales/fr/LC_MESSAGES/bookstitch.po", 'msgid "Demo"\nmsgstr "Atelier"\n')
    assert mine.built().executed == 0
    assert "La réponse est A." in "".join(shown(mine.tree()))
    assert "Atelier 1: A" in [node["value"] for node in of_type(mine.tree(), "text")]


def test_solutions_stop_a_book_until_they_are_released(mine: MystBook) -> None:
    sheet = mine.saved("01-sheet", ran("### BEGIN SOLUTION\nx = 1\n### END SOLUTION")).read_text("utf8")
    for name in ("page.ipynb", "linked.ipynb"):
        mine.write(name, sheet)
    mine.page("index", f"# Course\n\n[Exam](linked.ipynb)\n\n{marker(1)}")
    mine.edit("myst.yml", "- file: index.md", "- file: index.md\n    - file: page.ipynb")
    names = ["demos/01-sheet.ipynb", "linked.ipynb", "page.ipynb"]
    assert sorted(fault.partition(": Jupyter Book 2 would publish")[0] for fault in mine.faults()) == names
    mine.configure(assignments="solutions")
    output = mine.built().text
    assert sorted(re.findall(r"(\S+): the solutions are published", output)) == names


def test_parameters_are_hidden_as_the_cell_that_they_override_is(mine: MystBook) -> None:
    for number, tag in enumerate(("remove-input", "hide-input", "hide-cell"), 1):
        mine.notebook(f"0{number}-a", markdown("# A"), code("account = ''", "parameters", tag), code("print(len(account))"))
    mine.configure(parameters={"account": "zebra"})
    mine.page("index", f"# Page\n\n{marker(1, 2, 3)}")
    mine.built()
    assert [node.get("visibility") for node in walk(mine.tree()) if "zebra" in node.get("value", "")] == ["hide", "hide"]
