"""The built book under a thumb: labels can be read, buttons stay where they are, no tap loses work, and downloads may fail."""

from __future__ import annotations

import contextlib
import functools
import http.server
import json
import random
import re
import threading
from pathlib import Path

import pytest
from bookmaker import REPOSITORY
from bookstitch import catalogs
from bookstitch.directives.programs import import_from_folder
from bookstitch.stage import ACTIONS_MAX, Stage
from browsing import (
    EXERCISE_PAGE,
    FRONT_PAGE,
    REAL,
    STAGE_PAGES,
    START_MS,
    Quiet,
    Watched,
    in_batches,
    live_figures,
    only_real,
    wait_for_python,
)

pytestmark = [pytest.mark.browser, pytest.mark.slow, only_real]
expect = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed").expect

WIDTHS = [360, 390]
CHAPTERS = "book/chapters"
BREAK_IT = f"{CHAPTERS}/06-break-it.html"
FIRST_WORKFLOW = f"{CHAPTERS}/01-your-first-workflow.html"
ROUTING = f"{CHAPTERS}/05-workflow-routing.html"
EDITABLE_PAGE = f"{CHAPTERS}/bookstitch/editable-cells.html"
FIGURE_PAGE = f"{CHAPTERS}/bookstitch/live-figures.html"
FIGURES = [(path, options["name"]) for path, figures in live_figures().items() for options in figures]
MINE = "print('an hour of work')"


@pytest.fixture
def phone(browser, site):
    """Yield a function that opens a page on a phone. No page may raise an exception."""
    visits = []

    def open_page(path, width=360, home=site[0]):
        visits.append(Watched(browser, home, viewport={"width": width, "height": 720}, has_touch=True))
        visits[-1].context.set_default_timeout(START_MS)
        return visits[-1].open(path, "load")

    yield open_page
    for visit in visits:
        visit.context.close()
    assert [fault for visit in visits for fault in visit.faults if fault.startswith("exception")] == []


def start(page, name):
    figure = page.locator(f".live#{name}")
    figure.locator(".live-bar button").first.tap()
    page.wait_for_selector(f"#{name}.live-on")
    return figure


# --- labels

BAD_LABELS = Path(__file__).with_name("labels.js").read_text("utf8")
HAS_FIGURE = re.compile(r'class="[^"]*\b(live-picture|durable-fig|steps-frame|book-figure|book-verdict)\b')
UNFOLD_ALL = """async () => {
  for (const fold of document.querySelectorAll('article details')) fold.open = true;
  document.body.offsetWidth;  // a layout asks for the fonts
  await document.fonts.ready;
}"""
GLUED_WORDS = re.compile(r"\b[a-z]{3,}[.:?]?(?:The|Before|After|Killed|Now|It|This) [a-z]")


@functools.cache
def played_pictures(figure_class):
    """Play a live figure at random, and return its picture after each move."""
    dice = random.Random(7)
    pictures = []
    with import_from_folder(figure_class.rpartition(".")[0], REPOSITORY / "book/live"):
        stage = Stage(figure_class)
        for _ in range(12):
            stage.play(stage.now_ms + dice.randrange(300, 3000))
            if actions := [button.do for button in stage.figure.buttons() if button.enabled]:
                stage.do(dice.choice(actions))
            pictures.append(stage.view()["html"])
        stage.figure.close()
    return pictures


def bad_labels(page):
    page.evaluate(UNFOLD_ALL)
    faults = page.locator("article.bd-article").evaluate(BAD_LABELS)
    for figure in page.locator(".live").all():
        picture = figure.locator(".live-picture")
        for html in played_pictures(picture.get_attribute("data-figure")):
            picture.evaluate("(picture, html) => { picture.innerHTML = html; }", html)
            faults += figure.evaluate(BAD_LABELS)
    return sorted({f"{title}: {fault}" for title, fault in faults})


