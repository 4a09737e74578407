"""The chapters, without building them: what they quote and name is there. The build itself runs their sessions and figures."""

from __future__ import annotations

import ast
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from bookmaker import contents

ROOT = Path(__file__).resolve().parents[2]
CHAPTERS = sorted((ROOT / "book" / "chapters").rglob("*.md"))
STORY = sorted((ROOT / "book" / "chapters").glob("0[1-6]-*.md"))
INTRODUCTION = ROOT / "book/chapters/01-introduction.md"
FIRST_WORKFLOW = ROOT / "book/chapters/01-your-first-workflow.md"
EXAMPLES = sorted((ROOT / "book" / "examples").glob("*.py"))
NOTEBOOKS = sorted((ROOT / "demos").glob("[0-9][0-9]-*.ipynb"))
DIRECTIVE = re.compile(r"^```\{(\w+)\}[ \t]*([^\n]*)\n((?::[^\n]*\n)*)(.*?)^```", re.MULTILINE | re.DOTALL)


def directives(chapter: Path, name: str) -> list[tuple[str, dict[str, str], list[str]]]:
    """Argument, options and content lines of every such directive of a chapter."""
    found = []
    for kind, argument, options, content in DIRECTIVE.findall(chapter.read_text("utf8")):
        if kind == name:
            given = dict(re.findall(r"^:([\w-]+):[ \t]*(.*)$", options, re.MULTILINE))
            found.append((argument.strip(), given, content.splitlines()))
    return found


def each_chapter_with(*languages: str, among: list[Path] = CHAPTERS) -> pytest.MarkDecorator:
    """Run a test on each chapter that has a block of these languages, such as ``{whole}``. pytest fails if there is none."""
    fence = re.compile(rf"^```(?:{'|'.join(map(re.escape, languages))})\s", re.MULTILINE)
    chapters = [chapter for chapter in among if fence.search(chapter.read_text("utf8"))]
    return pytest.mark.parametrize("chapter", chapters, ids=lambda path: path.stem)


def defined(source: str, dotted: str) -> bool:
    """Whether the source defines this class, function or method."""
    node: ast.AST | None = ast.parse(source)
    for name in dotted.split("."):
        assert node is not None
        node = next((inner for inner in ast.iter_child_nodes(node) if getattr(inner, "name", None) == name), None)
        if node is None:
            return False
    return True


@each_chapter_with("{literalinclude}")
def test_every_literalinclude_target_exists(chapter: Path) -> None:
    listings = directives(chapter, "literalinclude")
    assert listings
    for path, options, _ in listings:
        source = (chapter.parent / path).read_text("utf8")
        if wanted := options.get("pyobject"):
            assert defined(source, wanted), f"{path} has no {wanted}"
        for edge in ("start-at", "end-at", "start-after", "end-before"):
            if text := options.get(edge):
                assert text.strip('"') in source, f"{path} has no line with {text!r}"


@each_chapter_with("{whole}")
def test_every_file_named_by_a_whole_directive_exists(chapter: Path) -> None:
    paths = [path for path, _, _ in directives(chapter, "whole")]
    assert paths
    assert [path for path in paths if not (chapter.parent / path).is_file()] == []


@each_chapter_with("python", "sh", "{literalinclude}", "{exercise}", among=STORY)
def test_the_listings_of_the_story_fit_80_columns(chapter: Path) -> None:
    reader = pytest.importorskip("sphinx.directives.code", reason="the extra `book` is not installed").LiteralIncludeReader
    listings = re.findall(r"^```(?:python|sh)\n(.*?)^```", chapter.read_text("utf8"), re.MULTILINE | re.DOTALL)
    for path, options, _ in directives(chapter, "literalinclude"):
        given = {name: None if name == "dedent" else value.strip('"') for name, value in options.items()}
        listings.append(reader(str(chapter.parent / path), given, SimpleNamespace(source_encoding="utf8")).read()[0])
    for name, _, _ in directives(chapter, "exercise"):
        listings += [path.read_text("utf8") for path in (ROOT / "book/live" / name.replace(".", "/")).glob("s*.py")]
    assert listings
    assert [line for listing in listings for line in listing.splitlines() if len(line) > 80] == []


