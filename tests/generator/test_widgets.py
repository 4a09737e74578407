"""A widget's controls either work in the page, with the results that a live kernel gives, or are disabled beside a note."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from bookmaker import code, displayed, markdown, marker, printed, ran
from bookstitch.execution import reasons
from bookstitch.execution.runner import leak_problems
from bookstitch.notebooks.results import with_outputs
from bookstitch.publishing import pdf
from bookstitch.publishing.contents import Page
from bookstitch.widgets import plan, recorder, trees, widget_controls
from bookstitch.widgets.trees import FINDINGS, WIDGET_STATE, WIDGET_VIEW
from bs4 import BeautifulSoup
from coursemaker import configure_as_init, error
from jupyter_client.manager import start_new_kernel
from lessons import Lessons
from sphinx.cmd.build import build_main
from sphinxbook import Project, new_project, words

# --- which states are recorded


def slider(**state: float) -> plan.Axis:
    return plan.axis_of({"id": "s", "kind": "FloatSlider", "state": {"min": 0, "max": 100, "step": 1, "value": 33, **state}})


def menu(length: int) -> plan.Axis:
    return plan.axis_of({"id": "m", "kind": "Dropdown", "state": {"index": 0, "_options_labels": ["a"] * length}})


@pytest.mark.parametrize(
    ("state", "values"),
    [
        ({"min": -0.1, "max": 0.3, "step": 0.1, "value": 0.15}, [-0.1, 0, 0.1, 0.15, 0.2, 0.3]),
        ({"max": 0.38, "step": 0.1, "value": 0}, [0, 0.1, 0.2, 0.3, 0.38]),
        ({"max": 10, "step": 4, "value": 10}, [0, 4, 8, 10]),
        ({"max": 2e-19, "step": 1e-19, "value": 0}, [0, 1e-19, 2e-19]),
        ({"max": 2, "base": 10, "value": 10}, [1, 10, 100]),
    ],
)
def test_a_slider_has_its_steps_and_the_authors_value(state: dict[str, float], values: list[float]) -> None:
    assert slider(**state).values == values


def test_a_thinned_grid_keeps_both_ends_and_moves_one_control_at_each_step() -> None:
    axes, states = plan.choose([slider()] * 3, 125)
    assert axes[0].values == [0, 33, 50, 75, 100]
    assert len(set(states)) == 125
    assert all(sum(old != new for old, new in zip(*step, strict=True)) == 1 for step in pairwise(states))


def test_sliders_that_move_one_at_a_time_are_crossed_with_the_menus() -> None:
    axes, states = plan.choose([menu(2), *[slider()] * 4], 125)
    assert len(states) <= 125
    assert len({(state[0], state[4]) for state in states}) == 2 * len(axes[4].values)


def test_a_menu_is_never_thinned() -> None:
    assert len(plan.choose([menu(50), menu(50)], 125).states) == 99
    assert plan.choose([menu(126)], 125) is None


def test_random_ids_do_not_make_two_outputs_differ() -> None:
    def appearance(element_id: str, text: str) -> str:
        return recorder.appearance(trees.shown({"text/html": f'<g id="{element_id}"/><use href="#{element_id}"/>{text}'}))

    assert appearance("p12ab34", "1234567") == appearance("p56cd78", "1234567")
    assert appearance("p12ab34", "1234567") != appearance("p12ab34", "1234568")


# --- saved widgets


@pytest.mark.parametrize(
    ("readout_format", "value", "label"),
    [
        (".1%", 0.125, "12.5%"),
        (",d", 20000.0, "20,000"),
        ("+.3f", 2, "+2.000"),
        (".2f", 0.001, "0.001"),
        ("~s", 1500, "1500"),
        (".999999999f", 0.5, "0.5"),
        (None, 0.5, "0.5"),
    ],
)
def test_a_slider_shows_its_value_in_the_authors_format(readout_format: str | None, value: float, label: str) -> None:
    state = {"value": value, "readout_format": readout_format}
    model = {"model_name": "FloatSliderModel", "model_module": "@jupyter-widgets/controls", "state": state}
    html = widget_controls.html_of(trees.of_model("s", {"s": model}))
    assert BeautifulSoup(html, "html.parser").select_one(".bookstitch-readout").text == label


def model(kind: str, *children: str, module: str = "@jupyter-widgets/controls", **state: Any) -> dict[str, Any]:
    state["children"] = [f"IPY_MODEL_{child}" for child in children]
    return {"model_name": f"{kind}Model", "model_module": module, "state": state}


def showing_root(folder: Path, **models: Any) -> Project:
    project = new_project(folder)
    view = displayed({WIDGET_VIEW: {"model_id": "root"}, "text/plain": "its repr"})
    project.saved("01-a", ran("1", view), widgets={WIDGET_STATE: {"state": models}})
    return project


@pytest.mark.parametrize("kind", ["RadioButtons", "ToggleButtons", "Select"])
def test_a_disabled_list_shows_all_its_choices(kind: str) -> None:
    control = trees.node(kind, {"_options_labels": ["Paris", "Rome", "Oslo"], "index": 1})
    field = BeautifulSoup(widget_controls.html_of(control), "html.parser").find("select")
    assert list(field.stripped_strings) == ["Paris", "Rome", "Oslo"]
    assert field["size"] == "3"
    assert field.select_one("[selected]").text == "Rome"


def test_a_saved_widget_is_drawn_without_a_script(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    controls = {kind: model(kind, description="<b>a</b>") for kind in trees.CONTROLS}
    area = model("Output", outputs=[printed("two\nlines"), displayed({"text/markdown": ["**bold**"]})])
    project = showing_root(tmp_path, root=model("VBox", *controls, "area"), area=area, **controls)
    output = BeautifulSoup(project.built(), "html.parser").select_one(".cell_output")
    assert len(output.select("[disabled]")) == len(controls)
    assert not output.select("b")
    assert output.strong.text == "bold"
    assert output.select_one(".bookstitch-widget-note a")["href"].endswith("01-a.ipynb")
    assert "html-manager" not in project.html()
    assert "01-a.ipynb: cell 1: a widget's controls work only in Jupyter" in capfd.readouterr().err


@pytest.mark.parametrize("models", [{}, {"root": model("VBox", "root")}, {"root": model("Output", outputs=[{}])}])
def test_a_missing_or_damaged_state_shows_a_note(tmp_path: Path, models: dict[str, Any]) -> None:
    text = words(showing_root(tmp_path, **models).built())
    assert "can be shown only in Jupyter" in text
    assert "its repr" not in text


def test_missing_widgets_take_one_line_for_each_notebook(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    project = new_project(tmp_path)
    project.saved("01-a", *(ran("1", displayed({WIDGET_VIEW: {"model_id": name}})) for name in "abc"))
    project.built()
    [line] = [line for line in capfd.readouterr().err.splitlines() if "a widget is not shown" in line]
    assert line.startswith("demos/01-a.ipynb: cell 1 and 2 more: ")


def test_jupyters_script_gets_only_the_models_that_it_needs(tmp_path: Path) -> None:
    link = model("Link", source=["IPY_MODEL_slider", "value"], target=["IPY_MODEL_map", "zoom"])
    shown_models = {"slider": model("IntSlider"), "map": model("Map", module="maps"), "button": model("Button")}
    page = showing_root(tmp_path, root=model("HBox", *shown_models), link=link, unshown=model("Label"), **shown_models).built()
    models = json.loads(BeautifulSoup(page, "html.parser").find(type=WIDGET_STATE).string)["state"]
    assert set(models) == {"root", "link", *shown_models}
    assert [name for name in models if models[name]["state"].get("disabled")] == ["button"]


def test_two_demos_on_one_page_both_keep_their_widgets(tmp_path: Path) -> None:
    project = new_project(tmp_path)
    for name in ("01-a", "02-b"):
        view = displayed({WIDGET_VIEW: {"model_id": name}})
        project.saved(name, ran("1", view), widgets={WIDGET_STATE: {"state": {name: model("Map", module="maps")}}})
    project.page("index", f"# Page\n\n{marker(1)}\n{marker(2)}")
    models = json.loads(BeautifulSoup(project.built(), "html.parser").find(type=WIDGET_STATE).string)["state"]
    assert set(models) == {"01-a", "02-b"}


def test_an_error_in_a_widget_stops_only_a_book_that_records_widgets(tmp_path: Path) -> None:
    book = showing_root(tmp_path, root=model("Output", outputs=[error("KeyError")]))
    assert "KeyError" in book.built()
    book.write("conf.py", (book.root / "conf.py").read_text() + "\nbookstitch_widget_states = 5\n")
    (problem,) = book.faults()
    assert problem.startswith("demos/01-a.ipynb: cell 1: a widget shows KeyError")


def test_a_saved_figure_widget_is_a_plotly_figure() -> None:
    figure = model("Figure", module="jupyterlab-plotly", _data=[{"y": {"dtype": "int8", "shape": [2]}}])
    figure["buffers"] = [{"path": ["_data", 0, "y", "buffer"], "data": "AQI="}]
    output = trees.of_model("figure", {"figure": figure})["state"]
    assert output["data"][trees.PLOTLY]["data"] == [{"y": {"dtype": "int8", "shape": "2", "bdata": "AQI="}}]


# --- recorded widgets

OPENING = """%matplotlib inline
import random, time, ipywidgets as w, matplotlib.pyplot as plt
from IPython.display import HTML, Math
from ipywidgets import interact
def labelled(control, text_of):
    label = w.Label()
    control.observe(lambda change: setattr(label, "value", str(text_of(change.new))), "value")
    return w.HBox([control, label])
