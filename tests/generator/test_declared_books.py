"""`init` reads the book that `_quarto.yml` or `myst.yml` declares, and guesses nothing."""

from __future__ import annotations

import runpy
import zipfile
from pathlib import Path
from typing import Any

import pytest
import yaml
from bookmaker import code, markdown
from bookstitch.adoption.course import adopt
from bookstitch.config.config_files import configuration_file, needs_only_bookstitch
from bookstitch.problems import BookError
from bs4 import BeautifulSoup
from coursemaker import Course
from sphinx_external_toc.parsing import parse_toc_yaml

BIBLIOGRAPHY = "@book{lamb, author={Lamb, Horace}, title={Hydrodynamics}, publisher={CUP}, year={1895}}"


@pytest.fixture
def course(tmp_path: Path) -> Course:
    return Course(tmp_path)


def write_pages(course: Course, *names: str) -> None:
    for name in names:
        course.write(name, f"# {Path(name).stem.title()}\n\nText.\n")


def quarto(course: Course, *chapters: Any, book: dict[str, Any] | None = None, **options: Any) -> None:
    course.write("index.md", "# Preface {.unnumbered}\n")
    course.write("_quarto.yml", yaml.safe_dump({"book": {"chapters": ["index.md", *chapters], **(book or {})}, **options}))


def myst(course: Course, **project: Any) -> None:
    course.write("myst.yml", yaml.safe_dump({"version": 1, "project": project}))


def init(course: Course) -> str:
    return "\n".join(adopt(course.root, run=False))


def listed(course: Course) -> list[str]:
    return list(parse_toc_yaml(course.root / "_toc.yml"))


def menu(course: Course, page: str = "index") -> list[str]:
    sidebar = BeautifulSoup(course.html(page), "html.parser").select(".bd-docs-nav .caption, .bd-docs-nav a")
    return [item.get_text().partition("{")[0].strip() for item in sidebar]


def snapshot(course: Course) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in course.root.rglob("*") if path.is_file()}


def test_quarto_book_has_its_order_parts_and_numbers(course: Course) -> None:
    write_pages(course, "waves.md", "sky.md", "moon.md", "units.md")
    course.write("pause.md", "```sh\n# a comment\n```\n\n# Pause {-}\n")
    course.write("sun.md", "# Sun\n\n$$ x $$ (heat)\n\n```{table} Sizes\n| a |\n|---|\n| 1 |\n```\n")
    course.write("units.md", "# Units\n\n## Metre\n\n$$ y $$ (metre)\n")
    sea = {"part": "The sea", "chapters": [{"href": "waves.md", "text": "Swell"}, "---", "pause.md", {"file": "moon.md"}]}
    quarto(course, sea, {"text": "---"}, {"part": "sky.md", "chapters": ["sun.md"]}, book={"appendices": ["units.md"]})
    init(course)
    course.build("-W")
    assert menu(course)[1:] == ["The sea", "1. Swell", "Pause", "2. Moon", "Sky", "Sky", "3. Sun", "Appendices", "A. Units"]
    assert course.texts("sun", ".eqno, .caption-number") == ["(3.1)", "Table 3.1"]
    assert course.texts("units", "h2, .eqno") == ["A.1. Metre", "(A.1)"]


def test_numbered_home_page_is_chapter_one(course: Course) -> None:
    quarto(course, "waves.md", book={"title": "Tides"})
    write_pages(course, "index.md", "waves.md")
    assert "Wrote contents.md" in init(course)
    course.build("-W")
    assert menu(course, "contents") == ["Tides", "1. Index", "2. Waves"]


def test_book_without_numbers_gets_none(course: Course) -> None:
    write_pages(course, "waves.md")
    quarto(course, "waves.md", format={"html": {"number-sections": False}})
    init(course)
    assert "numbered" not in (course.root / "_toc.yml").read_text()


def test_title_authors_and_language_stay_text(course: Course) -> None:
    title = 'The "$5" wave\'s \\n'
    quarto(course, book={"title": title, "author": ["Ada", {"name": "O'Neil"}]}, lang="pt-BR")
    init(course)
    options = runpy.run_path(str(course.root / "conf.py"))
    assert (options["project"], options["author"], options["language"]) == (title, "Ada, O'Neil", "pt_BR")
    assert options["bookstitch_tidy_menu"] is False