NAMES = {
    "02": ["entry_figure.fields", "SIDE_EFFECT", "## Side effects"],
    "03": ["RocksDBStore", "LevelDBStore", "InMemoryStore", "NodeStorage", "NodeRuntime", "runtime.register"],
    "04": ["PING-REQ", "JoinAck", "| SUSPECT |"],
    "05": ["consistent hashing", "virtual nodes", "RemoteExecutor"],
    "06": ["WorkflowMetadata", "## Workflow migration"],
}


@pytest.mark.parametrize("number", NAMES)
def test_a_chapter_has_the_names_that_readers_look_for_in_it(number: str) -> None:
    text = "".join(page.read_text("utf8") for page in STORY if page.name.startswith(number))
    assert [name for name in NAMES[number] if name not in text] == []


def test_every_page_is_in_the_table_of_contents() -> None:
    assert sorted(ROOT / f"{name}.md" for part in contents().values() for name in part) == CHAPTERS


def test_every_term_that_is_used_is_defined_and_every_defined_one_is_used() -> None:
    glossary = (ROOT / "book/chapters/glossary.md").read_text("utf8")
    terms = re.findall(r"^(\w[\w -]*)\n  \S", glossary, re.MULTILINE)
    assert terms == sorted(terms, key=str.lower)
    lessons = [chapter for chapter in CHAPTERS if chapter.stem != "textbook"]  # its examples have a glossary of their own
    roles = re.findall(r"\{term\}`([^`]+)`", "".join(chapter.read_text("utf8") for chapter in lessons))
    linked = {" ".join(re.sub(r".*<(.+)>", r"\1", role, flags=re.DOTALL).split()).lower() for role in roles}
    assert linked <= {term.lower() for term in terms}
    text = re.sub(r"[\s_]+", " ", "".join(chapter.read_text("utf8") for chapter in CHAPTERS if chapter.stem != "glossary")).lower()
    assert [term for term in terms if term.lower() not in linked and not re.search(rf"\b{term.lower()}", text)] == []


def test_every_reference_is_cited_and_every_citation_has_its_reference() -> None:
    there = set(re.findall(r"^\((ref-[\w-]+)\)=", (ROOT / "book/chapters/references.md").read_text("utf8"), re.MULTILINE))
    cited = {name for chapter in CHAPTERS for name in re.findall(r"\(#(ref-[\w-]+)\)", chapter.read_text("utf8"))}
    assert cited == there


MARKER = re.compile(r'^<!-- @demo:num="(\d+)" -->$(?!\n```$)', re.MULTILINE)  # not one that a page quotes


def cells_of(demo: Path) -> list[dict[str, Any]]:
    return json.loads(demo.read_text("utf8"))["cells"]


def number_of(demo: Path) -> str:
    return demo.name[:2].removeprefix("0")


def title_of(demo: Path) -> str:
    heading = re.match(rf"# {number_of(demo)}\. (.+)", "".join(cells_of(demo)[0]["source"]))
    assert heading, f"begin {demo.name} with `# {number_of(demo)}. Your title`"
    return heading[1].strip()


def page_of(demo: Path) -> Path:
    page = f"book/chapters/demonstrations/{demo.stem}.md"
    assert (ROOT / page).exists(), f"add the page {page}"
    return ROOT / page


def test_each_demonstration_has_a_page_with_its_title_and_a_card_in_chapter_seven() -> None:
    chapter = (ROOT / "book/chapters/07-demonstrations.md").read_text("utf8")
    cards = MARKER.findall("".join(re.findall(r"(?s):::\{div\} gallery\n(.*?):::", chapter)))
    for demo in NOTEBOOKS:
        number = number_of(demo)
        title = title_of(demo)
        marker = f'<!-- @demo:num="{number}" -->'
        page = page_of(demo).read_text("utf8")
        assert f"# {title}" in page.splitlines(), f"give {demo.stem}.md the heading `# {title}`"
        assert MARKER.findall(page) == [number], f"put {marker} into {demo.stem}.md, as its only marker"
        assert cards.count(number) == 1, f"put {marker} into the gallery of book/chapters/07-demonstrations.md"
    assert len(MARKER.findall(chapter)) == len(NOTEBOOKS), "remove the marker that has no notebook, or is in no gallery"
    assert cards == sorted(cards, key=int), "put the markers in the order of their numbers"


