"""Every kind of figure can be read in each front end, and in a notebook that is not trusted."""

import io

import pytest
from stepping import chromium
from unit.notebook import test_cluster_figures as clusters
from unit.notebook.test_film import PACK, film_of
from unit.notebook.test_scenes import entry, killed, received, sent

import durable
from durable import notebook
from durable.cluster.local import trace_events as events

pytestmark = [pytest.mark.slow, pytest.mark.browser]
bs4 = pytest.importorskip("bs4", reason="the extra `book` is not installed")
Image = pytest.importorskip("PIL.Image", reason="the package pillow is not installed")

WIDGETS_SHEET = "<style>:root{--jp-layout-color0:white}</style>"
DARK_VS_CODE = WIDGETS_SHEET + "<style>:root{--vscode-editor-background:#121314;background:#121314;color:#bbbebf}</style>"
HOSTS = {
    "light VS Code": WIDGETS_SHEET + "<style>:root{--vscode-editor-background:#fff;color:#3b3b3b}</style>",
    "dark VS Code": DARK_VS_CODE,
    "a widget in dark VS Code": DARK_VS_CODE + '<div style="background:#fff;color:#000">',
    "light JupyterLab": WIDGETS_SHEET + "<style>:root{color:rgba(0,0,0,.87)}</style>",
    "dark JupyterLab": "<style>:root{--jp-layout-color0:#111;background:#111;color:#fff}</style>",
    "the dark stock theme": '<div style="--pst-color-background:#14181e;background:#ced6dd;color:#222832">',
}
LABEL_BOXES = """labels => labels
    .filter(label => /\\w\\w/.test(label.textContent) && label.checkVisibility({visibilityProperty: true}))
    .map(label => [label.textContent, label.getBoundingClientRect().toJSON()])"""


@pytest.fixture(scope="module")
def figures():
    journal = [entry("CALL", "book", ["hotel"], ended_at=300), entry("SLEEP", "delay_ms", 400, step=1, at=300, ended_at=700)]
    run = killed([("book", "flight"), ("book", "hotel")], 1, True)
    film = film_of((events.Began, "node-1", "vase", PACK, 1), (events.ProcessChanged, "node-1", "killed"))
    rules = {("placed", "pay"): "paid", ("paid", "ship"): "shipped"}
    table = notebook.journal_table(journal)
    return [
        table,
        notebook.tabs({"first": table, "second": table}),
        notebook.journal_timeline(journal),
        notebook.fan_out(journal[:1]),
        notebook.replay_steps(journal, opens_at=-1),
        notebook.retry_delays(durable.RetryPolicy()),
        notebook.state_diagram(rules, "shipped"),
        notebook.event_steps(rules, [("placed", "ship", None)]),
        notebook.kill_steps([run]),
        notebook.saga_steps([run], ["flight", "hotel"]),
        notebook.rally({"ann": sent("ping"), "bob": []}, {"ann": sent("ping"), "bob": received("ping")}),
        notebook.chat_screens({"ada": ["hi"]}, {"ada": ["hi", "soup"]}, ["soup"]),
        notebook.timer_axis({"soon": journal}, [(400, 500)]),
        notebook.work_strip([10, 11], [11, 12]),
        notebook.conversation([notebook.Arrow("shop", "bank", "pay"), notebook.Note("bank", "takes it")], ["shop", "bank"]),
        film.gossip(),
        film.failover(still=True),
        *(draw() for draw in clusters.figures("node-4")),
    ]


@pytest.fixture(scope="module")
def page():
    with chromium() as browser:
        yield browser.new_page(viewport={"width": 900, "height": 900})


def contrast(picture):
    """Return WCAG's ratio between the lightest and the darkest pixel of a grey picture."""
    darkest, lightest = ((level / 255) ** 2.2 + 0.05 for level in picture.getextrema())
    return lightest / darkest


@pytest.mark.parametrize("host", HOSTS)
def test_every_label_stands_out_from_its_background(page, figures, host):
    page.set_content("<!doctype html>" + HOSTS[host] + "".join(figure._repr_html_() for figure in figures))
    screenshot = Image.open(io.BytesIO(page.screenshot(full_page=True))).convert("L")
    labels = page.locator("svg text").evaluate_all(LABEL_BOXES)
    assert len(labels) > 200
    crops = [(words, screenshot.crop((box["left"], box["top"], box["right"], box["bottom"]))) for words, box in labels]
    assert [words for words, crop in crops if contrast(crop) < 3] == []
    assert "trust" not in page.inner_text("body")


def untrusted(html):
    """Drop what JupyterLab 4 drops: sheets, scripts, ``data-`` attributes, and SVG's tags but not their text."""
    soup = bs4.BeautifulSoup(html, "html.parser")
    for element in soup.select("style, script"):
        element.extract()
    for element in soup.select("svg, svg *, form, bookstitch-steps"):
        element.unwrap()
    for element in soup.select("*"):
        element.attrs = {name: value for name, value in element.attrs.items() if not name.startswith(("data-", "on"))}
    return str(soup)


def untrusted_words(page, figure, has_trusted_tab):
    html = figure._repr_html_()
    page.set_content(f"<!doctype html><aside>{html if has_trusted_tab else ''}</aside><main>{untrusted(html)}</main>")
    return page.inner_text("main").split()


@pytest.mark.parametrize("has_trusted_tab", [False, True])
def test_an_untrusted_picture_shows_one_hint_and_its_text_version(page, figures, has_trusted_tab):
    table, *pictures = figures
    assert "trust" not in untrusted_words(page, table, has_trusted_tab)
    for picture in pictures:
        expected_text = f"To see the picture, run this notebook, or trust it in Jupyter. {picture}"
        assert untrusted_words(page, picture, has_trusted_tab) == expected_text.split()


def test_a_trusted_tab_uncovers_no_frame_of_an_authors_figure(page):
    from bookstitch.markup import tag
    from bookstitch.steps import steps

    figure = steps([(tag("svg", tag("text", "left"), tag("text", "right")), "Swap.")], "Sorting")
    assert untrusted_words(page, figure, has_trusted_tab=True) == ["Sorting", "Swap."]


def test_the_words_of_an_untrusted_runtime_stay_apart(page):
    with durable.open("memory:") as runtime:
        page.set_content(untrusted(runtime._repr_mimebundle_()["text/html"]))
    assert page.inner_text("body").split()[:2] == ["memory:", "open"]