@in_batches(4)
@pytest.mark.parametrize("width", WIDTHS)
def test_no_label_is_cut_or_overprinted_and_no_page_is_too_wide(phone, site, width, batch):
    home, paths = site
    page = phone(FRONT_PAGE, width)
    faults = []
    for path in paths[batch]:
        page.goto(home + path)
        if HAS_FIGURE.search((REAL / path).read_text("utf8")):
            faults += [f"{path}: {fault}" for fault in bad_labels(page)]
        page.evaluate(UNFOLD_ALL)
        if (page_width := page.evaluate("document.documentElement.scrollWidth")) > width:
            faults.append(f"{path} is {page_width} px wide")
    assert not faults, "\n".join(faults)


def test_the_measure_of_labels_finds_each_kind_of_fault(phone):
    page = phone(FRONT_PAGE)
    planted = """<p style="width: 2em; overflow: hidden; white-space: nowrap">overlong</p>
        <p style="width: 2em; overflow-wrap: anywhere">broken</p> <p>under<b style="margin-left: -2em">over</b></p>"""
    page.locator(".live-picture").evaluate("(picture, html) => { picture.innerHTML = html; }", planted)
    faults = [fault for _, fault in page.locator(".live").evaluate(BAD_LABELS)]
    assert faults == ['"overlong" is cut off', '"broken" is broken over two lines', '"under" and "over" overlap']


@pytest.mark.parametrize("query", ["idempotency key", "kill", "retry", "DURABLE_KEYS"])
def test_search_results_fit_and_keep_their_words_apart(phone, query):
    page = phone(f"search.html?q={query}")
    page.get_by_text("Search finished").wait_for()
    page.wait_for_selector("ul.search li p")
    page.wait_for_load_state("networkidle")
    assert GLUED_WORDS.findall(page.inner_text("ul.search")) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_a_search_result_keeps_the_rows_and_cells_of_a_table_apart(phone):
    excerpt = phone("search.html?q=activity").locator("ul.search li", has_text="Coming from").locator("p.context").first
    assert "function: @durable.function, ctx.call · activity · run_typed · step" in excerpt.inner_text().splitlines()


def test_the_axis_of_a_fan_out_has_a_scale_in_every_frame(phone):
    frames = phone(f"{CHAPTERS}/demonstrations/08-parallel-fan-out.html").locator(".book-opening .fan-bars")
    shown_ticks = "bars => [...bars.querySelectorAll('.durable-small')].filter(tick => tick.getClientRects().length).length"
    assert [bars.evaluate(shown_ticks) for bars in frames.all()] == [2, 2, 2]


# --- blocks that scroll

SHADOW = "box => getComputedStyle(box).boxShadow"
LINES = """lines => lines.map(line => {
  const text = document.createRange(), box = line.closest('pre');
  text.selectNodeContents(line);
  const {right, height} = text.getBoundingClientRect(), wraps = height > 1.5 * parseFloat(getComputedStyle(line).lineHeight);
  return {text: line.textContent, wraps, isCut: right > box.getBoundingClientRect().right};
})"""


def test_a_transcript_wraps_its_messages_and_keeps_the_rows_of_its_tables_whole(phone, site):
    home, paths = site
    page = phone(FRONT_PAGE, width=390)
    lines = []
    for path in paths:
        if 'class="terminal ' in (REAL / path).read_text("utf8"):
            page.goto(home + path)
            page.evaluate(UNFOLD_ALL)
            lines += page.locator(".terminal .bookstitch-line").evaluate_all(LINES)
    rows = [line for line in lines if len(re.split(" {2,}", line["text"].strip())) >= 3]
    assert any("CALL charge" in row["text"] for row in rows)
    assert [row["text"] for row in rows if row["wraps"]] == []
    assert [line["text"] for line in lines if line["isCut"] and line not in rows] == []