def test_each_demo_opens_on_one_of_its_own_cells() -> None:
    for demo in NOTEBOOKS:
        number = number_of(demo)
        blocks = [options for argument, options, _ in directives(page_of(demo), "demo") if argument == number]
        openings = [options for options in blocks if "book-opening" in options.get("class", "")]
        example = f"```{{demo}} {number}\n:cell: card\n:class: book-opening only-on-screen\n```"
        assert openings, f"add this above the marker in {demo.stem}.md:\n{example}"
        cell_name = openings[0].get("cell")
        names = {name for cell in cells_of(demo) for name in (cell["id"], *cell["metadata"].get("tags", ()))}
        assert cell_name in names, f"in {demo.name}, give the tag `{cell_name}` to the cell with the opening figure"


def test_each_demo_has_its_number_and_title_in_the_menu() -> None:
    yaml = pytest.importorskip("yaml", reason="the extra `book` is not installed")
    parts = yaml.safe_load((ROOT / "_toc.yml").read_text("utf8"))["parts"]
    sections = [section for part in parts for chapter in part["chapters"] for section in chapter.get("sections", ())]
    for demo in NOTEBOOKS:
        entry = {"file": f"book/chapters/demonstrations/{demo.stem}", "title": f"{number_of(demo)}. {title_of(demo)}"}
        assert entry in sections, f"add this to _toc.yml, indented like the other demos:\n{yaml.dump([entry], allow_unicode=True)}"


@each_chapter_with("{terminal}")
def test_terminal_sessions_run_only_python_and_durable(chapter: Path) -> None:
    commands = [line for _, _, lines in directives(chapter, "terminal") for line in lines]
    assert commands
    assert [line for line in commands if line and not line.startswith(("python ", "durable ", "@"))] == []


def printed_programs(page: Path) -> dict[str, str]:
    """The programs that a page holds in its own text, by the file name that introduces each."""
    name_or_link = r"`(\w+\.py)`(?:\]\(\S+\))?"
    return dict(re.findall(rf"{name_or_link}:\n\n```python\n(.*?)^```", page.read_text("utf8"), re.MULTILINE | re.DOTALL))


def save_programs(page: Path, folder: Path) -> None:
    for name, source in printed_programs(page).items():
        (folder / name).write_text(source, "utf8")


@pytest.mark.parametrize(
    ("page", "names"),
    [
        (INTRODUCTION, ["status_column.py", "bank.py", "ledger.py", "orders.py"]),
        (FIRST_WORKFLOW, ["shipping.py", "run.py"]),
    ],
    ids=["introduction", "first workflow"],
)
def test_a_first_page_holds_the_programs_that_its_sessions_run(page: Path, names: list[str]) -> None:
    """A forge shows no included file, so these pages hold copies."""
    [folder] = {page.parent / options["folder"] for _, options, _ in directives(page, "terminal")}
    assert printed_programs(page) == {name: (folder / name).read_text("utf8") for name in names}


def test_first_programs_share_no_file_and_no_store_so_that_one_folder_can_hold_them_all() -> None:
    programs = [
        program for page in (ROOT / "README.md", INTRODUCTION, FIRST_WORKFLOW) for program in printed_programs(page).items()
    ]
    file_names = [file_name for file_name, _ in programs]
    store_names = [name for _, source in programs for name in re.findall(r'durable\.open\("(.*?)"', source)]
    assert len(set(file_names)) == len(file_names) == 7
    assert len(set(store_names)) == len(store_names) == 3


@pytest.mark.slow
def test_introduction_charges_once_with_a_workflow_and_twice_with_a_status_column(tmp_path: Path) -> None:
    terminal = pytest.importorskip("bookstitch.directives.terminal", reason="the extra `book` is not installed")
    save_programs(INTRODUCTION, tmp_path)
    column, workflow = (
        terminal.run_session(terminal.parse(lines), tmp_path) for _, _, lines in directives(INTRODUCTION, "terminal")
    )
    assert column.partition("$ python ledger.py\n")[2].count("42.00") == 2
    assert workflow.partition("$ python ledger.py\n")[2].count("42.00") == 1


