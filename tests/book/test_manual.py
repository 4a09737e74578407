"""The part "Running it": its pages follow one pattern, and a reader who copies from a built page gets what that page shows."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from bookmaker import REPOSITORY, contents

REAL = REPOSITORY / "_build" / "html"
PAGES = {name: (REPOSITORY / f"{name}.md").read_text("utf8") for name in contents()["Running it"]}
TASKS = [name for name in PAGES if Path(name).name != "running-it"]
SESSION = re.compile(r"^```\{terminal\}\n:folder: .*\n([^`]*)", re.MULTILINE)
VARYING = re.compile(r"\b[0-9a-f]{6,}\b|\d+")
"""Times, random ids, and which node it was."""


def short(name: str) -> str:
    return Path(name).name


@pytest.mark.parametrize(
    "name", [name for name in TASKS if "{code-cell}" not in PAGES[name] and short(name) != "limits"], ids=short
)
def test_a_page_has_a_whole_program_and_runs_it(name: str) -> None:
    """A notebook is left out, since it is its own program, and so is the list of a cluster's limits."""
    text = PAGES[name]
    assert "```{whole}" in text
    assert "```{terminal}" in text or "```console" in text


def test_the_first_page_leads_to_every_page_in_order() -> None:
    listed = re.findall(r"^- \[\]\((.*)\.md\)", PAGES["book/chapters/running-it"], re.MULTILINE)
    assert listed == [short(name) for name in TASKS]


def test_every_listing_of_the_book_links_to_its_file() -> None:
    """An excerpt doesn't run by itself, and a forge shows an empty box in place of any listing."""
    listing = re.compile(r"^(.*)\n```\{(?:whole|literalinclude)\} (.*)", re.MULTILINE)
    pages = (REPOSITORY / "book/chapters").rglob("*.md")
    listings = [(page, *match.groups()) for page in pages for match in listing.finditer(page.read_text("utf8"))]
    assert listings
    for page, line_above, path in listings:
        assert line_above == f"Source: [{Path(path).name}]({path})", page


def test_a_runtime_is_called_runtime() -> None:
    programs = [
        (REPOSITORY / "book/chapters" / path).read_text("utf8")
        for text in PAGES.values()
        for path in re.findall(r"^```\{(?:whole|literalinclude)\} (.*)", text, re.MULTILINE)
    ]
    opened = r"(\w+) = (?:await )?durable\.open\(|durable\.open\((?:[^()]|\([^()]*\))*\) as (?:\w+\.)*(\w+)"
    names = {"".join(found) for text in (*PAGES.values(), *programs) for found in re.findall(opened, text)}
    assert names == {"runtime", "opening"}  # the web app makes its `Opening` before the runtime exists


@pytest.mark.parametrize("page", ["watching", "when-a-cluster-breaks"])
def test_the_recommended_alerts_use_metrics_that_exist(page: str) -> None:
    prometheus = pytest.importorskip("durable.prometheus", reason="the extra `prometheus` is not installed", exc_type=ImportError)
    expressions = re.findall(r"^ +expr: (.*)", PAGES[f"book/chapters/{page}"], re.MULTILINE)
    used_metrics = set(re.findall(r"durable_\w+", " ".join(expressions)))
    assert len(used_metrics) >= 3
    assert used_metrics <= {metric.name for metric in prometheus.Collector(None).describe()}


def steady(transcript: str) -> list[str]:
    """Return the lines without what differs from run to run, and in any order: executions run side by side."""
    return sorted(" ".join(VARYING.sub("0", line).split()) for line in transcript.splitlines())


@pytest.mark.slow
@pytest.mark.built_book
@pytest.mark.skipif(not REAL.is_dir(), reason="the book is not built")
@pytest.mark.parametrize("name", [name for name in TASKS if SESSION.search(PAGES[name])], ids=short)
def test_the_programs_of_a_real_page_run_as_pasted_into_an_empty_folder(name: str, tmp_path: Path) -> None:
    """The programs of the pages on PostgreSQL and web apps need servers: see `tests/postgres` and `tests/processes`."""
    from bookstitch.directives import terminal
    from bs4 import BeautifulSoup

    built = REAL / f"{name}.html"
    page = BeautifulSoup(built.read_text("utf8"), "html.parser")
    paths = re.findall(r"^```\{whole\} \.\./examples/(.*)", PAGES[name], re.MULTILINE)
    for program, path in zip(page.select(".program"), paths, strict=True):
        source = program.pre.get_text()
        assert (built.parent / program.a["href"]).read_text("utf8") == source
        subfolders = Path(path).parts[1:-1]  # the page says where to save a second version of a file
        pasted_file = tmp_path.joinpath(*subfolders, program.strong.get_text())
        pasted_file.parent.mkdir(exist_ok=True)
        pasted_file.write_text(source, "utf8")
    for lines, shown in zip(SESSION.findall(PAGES[name]), page.select(".terminal pre"), strict=True):
        assert steady(terminal.run_session(terminal.parse(lines.splitlines()), tmp_path)) == steady(shown.get_text())