"""
SOURCE_BY_NAME = {
    "plot": """@interact(power=(1, 3), grid=False)
def curve(power, grid):
    print(power, grid)
    plt.figure(figsize=(5, 1), dpi=80).gca().set(title=f"Power {power}", xlabel="time")
    plt.plot([x**power for x in range(5)])
    plt.grid(grid)""",
    "variables": """prices, factor, calls = {"tea": 2, "jam": 3}, 10, []
interact(lambda item: calls.append(item) or prices[item] * factor, item=list(prices));""",
    "objects": """class Till: pass
till, stock = Till(), [5]
till.rate = 10
interact(lambda stock, n=0: n * stock[0] * till.rate, stock=w.fixed(stock), n=(0, 2));""",
    "closure": """def scaled(rates):
    return lambda n=0: n * rates[0]
shared_rates = [10]
interact(scaled(shared_rates), n=(0, 2));""",
    "addresses": "interact(lambda n: print(f'item at {hex(n)}' if n else 'none'), n=(0, 2));",
    "remove-cell": "w.Label('ar' + 'gon')",
    "later": "prices['jam'] = factor = till.rate = stock[0] = shared_rates[0] = 0\nprint(calls)",
    "observe": "labelled(w.IntSlider(1, 0, 2), lambda n: f'<{n}>')",
    "question": """def question():
    return labelled(w.RadioButtons(options=["a", "b"], value=None), lambda choice: "right" if choice == "b" else "it is b")
