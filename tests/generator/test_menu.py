"""The menu and the front page of an adopted course read like its syllabus."""

from __future__ import annotations

from pathlib import Path

import pytest
from bookmaker import markdown
from bookstitch.adoption import toc_file
from bookstitch.adoption.course import adopt
from bookstitch.adoption.outline import part_of
from bookstitch.adoption.titles import headings_of, menu_titles
from coursemaker import Course

OWN = "someone/physics/blob/main"
README_LINKS = {  # and the page that each leads to, unless it stays as it is
    f"[Heat](https://github.com/{OWN}/week%201/heat.ipynb)": "week%201/heat.html",
    f"[Ice](https://nbviewer.org/github/{OWN}/week%201/heat.ipynb#Ice)": "week%201/heat.html#ice",
    f"[Light](https://colab.research.google.com/github/{OWN}/light.ipynb)": "light.html",
    f'<a href="https://github.com/{OWN}/light.ipynb">Light</a>': "light.html",
    f'<p><a href="https://github.com/{OWN}/light.ipynb">Light</a></p>': "light.html",
    "[Week 1](https://github.com/someone/physics/tree/master/week%201)": "week%201/heat.html",
    f"[![Open](https://example.org/badge.svg)](https://colab.research.google.com/github/{OWN}/light.ipynb)": None,
    f"[Open in Colab](https://colab.research.google.com/github/{OWN}/light.ipynb)": None,
    f"[In Colab öffnen](https://colab.research.google.com/github/{OWN}/light.ipynb)": None,
    "[Answers](https://github.com/someone/physics/blob/answers/light.ipynb)": None,
    "[Theirs](https://github.com/other/optics/blob/main/light.ipynb)": None,
    "[A tool](https://github.com/other/tool/blob/main/README.md)": None,
    f"[Gone](https://github.com/{OWN}/gone.ipynb)": None,
}


def menu_after_adding(root: Path, lessons: dict[str, str]) -> list[tuple[str | None, list[str]]]:
    """Return each caption with its entries: the title that the menu gives a page, or else its file's stem."""
    for name, text in lessons.items():
        Course(root).chapter(name, markdown(text))
    adopt(root, run=False)
    listed_parts = toc_file.read_contents((root / "_toc.yml").read_text("utf8"))["parts"]
    parts = [part_of(part.get("caption", ""), [Path(page["file"]) for page in part["chapters"]]) for part in listed_parts]
    titles = menu_titles(parts, {page: headings_of(root / page) for part in parts for page in part.pages})
    return [(part.caption or None, [titles.get(page, page.stem) for page in part.pages]) for part in parts]


@pytest.mark.parametrize(
    ("lessons", "entries"),
    [
        ({"01_a": "# Heat", "02_b": "# Python 3 basics", "03_c": "# 3. Ice"}, ["1 Heat", "2 Python 3 basics", "03_c"]),
        ({"lec01": "# Lecture 1", "lec02": "## Recap\n## Ice", "lec03": "# Heat"}, ["lec01", "Lecture 2", "Lecture 3: Heat"]),
        ({"a": "# Physics 101: Heat", "b": "# Physics 101: Hail"}, ["Heat", "Hail"]),
        ({"a": "# PHY 101 Lab 1 Heat", "b": "# PHY 101 Lab 2 Ice"}, ["Lab 1 Heat", "Lab 2 Ice"]),
        ({"a": "# Physics\n## Heat", "b": "# Physics\n## Ice"}, ["Heat", "Ice"]),
        ({"a": "# Introduction to heat", "b": "# Introduction to ice"}, ["a", "b"]),
        ({"01_a": "# Step 5: Heat", "02_b": "# Step 6: Ice"}, ["01_a", "02_b"]),
        ({"week1/notes": "# Heat", "week2/notes": "Ice."}, ["Week 1: Heat", "Week 2: Notes"]),
        ({"1 - Heat/Heat": "# Heat", "2. Ice/ice": "# Ice"}, ["1 - Heat", "2. Ice"]),
        ({"week1_heat/heat": "# Heat", "week2_dry_ice/ice": "# Ice"}, ["Week 1: Heat", "Week 2 dry ice: Ice"]),
        ({"1_DryIce/dry_ice": "Cold.", "2_Heat/heat": "Hot."}, ["1 Dry ice", "2 Heat"]),
        ({"week1/index": "# Heat", "week2/index": "# Ice"}, ["Week 1: Heat", "Week 2: Ice"]),
        ({"week1/a": "# Heat", "week2/b": "# Ice", "week2/c": "# Hail"}, ["Week 1: Heat", "Week 2: Ice", "Week 2: Hail"]),
        (
            {"a": "###### Licence\n# Waves\n## Sound", "b": "# Waves\n## Light", "c": "# Heat"},
            ["Waves: Sound", "Waves: Light", "c"],
        ),
        ({"lab1": "# Physics 101\n## Goals", "lab2": "# Physics 101\n## Goals"}, ["Lab 1", "Lab 2"]),
        (dict.fromkeys(["Uni-Ch2-01-Lists", "Uni-Ch2-02-Sets", "Uni-Ch2-Tasks"], "# University"), ["1 Lists", "2 Sets", "Tasks"]),
        ({"hw01": "# HW 1A: Heat", "hw02": "# Ice"}, ["hw01", "HW 2: Ice"]),
        ({"cs101_a": "# Heat", "cs101_b": "# Ice"}, ["cs101_a", "cs101_b"]),
        ({"1_a": "# Heat", "2_b": "# The $t$ test"}, ["1 Heat", "2_b"]),
        (
            {"setup": "# Setup", "lab1": "# PHY 101: Heat", "lab2": "# PHY 101: Ice"},
            ["setup", "lab1", "lab2"],
        ),
        ({"03-1": "# Rain", "03-2": "# Snow", "04-1": "# 04-1 Ice"}, ["3.1 Rain", "3.2 Snow", "04-1"]),
        ({"lec3_1": "# Rain", "lec3-2a": "# Snow", "lec4_2d": "# Maps"}, ["Lec 3-1: Rain", "Lec 3-2a: Snow", "Lec 4: Maps"]),
        ({"1-2-3": "# Rain", "1-3": "# Snow"}, ["1.2-3 Rain", "1.3 Snow"]),
        ({"ex1": "# Heat", "ex1_solved": "# Heat", "ex2": "# Ice"}, ["Ex 1: Heat", "Ex 1: Heat (solved)", "Ex 2: Ice"]),
        ({"a": "# Physics\n## Heat", "a_solved": "# Physics\n## Heat", "b": "# Physics\n## Ice"}, ["Heat", "Heat (Solved)", "Ice"]),
        (
            {"a": "# Ice\n## I", "b": "# Ice\n## II", "c": "# Ice\n## III", "d": "# Heat", "e": "# Rain", "f": "# Snow"},
            ["Ice: I", "Ice: II", "Ice: III", "d", "e", "f"],
        ),
        ({"week1/1_a": "# Heat", "week2/1_b": "# Ice"}, ["Week 1: Heat", "Week 2: Ice"]),
        ({"heat/a": "# Basics", "ice/b": "# On ice"}, ["Heat: Basics", "b"]),
        ({"heat/notes": "Hot.", "ice/notes": "Cold."}, ["Heat: Notes", "Ice: Notes"]),
    ],
)
def test_entries_have_the_numbers_and_no_shared_prefix(tmp_path: Path, lessons: dict[str, str], entries: list[str]) -> None:
    assert menu_after_adding(tmp_path, lessons) == [(None, entries)]