def test_a_wide_block_has_a_shadow_until_its_end_is_in_view(phone):
    page = phone(FIRST_WORKFLOW)
    block = page.locator(".bookstitch-more:visible").first.element_handle()
    assert "inset" in block.evaluate(SHADOW)
    block.evaluate("box => { box.scrollLeft = box.scrollWidth; }")
    page.wait_for_function(f"box => !({SHADOW})(box).includes('inset')", arg=block)


def test_an_editors_shadow_follows_its_code(phone):
    editor = phone(EDITABLE_PAGE).locator("article textarea")
    editor.fill("short = 1")
    expect(editor).not_to_have_class(re.compile("bookstitch-more"))
    editor.fill(f"long = '{'x' * 99}'\n")
    editor.evaluate("box => { box.scrollLeft = 0; }")
    expect(editor).to_have_class(re.compile("bookstitch-more"))


# --- taps

PLACES = """figure => Object.fromEntries([...figure.querySelectorAll('.live-bar button')].filter(button => button.offsetWidth > 10)
  .map(button => { const {x, y, width} = button.getBoundingClientRect(); return [button.value, [x, y, width]]; }))"""


def moves_of_buttons(page, figure):
    """Tap a figure's buttons at random, and return each move of a button on the screen."""
    dice = random.Random(3)
    places = figure.evaluate(PLACES)
    moves = []
    for _ in range(25):
        enabled = figure.locator(".live-bar button:enabled").evaluate_all("buttons => buttons.map(button => button.value)")
        tapped = dice.choice([name for name in [*enabled, "next", "next"] if name in places])
        x, y, width = places[tapped]
        page.touchscreen.tap(x + width / 2, y + 10)
        wait_for_python(page)
        old_places, places = places, figure.evaluate(PLACES)
        moved = [name for name in places if places[name] != pytest.approx(old_places.get(name), abs=1.5)]
        moves += [f"after {tapped}, {name} moves from {old_places.get(name)} to {places[name]}" for name in moved[:1]]
    return moves


@pytest.mark.parametrize(("path", "name"), FIGURES, ids=[name for _, name in FIGURES])
def test_no_button_moves_while_a_figure_plays(phone, path, name):
    page = phone(path)
    figure = start(page, name)
    # The buttons stick to the screen's edge at first, and then lie in its middle. Last comes a laptop's width.
    for width, shown_part in (360, ".live-picture"), (360, ".live-goals"), (1200, ".live-goals"):
        page.set_viewport_size({"width": width, "height": 720})
        figure.locator(shown_part).evaluate("part => scrollBy({top: part.getBoundingClientRect().top - 480, behavior: 'instant'})")
        assert moves_of_buttons(page, figure) == []
        assert figure.evaluate(BAD_LABELS) == []


@pytest.mark.parametrize("width", WIDTHS)
def test_the_page_stays_still_while_the_front_pages_figure_plays_a_kill(phone, width):
    page = phone(f"{FRONT_PAGE}#two-shops?at=1450", width)
    figure = start(page, "two-shops")
    figure.locator(".live-picture").evaluate("picture => picture.scrollIntoView()")  # just below the header
    first_top = page.evaluate("scrollY")
    figure.get_by_role("button", name="Kill the machine").tap()
    figure.get_by_text("Time has stopped.").wait_for()
    assert figure.locator(".shop-bad").is_visible()
    assert page.evaluate("scrollY") == first_top


def start_other_figure(page, source):
    """Play the class `Other` of this source in the frame of the manual's sample."""
    program = f"import sys, types\nsys.modules['other'] = other = types.ModuleType('other')\nexec({source!r}, vars(other))"
    page.evaluate("told => livePython.ask(told)", {"op": "judge", "judge": "builtins.exec", "exercise": program, "files": {}})
    page.locator(".live-picture").evaluate("picture => { picture.dataset.figure = 'other.Other'; }")
    return start(page, "rectangles")


OTHER_FIGURE = """
from bookstitch.stage import Button, Figure
class Other(Figure):
    lines = 3
    def buttons(self): return [Button("t", "Draw" if self.lines == 3 else "Put the last card back on the pile")]
    def do(self, what): self.lines = 63 - self.lines
    def picture(self): return "<div>x</div>" * self.lines
"""