question()""",
    "questions": "w.VBox([question(), labelled(w.Checkbox(), str)])",
    "apart": "n = w.IntSlider(1, 0, 2)\ndisplay(n, w.interactive_output(lambda n: print(6 // n), {'n': n}))",
    "assigned": """area = w.Output()
show = area.capture()(print)
w.VBox([labelled(w.IntSlider(1, 0, 2), lambda n: setattr(area, "outputs", ()) or show(n)), area])""",
    "random": "interact(lambda n: n + int(random.random()), n=(0, 2));",
    "nothing": "interact(lambda n: 'one' if n == 1 else None, n=(0, 2));",
    "large": "interact(lambda n: HTML(f'<p>large {n}</p>' + ' ' * 3000), n=(0, 2));",
    "play": """play, n = w.Play(1, 0, 2), w.IntSlider(1, 0, 2)
w.jslink((play, 'value'), (n, 'value'))
w.HBox([play, labelled(n, hex)])""",
    "record-button": "w.interact_manual(lambda n: n * 7, n=(0, 2));",
    "thin": "interact(lambda a, b: (a, b), a=(0, 100), b=(0, 100));",
    "history": "seen = []\nlabelled(w.IntSlider(1, 0, 2), lambda n: seen.append(n) or max(seen))",
    "changed": "class Shop: price = 1\ninteract(lambda n: n * Shop.price, n=(0, 2))\nShop.price = 2",
    "dependent": """a, b = w.IntSlider(1, 0, 2), w.IntSlider(0, 0, 2)