def test_book_in_a_subfolder_is_found_and_its_files_stay(tmp_path: Path) -> None:
    course = Course(tmp_path / "book")
    quarto(course)
    (course.root / "_quarto.yml").rename(course.root / "_quarto.yaml")
    before = snapshot(course)
    adopt(tmp_path, run=False)
    assert listed(course) == ["index.md"]
    assert before.items() <= snapshot(course).items()


def test_citations_get_a_page_and_round_brackets(course: Course) -> None:
    course.write("sea.bib", BIBLIOGRAPHY)
    course.write("waves.md", "# Waves\n\n{cite:p}`lamb` and {cite:t}`lamb`")
    quarto(course, "waves.md", bibliography="sea.bib")
    init(course)
    course.build("-W")
    assert course.texts("waves", "p") == ["(Lamb, 1895) and Lamb (1895)"]
    assert course.body("waves").select_one("p a")["href"].startswith("references.html#")
    assert needs_only_bookstitch(course.root)


def test_book_with_a_place_for_references_gets_no_page(course: Course) -> None:
    course.write("sea.bib", BIBLIOGRAPHY)
    course.write("sources.md", "# Sources\n\n::: {#refs}\n:::\n")
    quarto(course, "sources.md", bibliography=["sea.bib"])
    init(course)
    assert listed(course) == ["index.md", "sources.md"]


def test_what_the_book_leaves_out_is_nowhere_in_the_site(course: Course) -> None:
    course.chapter("waves", markdown("# Waves\n\n[Answers](answers.ipynb)"), code("import glob\nglob.glob('**/*')"))
    course.chapter("answers", markdown("# Twelve"))
    course.write("draft.md", "---\ndraft: true\n---\n# Twelve")
    for name in ("_book/answers.html", "_freeze/answers/html.json", "answers_files/a.txt", "_extensions/a/README.md", "_part.md"):
        course.write(name, "Twelve")
    quarto(course, "waves.ipynb", "draft.md")
    init(course)
    init(course)
    course.append("conf.py", 'bookstitch_launch = ["zip"]')
    course.build()
    site_files = [path for path in (course.root / "_build/html").rglob("*") if path.is_file()]
    [archive] = [zipfile.ZipFile(path) for path in site_files if path.suffix == ".zip"]
    with archive:
        assert not [name for name in archive.namelist() if b"Twelve" in archive.read(name)]
    assert not [path for path in site_files if b"Twelve" in path.read_bytes()]


def test_second_init_adds_only_what_the_declaration_has_gained(course: Course) -> None:
    write_pages(course, *(f"{name}.md" for name in "abcdefgz"))
    course.write("pause.md", "# Pause {-}")
    quarto(course, "b.md", "c.md", "d.md", "z.md")
    init(course)
    toc_path = course.root / "_toc.yml"
    toc_path.write_text(toc_path.read_text().replace("      - file: c.md\n", "") + "# my remark\n")
    write_pages(course, "exam.md")
    quarto(course, "a.md", "b.md", "pause.md", "c.md", "d.md", "e.md", book={"appendices": ["f.md", "g.md"]})
    notes = init(course)
    assert listed(course) == ["index.md", "a.md", "b.md", "pause.md", "d.md", "e.md", "z.md", "f.md", "g.md"]
    assert [part.get("numbered") for part in yaml.safe_load(toc_path.read_text())["parts"]] == [True, None, True, True]
    assert "# my remark" in toc_path.read_text()
    assert "which _quarto.yml does not list:\n  ./: z.md" in notes
    before = snapshot(course)
    init(course)
    assert snapshot(course) == before


def test_unsupported_keys_are_named(course: Course) -> None:
    quarto(course, filters=["a.lua"], csl="apa.csl", project={"resources": ["data"]}, format={"html": {"include-in-header": "a"}})
    course.write("_quarto-teacher.yml", "")
    assert "in _quarto.yml: filters, include-in-header, csl, resources, _quarto-teacher.yml" in init(course)


def test_quarto_website_is_said_to_be_unread(course: Course) -> None:
    course.chapter("waves", markdown("# Waves"))
    course.write("_quarto.yml", "project: {type: website}")
    assert "_quarto.yml declares no book" in init(course)