def test_topic_that_only_one_part_shares_stays(tmp_path: Path) -> None:
    menu = menu_after_adding(tmp_path, {"rain": "# Rain", "extra/1": "# Floods: I", "extra/2": "# Floods: II"})
    assert menu[-1] == ("Extra", ["1 Floods: I", "2 Floods: II"])


def test_folders_of_one_page_share_a_part_and_a_later_one_joins_it(tmp_path: Path) -> None:
    menu_after_adding(tmp_path, {"labs/lab1/lab1": "# Heat", "labs/lab2/lab2": "# Ice"})
    assert menu_after_adding(tmp_path, {"labs/lab3/lab3": "# Hail"}) == [("Labs", ["Lab 1: Heat", "Lab 2: Ice", "Lab 3: Hail"])]


def test_new_week_does_not_go_under_the_caption_of_the_last(tmp_path: Path) -> None:
    menu_after_adding(tmp_path, {"week1/heat/a": "# Heat", "week1/ice/b": "# Ice"})
    old_text = (tmp_path / "_toc.yml").read_text()
    assert menu_after_adding(tmp_path, {"week2/hail/c": "# Hail"}) == [("Week 1", ["a", "b"]), ("Week 2", ["c"])]
    assert (tmp_path / "_toc.yml").read_text().startswith(old_text)


def test_title_leaves_with_its_file() -> None:
    toc_text = "root: a\nchapters:\n  - file: b\n  # - file: exam\n    title: Exam\n"
    assert toc_file.read_contents(toc_text)["chapters"] == [{"file": "b"}]


def test_text_for_quarto_is_named_when_it_is_left_out(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.chapter("a", markdown("# A"))
    course.write("syllabus.qmd", "We meet on Mondays.")
    assert "to be pages:\n  ./: syllabus.qmd" in "\n".join(adopt(tmp_path, run=False))


@pytest.mark.slow
def test_readme_leads_to_the_pages_for_as_long_as_they_are_pages(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.page("README", "\n\n".join(["# Physics", "Install with --user.", *README_LINKS]))
    menu_after_adding(tmp_path, {"week 1/heat": "# Heat\n## Ice", "light": "# Light"})
    course.build("-W")
    addresses = [link["href"] for link in course.body("README").select("p a:not(small a)")]
    assert [None if address.startswith("https:") else address for address in addresses] == list(README_LINKS.values())
    assert "Install with --user." in course.texts("README", "p")

    course.chapter("week 1/heat", markdown("# Warmth\n## Ice"))
    course.write("_toc.yml", (tmp_path / "_toc.yml").read_text().replace("- file: light", "# - file: light"))
    course.build("-W")
    assert "light.html" not in course.html("README")
    assert "Week 1: Warmth" in course.html("README")

    course.chapter("week 1/heat", markdown("# Fire\n## Ice"))
    course.build("-W")
    assert "Week 1: Fire" in course.html("week 1/heat")


@pytest.mark.slow
def test_link_that_led_to_colab_keeps_a_small_link_there(tmp_path: Path) -> None:
    address = f"https://colab.research.google.com/github/{OWN}/light.ipynb?a=1&b=2"
    links = [f"[*Light*]({address})", f'<a href="{address}">Light</a>']
    paragraphs = [f"{link} and {link}." for link in links]
    course = Course(tmp_path)
    on_github = f"[Light](https://github.com/{OWN}/light.ipynb)"
    course.page("README", "\n\n".join(["# Physics", *paragraphs, f"<p>{paragraphs[-1]}</p>", on_github]))
    menu_after_adding(tmp_path, {"light": "# Light"})
    course.build("-W")
    assert course.texts("README", "p") == ["Light (Colab) and Light (Colab)."] * 3 + ["Light"]
    assert [link["href"] for link in course.body("README").select("p a")] == ["light.html", address] * 6 + ["light.html"]