w.VBox([labelled(a, lambda n: b.set_trait('max', n)), labelled(b, str)])""",
    "display": "handle = display('first', display_id=True)",
    "outside": "labelled(w.IntSlider(1, 0, 2), lambda n: handle.update(n) or n)",
    "manual": "w.interact_manual(lambda n: open('called', 'w'), n=(0, 2));",
    "skip-recording": "labelled(w.IntSlider(1, 0, 2), lambda n: open('called', 'w'))",
    "crash": "labelled(w.IntSlider(1, 0, 2), __import__('os')._exit)",
}
ASSIGNMENT = (
    "import ipywidgets as w\nclass Sheet: answer = 'open'\nw.interact(lambda n: Sheet.answer if n == 2 else n, n=(0, 2));",
    "label = w.Label('empty')\nlabel",
    "### BEGIN SOLUTION\nSheet.answer = label.value = 'helium'\n### END SOLUTION",
)


@pytest.fixture(scope="module")
def course(tmp_path_factory: pytest.TempPathFactory) -> Lessons:
    course = Lessons(tmp_path_factory.mktemp("widgets"), {"widget_states": 9})
    configure_as_init(course, "lesson", "sheet")
    course.append("conf.py", "bookstitch_widget_states = 9")
    course.page("index", "# Course")
    course.chapter("lesson", markdown("# Lesson"), code(OPENING), *(code(source, name) for name, source in SOURCE_BY_NAME.items()))
    course.chapter("sheet", markdown("# Sheet"), *map(code, ASSIGNMENT))
    course.write("_build/log", course.build("-W").text)
    return course


@pytest.fixture(scope="module")
def phone(course: Lessons) -> Iterator[Any]:
    sync_api = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed")
    if not pdf.chromium():
        pytest.skip("there is no Chromium on this machine")
    with sync_api.sync_playwright() as playwright, playwright.chromium.launch(executable_path=pdf.chromium()) as browser:
        page = browser.new_page(offline=True, viewport={"width": 390, "height": 800})
        page.goto((course.root / "_build/html/lesson.html").as_uri())
        yield page


def press(page: Any, name: str, key: str, control_index: int = 0) -> str:
    """Press a key on a control of a cell, and return the result."""
    cell = page.locator(f".tag_{name}")
    cell.locator("[data-axis]").nth(control_index).press(key)
    cell.locator("[aria-busy]").first.wait_for(state="detached")
    return cell.locator("[aria-live]").last.inner_text().strip()


def live_frames(settings: list[dict[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the text and the picture that an ordinary kernel sends when a browser moves the controls of the plot."""
    manager, client = start_new_kernel()

    def answers_to(request_id: str) -> Iterator[dict[str, Any]]:
        while True:
            message = client.get_iopub_msg(timeout=120)
            if message["parent_header"].get("msg_id") == request_id:
                if message["content"].get("execution_state") == "idle":
                    return
                yield message["content"]

    try:
        openings = [answer for answer in answers_to(client.execute(OPENING + SOURCE_BY_NAME["plot"])) if "target_name" in answer]
        id_by_name = {opening["data"]["state"]["_model_name"]: opening["comm_id"] for opening in openings}
        for setting in settings:
            answers = []
            for name, value in setting.items():
                change = {"comm_id": id_by_name[name], "data": {"method": "update", "state": {"value": value}}}
                request = client.session.msg("comm_msg", change)
                client.shell_channel.send(request)
                answers += answers_to(request["header"]["msg_id"])
            pictures = [answer["data"]["image/png"] for answer in answers if "image/png" in answer.get("data", ())]
            yield "".join(answer.get("text", "") for answer in answers).splitlines()[-1], pictures[-1]
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)