def test_qmd_pages_are_said_to_have_no_outputs(course: Course) -> None:
    course.write("waves.qmd", "# Waves\n\n```{python}\n1 + 1\n```\n")
    quarto(course, "waves.qmd")
    assert "A .qmd file saves no outputs" in init(course)


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("_quarto.yml", "book: {chapters: [index.md, gone.qmd]}", "book.chapters: there is no file gone.qmd"),
        ("_quarto.yml", "book: {chapters: [index.md", "_quarto.yml: cannot be read"),
        ("_quarto.yml", "book: {chapters: index.md}", "book.chapters: is not a list"),
        ("_quarto.yml", "book: {chapters: [{title: a}]}", "neither a file nor a part"),
        ("_quarto.yml", "book: [index.md]", "book: is not a mapping"),
        ("_quarto.yml", "project: {type: book}", "book.chapters: is missing"),
        ("_quarto.yml", "book: {chapters: [index.md]}\nbibliography: gone.bib", "bibliography: there is no file gone.bib"),
        ("myst.yml", "project: {toc: [{file: gone}]}", "project.toc: there is no file gone"),
        ("myst.yml", "project: {toc: [index.md]}", "has none of `file`"),
        ("myst.yml", "project: {math: [a]}", "project.math: is not a mapping"),
        ("myst.yml", "project: a", "project: is not a mapping"),
    ],
)
def test_faulty_declaration_is_refused_before_anything_is_written(course: Course, name: str, text: str, message: str) -> None:
    write_pages(course, "index.md")
    course.write(name, text)
    before = snapshot(course)
    with pytest.raises(BookError, match=message):
        init(course)
    assert snapshot(course) == before


def test_myst_book_has_its_contents(course: Course) -> None:
    write_pages(
        course, "home.md", "sea.md", "waves.md", "secret.md", "other.md", *(f"labs/{name}.md" for name in (2, 10, "index", "key"))
    )
    sea = {"file": "sea", "children": [{"title": "More", "children": [{"file": "waves.md", "title": "Swell"}]}]}
    labs = {"title": "Labs", "children": [{"pattern": "labs/*.{md,ipynb}"}, {"url": "https://example.org", "title": "Data"}]}
    course.write(
        "base.yml", yaml.safe_dump({"project": {"toc": [{"file": "home.md"}, sea, labs, {"file": "secret.md", "hidden": True}]}})
    )
    course.write("myst.yml", "extends: base.yml\nproject: {title: Tides, exclude: labs/key.md, numbering: {titles: true}}")
    before = snapshot(course)
    notes = init(course)
    course.build("-W")
    assert menu(course, "home") == ["Home", "1. Sea", "1.1. Swell", "Labs", "2. Index", "3. 2", "4. 10", "Data"]
    assert "Left out secret.md: myst.yml hides it" in notes
    assert "delete its line in _toc.yml:\n  ./: home.md, sea.md, waves.md\n  labs/: index.md, 2.md, 10.md\n" in notes
    assert configuration_file(course.root) == "conf.py"
    assert before.items() <= snapshot(course).items()


def test_second_init_adds_a_nested_page(course: Course) -> None:
    write_pages(course, "home.md", "a.md", "b.md", "c.md", "d.md")
    myst(course, toc=[{"file": "home.md"}, {"file": "a.md", "title": "A"}, {"file": "d.md"}])
    init(course)
    myst(course, toc=[{"file": "home.md"}, {"file": "a.md", "children": [{"file": "b.md"}, {"file": "c.md"}]}, {"file": "d.md"}])
    init(course)
    assert parse_toc_yaml(course.root / "_toc.yml")["a.md"].child_files() == ["b.md", "c.md"]


def test_myst_book_without_contents_has_all_but_the_excluded_pages(course: Course) -> None:
    write_pages(course, "index.md", "waves.md", "drafts/exam.md")
    course.write("sea.bib", BIBLIOGRAPHY)
    myst(course, exclude=["drafts/**"])
    init(course)
    init(course)
    assert listed(course) == ["index.md", "waves.md", "references.md"]


def test_legacy_contents_count_only_if_myst_yml_has_none(course: Course) -> None:
    write_pages(course, "home.md", "waves.md")
    course.write("_toc.yml", "format: jb-book\nroot: waves\nchapters:\n- file: home\n")
    course.write("references.bib", BIBLIOGRAPHY)
    myst(course, toc=[{"file": "home.md"}])
    with pytest.raises(BookError, match="rename or delete"):
        init(course)
    myst(course, title="Tides")
    assert "Kept your _toc.yml" in init(course)
    write_pages(course, "exam.md")
    init(course)
    assert listed(course) == ["waves", "home", "references.md"]


def test_book_with_the_plugin_stays_and_is_told_the_way_across(course: Course) -> None:
    write_pages(course, "home.md")
    myst(course, plugins=["bookstitch.mjs"])
    before = snapshot(course)
    assert "delete that line and run init again" in init(course)
    assert snapshot(course) == before