def test_a_picture_that_shrinks_again_is_in_view_and_a_long_label_gets_room(phone):
    page = phone(FIGURE_PAGE, width=1200)
    figure = start_other_figure(page, OTHER_FIGURE)
    figure.get_by_role("button", name="Draw").tap()
    put_back = figure.get_by_role("button", name="Put the last")
    assert put_back.bounding_box()["height"] < 50
    put_back.tap()
    figure.get_by_role("button", name="Draw").wait_for()
    expect(figure.get_by_role("img", name="Twelve tiles in rows")).to_be_in_viewport(ratio=1)  # without a caption, it keeps `alt`


def test_a_picture_that_grows_by_itself_does_not_scroll_the_page_away(phone):
    page = phone(FIGURE_PAGE, width=1200)
    figure = start_other_figure(page, f"{OTHER_FIGURE}    def advance(self, to_ms): self.lines = 3 + min(to_ms // 100, 30)")
    first_top = page.evaluate("scrollY")
    figure.locator(".live-picture > div").nth(32).wait_for()
    assert page.evaluate("scrollY") - first_top <= 100


@pytest.mark.parametrize("language", ["de", "fr", "es", "ja"])
def test_no_translated_button_moves(phone, language):
    catalog = catalogs.read_translations(catalogs.LOCALES / language / "LC_MESSAGES/bookstitch.po", REPOSITORY)
    script = f'<script type="application/json" id="bookstitch-catalog">{json.dumps(catalog)}</script>'
    html = (REAL / FRONT_PAGE).read_text("utf8").replace("</body>", f"{script}</body>")
    page = phone(EXERCISE_PAGE)
    page.route(f"**/{FRONT_PAGE}", lambda route: route.fulfill(body=html, content_type="text/html; charset=utf-8"))
    page.goto(page.url.replace(EXERCISE_PAGE, FRONT_PAGE))
    figure = start(page, "two-shops")
    assert figure.locator("button[value=again]").inner_text() == catalog["Reset"]
    assert moves_of_buttons(page, figure) == []
    assert figure.evaluate(BAD_LABELS) == []


@pytest.mark.parametrize(("path", "label"), [(EXERCISE_PAGE, "Start again"), (EDITABLE_PAGE, "Reset")], ids=["exercise", "cell"])
def test_a_reset_asks_before_it_erases_code(phone, path, label):
    page = phone(path)
    box = page.locator(".exercise, .editable").first
    editor = box.get_by_role("textbox")
    given = editor.input_value()
    editor.fill(MINE)
    page.once("dialog", lambda dialog: dialog.dismiss())
    box.get_by_role("button", name=label).tap()
    page.reload()
    assert editor.input_value() == MINE
    page.once("dialog", lambda dialog: dialog.accept())
    box.get_by_role("button", name=label).tap()
    assert editor.input_value() == given


def test_an_unedited_cell_is_reset_without_a_question(phone):
    cell = phone(EDITABLE_PAGE).locator(".bookstitch-editable")
    cell.get_by_role("button", name="Run").tap()
    cell.get_by_text("Ran in your browser.").wait_for()
    cell.get_by_role("button", name="Reset").tap()  # Playwright would decline a question
    assert cell.locator(".editable-output").inner_text() == ""


def test_stop_takes_no_other_buttons_place(phone):
    box = phone(EXERCISE_PAGE).locator(".exercise").first
    box.page.context.route("**/live.json", lambda _route: None)  # Python never arrives, so "Stop" stays
    box.get_by_role("button", name="Check").tap()
    stop = box.get_by_role("button", name="Stop")
    left = stop.bounding_box()["x"]
    box.get_by_role("textbox").fill(MINE)
    box.get_by_role("button", name="Start again").wait_for()
    assert stop.bounding_box()["x"] == left