@pytest.mark.slow
def test_the_first_workflow_survives_as_its_page_says(tmp_path: Path) -> None:
    terminal = pytest.importorskip("bookstitch.directives.terminal", reason="the extra `book` is not installed")
    save_programs(FIRST_WORKFLOW, tmp_path)
    [(_, _, lines)] = directives(FIRST_WORKFLOW, "terminal")
    session = terminal.run_session(terminal.parse([*lines, "python run.py"]), tmp_path)
    _, first, journal, _, second, third = re.split(r"^\$ .*\n", session, flags=re.MULTILINE)
    assert first == "charging order-7\nKilled\n"
    assert "charge" in journal
    assert "address" in journal
    assert second == "shipping order-7 to 12 Mill Lane\norder-7 is on its way\n"
    assert third == "order-7 is on its way\n"


@pytest.mark.slow
@pytest.mark.parametrize("program", EXAMPLES, ids=lambda path: path.stem)
def test_every_program_of_the_book_runs(program: Path, tmp_path: Path) -> None:
    if program.stem == "look":
        subprocess.run([sys.executable, program.with_name("orders.py")], cwd=tmp_path, check=True, timeout=60)
    if program.stem == "killer":  # it gives up after three deaths
        for _ in range(3):
            assert subprocess.run([sys.executable, program], cwd=tmp_path, check=False, timeout=60).returncode == 1
    subprocess.run([sys.executable, program], cwd=tmp_path, check=True, timeout=240)  # some simulate for long


@pytest.mark.slow
def test_the_pytest_file_of_the_page_on_testing_passes_in_an_empty_folder(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "book/examples/testing", tmp_path, dirs_exist_ok=True)
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert " 4 passed" in done.stdout, done.stdout


@each_chapter_with("python")
def test_a_program_in_the_text_compiles(chapter: Path) -> None:
    sources = re.findall(r"^```python\n(.*?)^```", chapter.read_text("utf8"), re.MULTILINE | re.DOTALL)
    assert sources
    for source in sources:
        compile(source, chapter.name, "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


def test_no_page_speaks_of_earlier_releases() -> None:
    """The steps of an upgrade belong in the changelog."""
    earlier = re.compile(
        r"\b(?:earlier|previous|older|first)\s+releases?\b|\bversions?\s+of\s+(?:this|the)\s+library", re.IGNORECASE
    )
    assert [chapter.stem for chapter in CHAPTERS if earlier.search(chapter.read_text("utf8"))] == []


def test_each_lesson_links_to_the_live_figure_that_it_names() -> None:
    teachers = (ROOT / "book/chapters/build-your-own/teachers.md").read_text("utf8")
    lessons = re.findall(r'^Live figure\n: "(.+?)",.*?\]\((.+?)\)', teachers, re.MULTILINE)
    book = "".join(chapter.read_text("utf8") for chapter in CHAPTERS)
    labelled = re.findall(r"^\(([\w-]+)\)=\n```\{live\}.*\n(?::.*\n)*?:title: (.+)", book, re.MULTILINE)
    assert len(lessons) == teachers.count("Live figure\n")
    assert set(lessons) <= {(title, f"#{label}") for label, title in labelled}


@pytest.mark.parametrize("page", STORY, ids=lambda path: path.stem)
def test_the_closing_link_of_a_page_leads_to_the_next_page(page: Path) -> None:
    pages = [Path(name).name for part in contents().values() for name in part]
    following = pages[pages.index(page.stem) + 1]
    last_paragraph = page.read_text("utf8").strip().rpartition("\n\n")[2]
    assert following in re.findall(r"\]\(([\w-]+)\.md\)", last_paragraph)


@pytest.mark.parametrize("summary", [page for page in STORY if page.stem.endswith("summary")], ids=lambda path: path.stem)
def test_quizzes_explain_the_right_answer_and_vary_its_place(summary: Path) -> None:
    quizzes = ["\n".join(lines) for _, _, lines in directives(summary, "quiz")]
    assert [quiz for quiz in quizzes if not re.search(r"^- \[x\] .*\n(?:  .*\n)*\n  \S", quiz, re.MULTILINE)] == []
    places = {re.findall(r"^- \[(.)\]", quiz, re.MULTILINE).index("x") for quiz in quizzes}
    assert len(places) > 1
