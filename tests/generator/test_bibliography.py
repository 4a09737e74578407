"""A bibliography works as Zotero, JabRef and Mendeley export it."""

from __future__ import annotations

import pytest
from coursemaker import Course

pytestmark = pytest.mark.slow

# Each entry, how the text cites it, and how the bibliography lists it.
WORKS = {
    "article": (
        "@article{KEY, author={{Hill and Dale}}, title={Rain}, subtitle={a study}, journaltitle={Weather}, date={2019-03}}",
        "Hill and Dale, 2019",
        "Hill and Dale. Rain: a study. Weather, 2019.",
    ),
    "online": (
        "@online{KEY, title={Gauges}, organization={Met}, date={2021-05-02T10:00},"
        " url={https://example.org}, urldate={2024-01-02}}",
        "Gauges, 2021",
        "Gauges. Met, 2021. URL: https://example.org (visited on 2024-01-02).",
    ),
    "report": (
        "@report{KEY, author={Øre, Åse}, title={Floods}, type={resreport}, institution={Board}, location={Oslo}, date={2017/2018}}",
        "Øre, 2017\N{EN DASH}2018",
        "Åse Øre. Floods. Research report, Board, Oslo, 2017\N{EN DASH}2018.",
    ),
    "thesis": (
        "@Thesis{KEY, Author={family=Berg, given=Jan, prefix=van der, useprefix=true}, Title={Ice}, Type={mathesis},"
        " Institution={Delft}, Date={2001-03-01/2001-04-01}}",
        "van der Berg, 2001",
        "Jan van der Berg. Ice. Master's thesis, Delft, 2001.",
    ),
    "software": (
        "@software{KEY, author={王, 明}, title={{NumRain}}, version={1.2}, publisher={Zenodo}, date={2020/}}",
        "王, 2020",
        "明 王. NumRain. Zenodo, 1.2, 2020.",
    ),
    "unknown-type": ("@video{KEY, editor={Ng, Al}, title={Hail}, date={1999~}}", "Ng, 1999", "Al Ng. Hail. 1999."),
    "no-year": ("@article{KEY, author={Ott, Bo}, title={Fog}, journal={Mist}, year={}}", "Ott, n.d.", "Bo Ott. Fog. Mist."),
    "no-journal": ("@article{KEY, author={Pym, Cy}, title={Dew}, date={in press}}", "Pym, in press", "Cy Pym. Dew. in press."),
    "nothing": ("@dataset{KEY,}", "nothing, n.d.", "Nothing."),
    "chapter": (
        "@inbook{KEY, author={Roe, Di}, title={Sleet}, crossref={whole}}"
        "@collection{whole, editor={Sun, Ed}, title={Skies}, publisher={Pan}, date={1980}}",
        "Roe, 1980",
        "Di Roe. Sleet. In Skies. Pan, 1980.",
    ),
    "markup": (
        r"@misc{KEY, author={Tam, Fe}, title={On \mkbibemph{Salmo} and {CO}\textsubscript{2}}, year={2002},"
        r" url={https://example.org/a{\_}b\%20c}, eprint={123}, eprinttype={pubmed}}",
        "Tam, 2002",
        "Fe Tam. On Salmo and CO2. 2002. URL: https://example.org/a_b%20c, PMID:123.",
    ),
}
OWN_STYLE = """
import pybtex.plugin, pybtex.style.formatting.unsrt, pybtex.style.template

class Style(pybtex.style.formatting.unsrt.Style):
    def get_report_template(self, entry):
        return pybtex.style.template.words["My report"]

pybtex.plugin.register_plugin("pybtex.style.formatting", "own", Style)
bibtex_default_style = "own"
"""


def citing_course(folder, entries, text, conf="", options=":all:"):
    course = Course(folder)
    course.write("works.bib", entries)
    course.configure(f"extensions += ['sphinxcontrib.bibtex']\nbibtex_bibfiles = ['works.bib']\n{conf}")
    course.page("index", f"# Works\n\n{text}\n\n```{{bibliography}}\n{options}\n```\n")
    return course


def texts(course, selector):
    return [" ".join(text.split()) for text in course.texts("index", selector)]


@pytest.fixture(scope="module", params=["alpha", "plain"])
def course(request, tmp_path_factory):
    entries = "\n".join(entry.replace("KEY", key) for key, (entry, _, _) in WORKS.items())
    text = "\n\n".join(f"{{cite:p}}`{key}` {{cite:t}}`{key}` {{cite:year}}`{key}` {{cite:yearpar}}`{key}`" for key in WORKS)
    conf = f"bibtex_reference_style = 'author_year'\nbibtex_default_style = {request.param!r}"
    course = citing_course(tmp_path_factory.mktemp("works"), entries, text, conf)
    course.build("-W")
    return course


@pytest.mark.parametrize("key", WORKS)
def test_work_is_cited_by_author_and_year(course, key):
    _, citation, _ = WORKS[key]
    author, year = citation.split(", ")
    assert f"[{citation}] {author} [{year}] {year} [{year}]" in texts(course, "section > p")


@pytest.mark.parametrize("key", WORKS)
def test_work_is_listed_with_all_that_it_has(course, key):
    _, _, listing = WORKS[key]
    assert listing in texts(course, ".citation > p")


def test_each_fault_in_a_file_is_named_and_costs_no_other_entry(tmp_path):
    entries = [
        "@misc{twice, title={First}}",
        "@misc{twice, title={Second}}",
        "@misc{fields, title={Third}, title={Fourth}, month=sept}",
        "@misc{comma, title={Fifth} year={2000}}",
        "@misc{last, title={Last}}",
    ]
    course = citing_course(tmp_path, "\n".join(entries), "")
    said = course.build().text
    assert {"First.", "Third.", "Fifth.", "Last."} == set(texts(course, ".citation > p"))
    for fault in ("entry: twice", "duplicate title", "line 3: sept", "line 4"):
        assert any("works.bib" in line and fault in line for line in said.splitlines()), said


def test_own_style_and_filter_see_the_type_that_the_file_gives(tmp_path):
    entries = "@report{a, title={Floods}} @thesis{b, title={Ice}} @misc{c, title={Other}}"
    course = citing_course(tmp_path, entries, "", OWN_STYLE, ":filter: type != 'misc'")
    course.build()
    assert texts(course, ".citation > p") == ["My report", "Ice. Thesis."]