def test_no_answer_of_a_quiz_is_a_link(site):
    link_in_answer = re.compile(r'<ol class="[^"]*quiz-answers(?:(?!</ol>).)*<a ', re.DOTALL)
    assert [path for path in site[1] if link_in_answer.search((REAL / path).read_text("utf8"))] == []


def test_undo_takes_back_the_last_move_and_not_the_choice_of_a_node(phone):
    figure = start(phone(BREAK_IT), "case-1")
    undo = figure.get_by_role("button", name="Undo")
    figure.locator(".five-lane", has_text="node-2").tap()
    figure.get_by_role("button", name="Kill node-2").wait_for()
    assert undo.is_disabled()
    figure.get_by_role("button", name="Kill node-2").tap()
    figure.locator(".five-lane", has_text="node-3").tap()
    figure.get_by_role("button", name="Kill node-3").wait_for()
    undo.tap()
    figure.get_by_role("button", name="Kill node-2").wait_for()
    assert undo.is_disabled()


@pytest.mark.parametrize(("path", "name"), [(BREAK_IT, "five-nodes"), (BREAK_IT, "case-1"), (ROUTING, "owner-dies")])
def test_a_tap_on_a_nodes_name_chooses_it_wherever_it_stands(phone, path, name):
    figure = start(phone(f"{path}#{name}?at=1000", width=390), name)
    labels = figure.locator(".five-name").all()
    assert len(labels) == 5 + 3  # the lanes and the replicas
    for label in labels:
        label.evaluate("label => label.scrollIntoView({block: 'start'})")  # clear of the buttons
        label.tap()
        expect(figure.locator("button[value=k]")).to_contain_text(f"Kill {label.inner_text()}")


HOLD_PYTHON = """() => {
  const worker = livePython.currentWorker(), held = [];
  worker.postMessage = (message) => held.push(message);
  window.releasePython = () => { delete worker.postMessage; held.forEach((message) => worker.postMessage(message)); };
}"""


@pytest.mark.parametrize("at_ms", [0, 1000, 15_000], ids=["before", "during", "after"])
def test_a_slow_reset_says_so_and_start_can_be_tapped_meanwhile(phone, at_ms):
    page = phone(f"{ROUTING}#owner-dies?at={at_ms}", width=390)
    figure = start(page, "owner-dies")
    page.evaluate(HOLD_PYTHON)
    figure.get_by_role("button", name="Reset").tap()
    expect(figure.get_by_role("status")).to_have_text("Starting …")
    for _ in ("a tap", "an impatient second tap"):
        figure.get_by_role("button", name="Start", exact=True).tap()
    page.evaluate("releasePython()")
    figure.get_by_role("button", name="Pause time").wait_for()
    figure.get_by_text("and charged once").wait_for()


def test_each_tap_on_a_slow_undo_takes_back_one_move(phone):
    page = phone(f"{FIGURE_PAGE}#rectangles?do=0wider.0wider")
    figure = start(page, "rectangles")
    page.evaluate(HOLD_PYTHON)
    for _ in range(3):  # once too often
        figure.get_by_role("button", name="Undo").tap()
    figure.get_by_role("button", name="Narrower").tap()
    page.evaluate("releasePython()")
    figure.get_by_text("Rows of 4").wait_for()
    assert figure.get_by_role("status").inner_text() == ""


def test_a_link_to_a_moment_shows_the_button_that_plays_it_and_back_returns_to_the_text(phone):
    page = phone(BREAK_IT)
    link = page.get_by_role("link", name="the same three power cuts")
    link.tap()
    expect(page.get_by_role("button", name="Play what this link holds")).to_be_in_viewport(ratio=1)
    page.go_back()
    expect(link).to_be_in_viewport()


def test_a_tap_leaves_no_tooltip(phone):
    page = phone(FRONT_PAGE)
    page.locator(".theme-switch-button:visible").tap()
    page.locator(".tooltip").wait_for(state="attached")
    assert not page.locator(".tooltip").is_visible()