@pytest.mark.slow
def test_the_pages_frames_are_those_of_a_live_kernel(course: Lessons) -> None:
    widget = course.body("lesson").select_one(".tag_plot .bookstitch-widget")
    labels = json.loads(widget.input["data-labels"])
    states = json.loads(widget["data-states"])
    settings = [{"IntSliderModel": int(labels[power]), "CheckboxModel": bool(grid)} for power, grid in states]
    variants = json.loads(widget.select_one("[data-variants]")["data-variants"])
    assert len(states) == 6
    for variant, (text, picture) in zip(variants, list(live_frames(settings)), strict=True):
        frame = widget.select("template")[variant]
        assert words(str(frame)) == text
        assert (course.root / "_build/html" / frame.img["src"]).read_bytes() == base64.b64decode(picture)


@pytest.mark.slow
def test_a_keyboard_moves_a_slider_on_a_phone_and_fetches_one_picture(phone: Any) -> None:
    with phone.expect_request(re.compile("_images")) as fetch:
        assert press(phone, "plot", "ArrowRight") == "3 False"
    assert phone.get_by_alt_text("Power 3; x: time").evaluate("picture => picture.src") == fetch.value.url
    assert phone.get_by_role("slider", name="power").get_attribute("aria-valuetext") == "3"
    assert press(phone, "plot", "Space", 1) == "3 True"
    assert phone.locator(".tag_plot img").count() == 1
    assert phone.evaluate("document.documentElement.scrollWidth") <= 390


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "result"),
    {
        "variables": "30",
        "objects": "100",
        "closure": "20",
        "addresses": "item at 0x2",
        "observe": "<2>",
        "apart": "3",
        "assigned": "2",
        "random": "2",
        "nothing": "",
        "large": "large 2",
        "play": "0x2",
        "record-button": "14",
    }.items(),
)
def test_the_result_follows_the_control(phone: Any, name: str, result: str) -> None:
    assert press(phone, name, "End") == result


@pytest.mark.slow
def test_a_question_gives_no_feedback_before_a_choice(phone: Any) -> None:
    assert phone.locator(".tag_question [aria-live]").inner_text().strip() == ""
    assert press(phone, "question", "ArrowDown") == "it is b"
    assert press(phone, "question", "End") == "right"


@pytest.mark.slow
def test_an_error_at_one_setting_is_shown_and_mentioned(phone: Any, course: Lessons) -> None:
    assert press(phone, "apart", "Home").startswith("ZeroDivisionError: ")
    assert "at some settings, a widget shows ZeroDivisionError" in course.read("_build/log")


@pytest.mark.slow
def test_a_slider_that_has_to_reset_another_shows_that(phone: Any) -> None:
    assert press(phone, "thin", "End") == "(100, 50)"
    assert press(phone, "thin", "Home", 1) == "(50, 0)"
    assert phone.locator(".tag_thin .bookstitch-readout").all_inner_texts() == ["50", "0"]
    assert "may reset the others. The notebook has finer steps" in phone.locator(".tag_thin").inner_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "reason"),
    {
        "history": "earlier moves",
        "changed": "later cells",
        "questions": "nothing chosen",
        "dependent": "changes another",
        "outside": "outside the widget",
        "manual": "record-button",
        "skip-recording": "skip-recording",
        "crash": "the kernel died",
    }.items(),
)
def test_a_widget_that_could_mislead_is_disabled_and_listed(phone: Any, course: Lessons, name: str, reason: str) -> None:
    cell_number = list(SOURCE_BY_NAME).index(name) + 3
    assert re.search(f"cell {cell_number}: a widget's controls work only in Jupyter: .*{reason}", course.read("_build/log"))
    assert phone.locator(f".tag_{name} input").first.is_disabled()
    assert "These controls work only in Jupyter. lesson.ipynb" in phone.locator(f".tag_{name}").inner_text()


