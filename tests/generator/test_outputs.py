"""A page shows what JupyterLab shows, in the same order; an output that it cannot show stops the build."""

from __future__ import annotations

import base64
import html
import re
import shutil
import tempfile
from itertools import groupby
from pathlib import Path
from typing import Any

import nbformat
import pytest
from bookmaker import code, displayed, markdown, marker, printed, ran
from bookstitch import raw_html
from bookstitch.problems import BookError
from bookstitch.rendering import mime_types
from bookstitch.sphinx_engine import commands
from bookstitch.stitching import ansi, outputs
from coursemaker import configure_as_init
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from sphinx.cmd.build import build_main
from sphinxbook import Project, new_project, words

CHROMIUM = next(filter(None, map(shutil.which, ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"])), None)
PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg=="
WEBP = "UklGRhoAAABXRUJQVlA4TA0AAAAvAAAAEAcQERGIiP4HAA=="
FILE_AND_CELL = r"([\w.<>-]+):(?: cell )?(\d)(?:\d{4}|, line \d+): "  # only a book with chapters spells the cell out
FIGURE = {"data": [{"type": "bar", "y": [1, 2]}], "layout": {"title": {"text": "Harvest & more"}}}


@pytest.fixture(params=["bare", pytest.param("init", marks=pytest.mark.slow)])
def mine(request: pytest.FixtureRequest, tmp_path: Path) -> Project:
    project = new_project(tmp_path)
    if request.param == "init":
        configure_as_init(project)
    return project


def stream(name: str, text: str) -> dict[str, Any]:
    return {**printed(text), "name": name}


def failure(name: str, *traceback: str) -> dict[str, Any]:
    return {"output_type": "error", "ename": name, "evalue": "on purpose", "traceback": list(traceback)}


def blocks(page: str) -> list[tuple[str, str]]:
    """Return the kind and the text of each output that the page shows in a `pre`."""
    found = re.findall(r'<div class="([^"]*\boutput\b[^"]*)">(?:<div class="highlight">)?<pre>(.*?)</pre>', page, re.DOTALL)
    kinds = {"stream": "stdout", "stderr": "stderr", "text_plain": "text/plain", "text_html": "text/html", "traceback": "error"}
    return [
        (kinds[name], html.unescape(re.sub("<[^>]*>", "", text)).removesuffix("\n"))
        for classes, text in found
        for name in classes.split()
        if name in kinds
    ]


# --- terminal codes


@pytest.mark.parametrize(
    ("sent", "seen"),
    [
        ("\r  0%|  |\r 50%|# |\r100%|##|\n", "100%|##|\n"),
        ("a long line\rshort", "shortg line"),
        ("a long line\r\x1b[Kshort", "short"),
        ("a long line\x1b[2K\x1b[1Gshort", "short"),
        ("one\r\ntwo\r\n", "one\ntwo\n"),
        ("last\r", "last"),
        ("wait |\b/\b-\b\bing\n\bnext", "waiting\nnext"),
        ("\x1b[?25lhidden\x1b[?25h\x1b[?2004h cursor\x1b[0 q", "hidden cursor"),
        ("\x1b]8;;https://example.org\x1b\\a link\x1b]8;;\x1b\\ \x1b]0;title\x07here", "a link here"),
        ("\x1b(B\x1b[mreset\x07\x00\x1b7\x1b", "reset"),
        ("outer 0\n\rinner 0\x1b[A\router 1\n\rinner 9\n", "outer 1\ninner 9\n"),
        ("\x1b[31mred\x1b[0m\rR\tx", "R\tx"),
        ("\x1b[38;5mcut\x1b[38;2;999;0;0m short\x1b[" + "9" * 5000 + "C", "cut short"),
    ],
    ids=lambda text: ascii(text)[:30],
)
def test_terminal_codes_are_applied(sent: str, seen: str) -> None:
    assert ansi.plain(sent) == seen


@pytest.mark.parametrize(
    ("codes", "css"),
    [
        ("31", "color:#e75c58"),
        ("92;104", "color:#007427;background-color:#0065ca"),
        ("1;3;4", "font-weight:bold;font-style:italic;text-decoration:underline"),
        ("38;5;208", "color:#ff8700"),
        ("48;5;244", "background-color:#808080"),
        ("38;2;1;4;31;9", "color:#01041f;text-decoration:line-through"),
        ("38:2::255:0:9;4:3", "color:#ff0009;text-decoration:underline"),
        ("1;4;31;22;24", "color:#e75c58"),
        ("7;32", "color:#ffffff;background-color:#00a250"),
    ],
)
def test_styles_are_kept(codes: str, css: str) -> None:
    assert ansi.html(f"\x1b[{codes}m<b>\x1b[m&") == f'<span style="{css}">&lt;b&gt;</span>&amp;'


@given(st.lists(st.sampled_from(["\x1b", "[", "]", "\r", "\n", "\b", "\x07", ";", ":", *"mKAx25", "38", "\x1b[4"])))
def test_normalised_terminal_text_renders_the_same_and_has_only_style_codes(pieces: list[str]) -> None:
    settled = ansi.with_style_codes("".join(pieces))
    assert ansi.html(settled) == ansi.html("".join(pieces))
    assert not ansi.CONTROL.search(re.sub(r"\x1b\[[0-9;]+m", "", settled))


@given(st.lists(st.sampled_from(["\x1b[", "31m", "\r", "\n", "\b", " ", "ab"]), min_size=1))
def test_stream_output_does_not_depend_on_how_the_kernel_splits_it(pieces: list[str]) -> None:
    def shown(*texts: str) -> list[Any]:
        sent = [{"output_type": "stream", "name": "stdout", "text": text} for text in texts]
        return outputs.visible_outputs(nbformat.from_dict({"metadata": {"tags": []}, "outputs": sent}))

    assert shown(*pieces) == shown("".join(pieces))


# --- pages

TEXT = st.text(st.sampled_from("ab <>&\"'$*`\\é■\t\n"), min_size=1, max_size=8)
KIND = st.sampled_from(["stdout", "stdout", "stderr", "text/plain", "text/html"])
OUTPUTS = st.lists(st.tuples(KIND, TEXT), min_size=1, max_size=9)


@pytest.mark.slow
@settings(max_examples=3, deadline=None, derandomize=True, phases=[Phase.generate], suppress_health_check=list(HealthCheck))
@given(st.lists(OUTPUTS, min_size=25, max_size=25))
def test_any_sequence_of_outputs_keeps_its_order_and_its_text(cells: list[list[tuple[str, str]]]) -> None:
    def output(kind: str, text: str) -> dict[str, Any]:
        if kind == "text/html":
            return displayed({"text/plain": "repr", kind: f"<pre>{html.escape(text)}</pre>"})
        return displayed({kind: text}) if "/" in kind else stream(kind, text)

    expected = []
    for sent in cells:
        for kind, run in groupby(sent, lambda each: each[0]):
            texts = [text for _, text in run]
            expected += [(kind, text.removesuffix("\n")) for text in (texts if "/" in kind else ["".join(texts)])]
    with tempfile.TemporaryDirectory() as folder:
        mine = new_project(Path(folder))
        mine.saved("01-a", *(ran("x", *(output(*each) for each in sent)) for sent in cells))
        excerpts = "".join(f"```{{demo}} 1\n:cell: {number}\n```\n\n" for number in range(1, len(cells) + 1))
        mine.page("index", f"# Page\n\n{marker(1)}{excerpts}")
        assert blocks(mine.built()) == expected * 2


@pytest.mark.slow
def test_a_real_kernel_s_prints_stay_with_their_tables(mine: Project) -> None:
    program = """\
import sys, tqdm
from IPython.display import HTML, JSON, clear_output
print("cleared"); clear_output()
for town in ("Bern", "Graz"):
    for word in ("Rain", "in", town):
        print(word, end=" ", flush=True)
    display(HTML(f"<pre>{town} table</pre>"))
for _ in tqdm.tqdm(range(3), mininterval=0, bar_format="{n}/{total}"):
    pass
JSON({"é": [1]})"""
    mine.notebook("01-a", code(program))
    mine.append("conf.py", "nb_merge_streams = True")
    assert blocks(mine.built()) == [
        *[("stdout", "Rain in Bern "), ("text/html", "Bern table"), ("stdout", "Rain in Graz "), ("text/html", "Graz table")],
        *[("stderr", "3/3"), ("text/plain", '{\n  "é": [\n    1\n  ]\n}')],
    ]


def test_each_form_is_shown_as_in_jupyterlab(mine: Project) -> None:
    mine.append("conf.py", "myst_enable_extensions = ['colon_fence']")
    mine.saved(
        "00-a",
        markdown("An opening."),
        markdown("# The title\n\nThe area is\n$$\nA = a b\n$$\nfor $a$."),
        ran("1", displayed({"text/latex": r"It costs \$5, or $v_1$ *and* \(w\): $$x$$ <b>"})),
        ran("2", displayed({"text/latex": r"$a$ and $b$", "image/png": PNG})),
        ran("3", displayed({"text/latex": "\\begin{align}a \\\\ b\\end{align}\n"}), displayed({"text/latex": r"$y$"})),
        ran("4", stream("stdout", "\x1b[4;91mloud\x1b[0m\n"), displayed({"text/plain": "\x1b[?25lquiet"}), displayed({})),
        ran("5", displayed({"application/x-own": "1", "text/plain": "a thing"}), displayed({"image/webp": WEBP})),
        ran("6", displayed({outputs.WIDGET_VIEW: {"model_id": "lost"}, "text/plain": "Slider()"})),
        ran("7", failure("KeyError"), tags=("raises-exception",)),
        ran("8", printed("joined "), stream("stderr", "noise"), printed("again"), tags=("remove_stderr",)),
    )
    mine.page("index", f"# Page\n\n{marker(0)}")
    page = mine.built()
    for text in (
        r"Demo 0 The title saved output 00-a.ipynb An opening. The area is \[A = a b\] for \(a\).",
        r"It costs $5, or \(v_1\) *and* \(w\): \[x\] <b>",
        r"2 \(a\) and \(b\) 3 \begin{align}a \\ b\end{align} \[y\]",
    ):
        assert text in words(page).replace(r"\[ ", r"\[").replace(r" \]", r"\]")  # MyST 5 strips a formula, and MyST 3 does not
    assert [text for _, text in blocks(page)] == ["loud", "quiet", "a thing", "KeyError: on purpose", "joined again"]
    assert 'style="color:#b22b31;text-decoration:underline">loud' in page
    assert "data:image/webp" in page
    assert "_images" not in page


def test_a_dollar_inside_braces_does_not_end_a_formula(mine: Project) -> None:
    texts = (r"$\text{if $x_{1}$ then}$", r"So $\{a$ and $b^{2}$, $\mbox{$c$}$.")
    mine.saved("01-a", ran("1", *(displayed({"text/latex": text}) for text in texts)))
    assert r"\[\text{if $x_{1}$ then}\] So \(\{a\) and \(b^{2}\), \(\mbox{$c$}\)." in words(mine.built())


def test_a_markdown_output_keeps_its_text_and_its_own_links(mine: Project) -> None:
    report = '% of total\n\n(a)=\n\n+++ b/file\n\n{{ x }}\n\nRun "it" --fast... ~~now~~ $y$ [^a-z]\n\n- [x] done'
    sources = [f"[source][1]\n\n[1]: https://example.org/{name}" for name in ("first", "second")]
    mine.append("conf.py", "myst_enable_extensions = ['substitution']\nmyst_disable_syntax = []")
    mine.saved("01-a", ran("1", *(displayed({"text/markdown": text}) for text in (report, *sources))), markdown("% a comment"))
    page = mine.built()
    assert r'% of total (a)= +++ b/file {{ x }} Run "it" --fast... now \(y\) [^a-z] done' in words(page)
    assert "<s>now</s>" in page
    assert 'checked="checked"' in page
    assert "a comment" not in words(page)
    assert re.findall(r"example\.org/(\w+)", page) == ["first", "second"]


def test_a_book_can_ask_for_myst_in_its_outputs(mine: Project) -> None:
    mine.append("conf.py", "nb_render_markdown_format = 'myst'\nmyst_disable_syntax = []")
    mine.saved("01-a", ran("1", displayed({"text/markdown": "% a comment\n\nshown"})))
    assert "1 shown" in words(mine.built())


@pytest.mark.parametrize(
    ("sent", "added"),
    [
        ("<div><B>open", "</b></div>"),
        ("<table><tr><td>cut", "</table>"),
        ("<script>let a = '<div>'", "</script>"),
        ("<div><!-- <b>", "--></div>"),
        ("<ul><li><p>a<li>b<br><img src=x></ul> 1 < 2", ""),
        ("<svg><title/><path d='M0 0'/></svg><div/>", "</div>"),
        ("""<p title="</div>" lang=it's><style>/* </i> */</STYLE><textarea><b></textarea>""", ""),
    ],
)
def test_html_gets_the_end_tags_that_it_lacks(sent: str, added: str) -> None:
    assert raw_html.balance_tags(sent) == sent + added


def test_an_html_output_cannot_close_or_swallow_the_page(mine: Project) -> None:
    mine.saved("01-a", ran("1", displayed({"text/html": 'stray</div></section><div><i>a</div><a href="cut>'})))
    assert "stray<div><i>a</i></div></div>" in mine.built()


@pytest.mark.slow
def test_help_is_shown_under_its_cell(mine: Project) -> None:
    mine.notebook("01-a", code("len?"))
    assert "Return the number of items" in words(mine.built())


def test_several_main_headings_after_a_paragraph_are_parts_and_no_title(mine: Project) -> None:
    mine.saved("01-a", markdown("An opening.\n\n# Part one\n\n# Part two"))
    assert re.search(r"Demo 1 saved output 01-a\.ipynb An opening\. Part one[¶#] Part two[¶#]", words(mine.built()))


def test_every_output_that_cannot_be_shown_is_named_with_a_remedy(mine: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mime_types, "find_spec", lambda _name: None)
    mine.append("conf.py", "bookstitch_on_error = 'stop'")
    vega = displayed({"application/vnd.vegalite.v5+json": {}, "text/plain": "<VegaLite 5 object>"})
    mine.saved(
        "01-a",
        ran("1", displayed({outputs.PLOTLY: FIGURE})),
        ran("2", displayed({outputs.PLOTLY: FIGURE, "image/png": PNG})),
        ran("3", vega),
        ran("4", vega, tags=("remove-output",)),
        ran("5", displayed({"application/x-own": "1"})),
    )
    expected = [r"cell 3: .*vegalite.*enable\('html'\)", r"cell 5: .*x-own.*display it as"]
    for said, pattern in zip(mine.faults(), expected, strict=True):
        assert re.match(rf"demos/01-a\.ipynb: {pattern}", said)


@pytest.mark.parametrize("data", [{outputs.PLOTLY: FIGURE}, {}])
def test_an_old_plotly_figure_is_drawn_without_the_package(mine: Project, monkeypatch: pytest.MonkeyPatch, data: Any) -> None:
    monkeypatch.setattr(mime_types, "find_spec", lambda _name: None)
    old_html = '<div class="plotly-graph-div"></div><script>require(["plotly"], function(Plotly) {})</script>'
    mine.saved("01-a", ran("1", displayed({**data, "text/html": old_html})))
    page = mine.built()
    assert mime_types.PLOTLY_ADDRESS in page
    assert "require(" not in page


def test_a_picture_is_described_in_words(mine: Project) -> None:
    picture = displayed({"image/png": PNG})
    described_picture = {**picture, "metadata": {"image/png": {"alt": "A dot"}}}
    mine.saved("01-a", ran("1", picture), ran("#| caption: Rain\n2", picture, described_picture))
    assert re.findall('<img alt="([^"]*)"', mine.built()) == ["Plot", "Rain", "A dot"]


def test_warnings_about_outputs_name_the_notebook_for_any_builder(mine: Project, capsys: pytest.CaptureFixture[str]) -> None:
    mine.saved("01-a", ran("1", stream("stderr", "\x1b[31mred")), ran("2", displayed({"text/html": "<hr>"})))
    assert build_main(["-q", "-btext", "-Dnb_output_stderr=warn", str(mine.root), str(mine.root / "_build/text")]) == 0
    assert re.findall(FILE_AND_CELL, capsys.readouterr().err) == [("01-a.ipynb", "1"), ("01-a.ipynb", "2")]
    assert " red\n" in (mine.root / "_build/text/index.txt").read_text("utf8")


def test_warnings_about_markdown_name_the_notebook_and_the_cell(mine: Project, capsys: pytest.CaptureFixture[str]) -> None:
    mine.saved("01-a", ran("1", displayed({"text/markdown": "{odd}`role`"})), markdown("[a](#nowhere)"), ran("3", printed("3")))
    assert build_main(["-q", str(mine.root), str(mine.root / "_build/html")]) == 0
    said = re.findall(FILE_AND_CELL + r".*\[myst\.(\w+)\]", capsys.readouterr().err)
    assert said == [("01-a.ipynb", "1", "role_unknown"), ("01-a.ipynb", "2", "xref_missing")]


@pytest.mark.browser
@pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium on this machine")
@pytest.mark.parametrize("theme", ["alabaster", "furo"])  # Furo loads its scripts last
def test_scripts_and_plotly_figures_draw_in_a_browser(mine: Project, theme: str) -> None:
    pytest.importorskip(theme, reason=f"the package {theme} is not installed")
    mine.append("conf.py", f"html_theme = {theme!r}")
    pytest.importorskip("plotly", reason="the package plotly is not installed")
    sync_api = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed")
    script = "const word = '%s </script><!--'; element.append(word) // each has a scope of its own"
    mine.saved(
        "01-a",
        ran("1", displayed({"application/javascript": script % "first", "text/plain": "<Javascript object>"})),
        ran("2", displayed({"text/javascript": script % "second"})),
        ran("3", displayed({outputs.PLOTLY: FIGURE})),
        ran("4", displayed({"application/pdf": base64.b64encode(b"%PDF-").decode()})),
    )
    assert commands.build(mine.root, strict=True) == 0
    with sync_api.sync_playwright() as playwright, playwright.chromium.launch(executable_path=CHROMIUM) as browser:
        page = browser.new_page(offline=True)
        page.goto((mine.root / "_build/html/index.html").as_uri())
        assert page.locator(".cell_output .gtitle").text_content() == "Harvest & more"
        assert page.locator(".cell_output .bars .point").count() == 2
        assert page.locator(".cell_output").all_inner_texts()[:2] == ["first </script><!--", "second </script><!--"]
        assert page.locator(".cell_output object").count() == 1


# --- saved notebooks that cannot be used


def problems(mine: Project) -> tuple[str, ...]:
    with pytest.raises(BookError) as caught:
        mine.executed(leaks=["pids"])
    return caught.value.problems


def test_all_the_faults_of_a_saved_notebook_are_named_at_once(mine: Project) -> None:
    failed = [ran("fail()", failure(name)) for name in ("KeyError", "TypeError")]
    mine.saved("01-a", *failed, ran("3", printed("pid 12")), code("4"), code("5"))
    expected = ["1: KeyError: on purpose; .*raises-exception", "2: TypeError", "3: output shows", "4: was not run", "5: was not"]
    for said, pattern in zip(problems(mine), expected, strict=True):
        assert re.match(rf"demos/01-a\.ipynb: cell {pattern}", said)


def test_damaged_outputs_are_named_unless_the_notebook_will_run(mine: Project) -> None:
    damaged: list[Any] = [{**printed(""), "text": None}, {**printed(""), "text": [1]}, None, {**failure("E"), "traceback": None}]
    damaged += [displayed(data) for data in ({"text/plain": None}, {"image/png": "x"}, {"text/html": {}}, {outputs.WIDGET_VIEW: 1})]
    cells = [ran("1", output) for output in damaged]
    mine.saved("01-a", *cells)
    assert [said.split(": ")[1] for said in problems(mine) if "has a damaged output" in said] == [f"cell {n}" for n in range(1, 9)]
    mine.notebook("01-a", *cells)
    commands.check(mine.root)


def test_an_old_format_is_refused_with_the_command_that_converts_it(mine: Project) -> None:
    mine.write("demos/01 a.ipynb", '{"nbformat": 3, "worksheets": []}')
    assert "format 3; convert it to format 4 with `jupyter nbconvert --to notebook --inplace '01 a.ipynb'`" in problems(mine)[0]