def test_the_search_box_has_one_outline(phone):
    box = phone("search.html").locator(".bd-search:visible")
    box.locator("input").tap()
    assert box.evaluate(SHADOW) == "none"
    assert box.locator("input").evaluate("field => getComputedStyle(field).outlineStyle") == "solid"


def test_back_to_top_is_offered_only_where_the_top_is_out_of_sight(phone):
    page = phone(FRONT_PAGE)
    scroll = "top => new Promise(done => { addEventListener('scroll', done, {once: true}); scrollTo(0, top); })"
    for top, is_offered in (3000, False), (2000, True), (100, False):
        page.evaluate(scroll, top)
        assert page.locator("#pst-back-to-top").is_visible() == is_offered, top


# --- what a figure says


def test_a_pictures_label_follows_the_picture(phone):
    figure = start(phone(FIGURE_PAGE), "rectangles")
    figure.get_by_role("button", name="Wider").tap()
    figure.get_by_role("img", name="Rows of 6 leave 0 over.").wait_for()


def test_a_figure_says_that_its_time_has_stopped_until_it_is_reset(phone):
    figure = start(phone(f"{FRONT_PAGE}#two-shops?at=9000"), "two-shops")
    assert figure.get_by_role("status").inner_text() == "Time has stopped."
    figure.get_by_role("button", name="Reset").tap()
    expect(figure.get_by_role("status")).to_be_empty()


def test_a_figure_says_that_it_takes_no_more_actions(phone):
    trail = ".".join(["0wider"] * (ACTIONS_MAX - 1))
    figure = start(phone(f"{FIGURE_PAGE}#rectangles?do={trail}"), "rectangles")
    assert figure.get_by_role("status").inner_text() == ""
    figure.get_by_role("button", name="Narrower").tap()
    figure.get_by_text("has reached its limit").wait_for()


@pytest.mark.parametrize(
    ("name", "control"), [("widgets", "[type=range]:enabled"), ("exercises", "textarea"), ("live-figures", ".live button")]
)
def test_the_manual_shows_a_working_control_and_no_picture_of_it(phone, name, control):
    article = phone(f"{CHAPTERS}/bookstitch/{name}.html").locator("article.bd-article")
    assert article.locator(control).first.is_visible()
    assert article.locator("img:visible").count() == 0


# --- a bad connection


class Connection:
    """Serves the book. The transfer of each file whose address contains `doomed` closes halfway, or stalls there."""

    def __init__(self):
        self.doomed = None
        self.stalls = False
        self.has_struck = threading.Event()
        self.has_hung_up = threading.Event()  # the browser, on a stalled transfer

    def handler(connection):  # noqa: N805
        class Handler(Quiet):
            def copyfile(self, source, target):
                content = source.read()
                is_doomed = connection.doomed and connection.doomed in self.path
                try:
                    target.write(content[: len(content) // 2] if is_doomed else content)
                except OSError:
                    return  # the page has given up on this file
                if is_doomed:
                    connection.has_struck.set()
                if is_doomed and connection.stalls:
                    with contextlib.suppress(OSError):
                        self.rfile.read(1)
                    connection.has_hung_up.set()

        return functools.partial(Handler, directory=REAL)


@pytest.fixture
def connection(site):
    connection = Connection()
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), connection.handler()) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        connection.home = f"http://127.0.0.1:{server.server_port}/"
        yield connection
        server.shutdown()


ADVICE = "could not be loaded. Check your connection, and try again."
PLAYGROUNDS = {  # the page, the box, and what it shows once Python has answered
    "figure": (FRONT_PAGE, ".live", ".live-common button"),
    "exercise": (EXERCISE_PAGE, ".exercise", ".exercise-said.wrong"),
    "stage": (STAGE_PAGES[8], ".exercise", ".exercise-said.wrong"),
    "cell": (EDITABLE_PAGE, ".bookstitch-editable", ".editable-output pre"),
}
STARTUP_FILES = ["live-worker.js", "live.json", "pyodide.js", "pyodide.asm.js", "python_stdlib.zip", "code.zip"]