@pytest.mark.slow
def test_recording_changes_no_other_cell_and_presses_no_button(course: Lessons) -> None:
    assert course.texts("lesson", ":is(.tag_later, .tag_display) .cell_output") == ["['tea']", "'first'"]
    assert not (course.root / "called").exists()


@pytest.mark.slow
def test_the_site_has_no_answer_and_no_record_in_a_download(course: Lessons) -> None:
    site = b"".join(path.read_bytes() for path in (course.root / "_build/html").rglob("*") if path.is_file())
    assert "'open'" in words(str(course.body("sheet").select("template")))
    assert course.outputs("sheet")[1] == "empty"
    assert b"helium" not in site
    assert FINDINGS.encode() not in site
    assert "large 2" not in course.html("lesson")


@pytest.mark.slow
def test_every_state_is_checked_for_leaks(course: Lessons) -> None:
    notebook = with_outputs(course.settings, course.result("lesson"))
    assert leak_problems(Lessons(course.root, {"leaks": ["/large 2/"]}).settings, notebook)


@pytest.mark.slow
def test_records_are_kept_until_the_number_of_states_changes(course: Lessons) -> None:
    result = course.result("lesson")
    assert not reasons.why_due(course.settings, result)
    assert reasons.why_due(Lessons(course.root).settings, result) == "bookstitch_widget_states changed"


@pytest.mark.slow
def test_paper_and_plain_text_have_only_the_first_frame(course: Lessons) -> None:
    article = pdf.printable_article(course.body("lesson"), Page("lesson", "Lesson", "", 1), ())
    assert [picture["alt"] for picture in article.select("img")] == ["Power 2; x: time"]
    assert build_main(["-qW", "-btext", str(course.root), str(course.root / "_build/text")]) == 0
    assert re.findall(r"\d (?:True|False)", course.read("_build/text/lesson.txt")) == ["2 False"]


@pytest.mark.slow
def test_a_recording_that_passes_a_limit_leaves_the_notebook_good(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bookstitch.widgets.client.MOVE_S_MAX", 3)
    monkeypatch.setattr(recorder, "WIDGET_BYTES_MAX", 10_000)
    course = Lessons(tmp_path, {"widget_states": 9})
    results = ("time.sleep(999)", "'x' * 10_000", "n")
    widgets = [code(f"w.interact(lambda n: {result} if n == 2 else n, n=(0, 2));") for result in results]
    course.chapter("lesson", code("import time, ipywidgets as w"), *widgets)
    course.execute()
    endless, large, good = (output.metadata[FINDINGS] for output in course.shown("lesson"))
    assert endless["refusal"] == "one move took more than 3 s"
    assert "MB" in large["refusal"]
    assert "record" in good


# --- paper


def test_an_animation_is_printed_as_its_first_frame() -> None:
    script = '<script>frames[0] = "data:image/png;base64,AA\\\nBB\\\n"\nframes[1] = "later"</script>'
    soup = BeautifulSoup(f'<main><div class="animation"><img><div class="anim-controls">Loop</div></div>{script}', "html.parser")
    article = pdf.printable_article(soup, Page("a", "A", "", 1), ())
    assert article.img["src"] == "data:image/png;base64,AABB"
    assert not article.text


def test_the_pdf_finds_mathjax_under_any_name(tmp_path: Path) -> None:
    project = new_project(tmp_path)
    project.write("conf.py", "extensions = ['bookstitch']\nmathjax_path = 'tex.js'")
    project.saved("01-a", markdown("$x$"), ran("1"))
    assert "_static/tex.js" in pdf.html_head({Page("index", "A", "", 1): BeautifulSoup(project.built(), "html.parser")})


@pytest.mark.slow
def test_a_download_lacks_the_widgets_of_removed_cells(course: Lessons) -> None:
    [download] = (course.root / "_build/html/_downloads").rglob("lesson.ipynb")
    assert "IntSliderModel" in download.read_text("utf8")
    assert "argon" not in download.read_text("utf8")