@pytest.mark.parametrize(
    ("kind", "doomed"), [*((kind, "pyodide.asm.wasm") for kind in PLAYGROUNDS), *(("figure", name) for name in STARTUP_FILES)]
)
def test_a_cut_download_is_told_and_the_next_press_works(phone, connection, kind, doomed):
    path, selector, answer = PLAYGROUNDS[kind]
    box = phone(path, home=connection.home).locator(selector).first
    connection.doomed = doomed
    box.locator("button.primary").tap()
    box.get_by_text(f"Python {ADVICE}", exact=True).wait_for()
    connection.doomed = None
    box.locator("button.primary").tap()
    box.locator(answer).first.wait_for()


def test_a_linked_moment_outlasts_a_cut_download(phone, connection):
    page = phone(FRONT_PAGE, home=connection.home)
    page.get_by_role("link", name="killed five times").tap()
    connection.doomed = "code.zip"
    page.get_by_role("button", name="Play what this link holds").tap()
    page.get_by_text(ADVICE).wait_for()
    connection.doomed = None
    figure = start(page, "two-shops")
    assert figure.locator(".shop-kill").count() == 2 * 5


def test_a_link_that_is_followed_while_python_loads_is_played(phone):
    page = phone(FRONT_PAGE)
    held_routes = []
    page.context.route("**/live.json", lambda route: held_routes.append(route))
    page.get_by_role("button", name="Kill it yourself").tap()
    page.get_by_role("link", name="killed five times").tap()
    while not held_routes:
        page.wait_for_timeout(50)
    held_routes[0].continue_()
    expect(page.locator(".shop-kill")).to_have_count(2 * 5, timeout=START_MS)


def test_a_stalled_download_fails_after_a_minute(phone, connection):
    page = phone(FRONT_PAGE, home=connection.home)
    page.clock.install()
    connection.doomed = "pyodide.asm.wasm"
    connection.stalls = True
    page.locator(".live button").tap()
    assert connection.has_struck.wait(START_MS / 1000)
    while not page.get_by_text(ADVICE).count():  # each byte that is still on its way starts the minute anew
        page.clock.fast_forward(60_000)
    assert connection.has_hung_up.wait(START_MS / 1000)  # until then, Chromium's cache could join a new request to the stalled one
    connection.doomed = None
    start(page, "two-shops")


def test_python_outlives_a_quiet_minute_once_it_has_arrived(phone):
    page = phone(FRONT_PAGE)
    page.clock.install()
    start(page, "two-shops")
    page.clock.fast_forward(120_000)
    assert page.evaluate("!!livePython.currentWorker()")


def test_code_that_can_do_without_a_module_runs_without_a_connection(phone, connection):
    cell = phone(EDITABLE_PAGE, home=connection.home).locator(".bookstitch-editable")
    cell.get_by_role("textbox").fill("try:\n    import wave\nexcept ImportError:\n    print('no sound')")
    connection.doomed = "on-demand/"
    cell.get_by_role("button", name="Run").tap()
    expect(cell.locator(".editable-output")).to_have_text("no sound", timeout=START_MS)


def test_a_module_that_does_not_arrive_is_not_blamed_on_the_code(phone, connection):
    page = phone(EXERCISE_PAGE, home=connection.home)
    box = page.locator(".exercise").first
    editor = box.get_by_role("textbox")
    editor.fill(f"import wave\n{editor.input_value()}")
    connection.doomed = "on-demand/"
    box.get_by_role("button", name="Check").tap()
    box.get_by_text(ADVICE).wait_for()
    assert box.locator(".exercise-said").inner_text() == ""
    assert page.evaluate("!!livePython.currentWorker()"), "she can still run other code without a connection"
    connection.doomed = None
    box.get_by_role("button", name="Check").tap()
    box.locator(".exercise-said.wrong").wait_for()
