"""The pictures of a kill say what the records say, also when something has gone wrong, and users' text stays text."""

import json
import re
from xml.etree import ElementTree

import pytest

from durable import notebook
from durable.journal.entries import EntryType, Failure, JournalEntry
from durable.notebook import Arrow, Event, KilledRun, Note

HOSTILE = "<b>`$x$`&"
PARTS = ["flight", "hotel"]


def entry(kind, name, given=None, output=None, *, step=0, is_open=False, error=None, at=0, ended_at=0):
    return JournalEntry(
        sequence_number=step,
        entry_type=EntryType[kind],
        name=name,
        input_json=json.dumps(given),
        output_json=None if is_open or error else json.dumps(output),
        timestamp=at,
        completed=not is_open,
        completed_at=None if is_open else ended_at,
        error=error,
    )


def boxes(figure):
    """Return each box that has words, as its paint and those words."""
    groups = ElementTree.fromstring(figure.html).iter("g")
    found = [
        (group.get("class", "").removeprefix("scene-"), " ".join(text.text for text in group.iter("text"))) for group in groups
    ]
    return [(paint, words) for paint, words in found if words]


def frame(figure):
    """Return the picture of a stepped figure that has one frame."""
    return notebook.Figure(re.search(r"<svg.*</svg>", figure.html, re.DOTALL)[0], "")


def killed(calls, step, is_inside, *, failing=None, result="done", world_at_kill=(), world=()):
    error = Failure("builtins", "LookupError", "no")
    journal = [
        entry("CALL", name, arguments, index, step=index, error=error if index == failing else None)
        for index, (name, *arguments) in enumerate(calls)
    ]
    name, *arguments = calls[step]
    at_kill = [*journal[:step], entry("CALL", name, arguments, step=step, is_open=True)]
    ran_before = list(range(step + is_inside))
    return KilledRun(step, is_inside, ran_before, list(range(step, len(calls))), at_kill, journal, world_at_kill, world, result)


def test_kill_inside_a_call_draws_that_call_twice_with_one_answer():
    figure = notebook.kill_steps([killed([("add", 0), ("add", 1)], 1, True)])
    assert boxes(frame(figure)) == [
        ("once", "add(0)"),
        ("safe", "✓ 0"),
        ("twice", "add(1)"),
        ("open", "no answer"),
        ("kill", "SIGKILL, then a new process"),
        ("twice", "add(1)"),
        ("safe", "✓ 1"),
        ("twice", "ran twice"),
    ]


def test_kill_before_a_call_draws_nothing_twice():
    drawn = boxes(frame(notebook.kill_steps([killed([("add", 0)], 0, False)])))
    assert [paint for paint, _ in drawn] == ["open", "open", "kill", "once", "safe"]


def test_users_text_is_neither_markup_nor_a_formula():
    figure = notebook.kill_steps([killed([("say", HOSTILE)], 0, True, result=HOSTILE)])
    assert "<b>" not in figure.html
    assert "mathjax_process" not in figure.html
    assert str(figure).endswith("Result: `<b>'$x$'&`.")


@pytest.mark.parametrize(
    ("calls", "failing", "paints"),
    [
        (["book flight", "book hotel", "cancel flight"], 1, ["once", "grey", "pale"]),
        (["book flight", "book hotel", "cancel hotel", "cancel flight"], 1, ["once", "grey", "pale", "pale"]),
        (["book flight", "book hotel", "cancel hotel", "cancel flight"], None, ["once", "once", "pale", "pale"]),
        (["book flight", "book hotel"], None, ["once", "once"]),
        (["book flight", "book hotel"], 0, ["grey", "once"]),
    ],
    ids=["a step fails", "compensation before its step", "the code raises", "nothing fails", "an optional step fails"],
)
def test_saga_turns_back_where_its_compensations_begin(calls, failing, paints):
    run = killed([call.split() for call in calls], 1, False, failing=failing, world_at_kill=["flight"])
    drawn = boxes(frame(notebook.saga_steps([run], PARTS)))
    assert drawn == [*zip(paints, calls, strict=True), ("kill", "SIGKILL"), ("once", "flight"), ("open", "nothing")]


@pytest.mark.parametrize(
    "calls",
    [
        ["mail ada"],
        ["book hotel"] * 3,
        ["book hotel", "book flight"],
        ["book flight", "book hotel", "confirm flight", "confirm hotel"],
    ],
)
def test_saga_with_a_call_that_has_no_place_is_refused(calls):
    with pytest.raises(ValueError, match="is neither the next step nor the next compensation"):
        notebook.saga_steps([killed([call.split() for call in calls], 0, True)], PARTS)


def sent(*balls):
    return [entry("SEND", "ball", ["other", ball]) for ball in balls]


def received(*balls):
    return [entry("RECEIVE", "ball", output=ball) for ball in balls]


def test_rally_draws_the_ball_in_the_air_at_the_kill():
    at_kill = {"ann": sent("a"), "bob": received("a") + sent(HOSTILE)}
    figure = notebook.rally(at_kill, {"ann": sent("a", "c") + received(HOSTILE), "bob": received("a", "c") + sent(HOSTILE)})
    assert boxes(figure)[2:] == [("once", "a"), ("caught", HOSTILE), ("kill", "SIGKILL, then a new process"), ("once", "c")]


def test_rally_counts_balls_that_were_lost_or_doubled():
    figure = notebook.rally({"ann": [], "bob": []}, {"ann": sent("a", "b", "c"), "bob": received("a", "a")})
    assert str(figure) == "Killed with no ball in the air. Of 3 balls, 2 were lost and 1 were played twice."


def test_screens_mark_the_caught_line_and_the_latecomers_history():
    figure = notebook.chat_screens({"ada": ["hi"]}, {"ada": ["hi", "soup"], "cem": ["hi", "soup"]}, caught=["soup"])
    assert boxes(figure)[1] == ("caught", "saved, not yet shown: “soup”")
    assert boxes(figure)[2:5] == [("grey", "ada's screen"), ("once", "hi"), ("caught", "soup")]
    assert boxes(figure)[5:] == [("grey", "cem's screen"), ("open", "not here yet"), ("pale", "hi"), ("caught", "soup")]


def test_screens_with_the_same_lines_in_another_order_differ():
    assert str(notebook.chat_screens({}, {"ada": ["a", "b"], "ben": ["b", "a"]})).startswith("The screens differ")


def test_a_caption_keeps_a_duration_on_one_line():
    picture = notebook.timer_axis({"soon": [entry("SLEEP", "delay_ms", 400, at=1_000, ended_at=9_400)]}, [(1_100, 9_300)])
    assert '<span class="steps-name">8.2 s</span>' in notebook.kill_steps([picture]).html


def test_timer_that_fell_due_in_the_outage_is_late():
    journals = {
        "soon": [entry("SLEEP", "delay_ms", 400, at=1_000, ended_at=2_600)],
        "later": [entry("SLEEP", "until_ms", 4_000, at=1_000, ended_at=4_020)],
    }
    figure = notebook.timer_axis(journals, [(1_100, 2_600)])
    assert str(figure) == "No process ran for 1.5 s. `soon` rang 1.2 s late. `later` rang on time."


def test_timers_with_long_names_can_be_told_apart():
    journals = {f"reminder-{number}": [entry("SLEEP", "delay_ms", 400, ended_at=400)] for number in (1, 2)}
    texts = [text.text for text in ElementTree.fromstring(notebook.timer_axis(journals).html).iter("text")]
    assert set(journals) <= set(texts)


def test_timer_that_has_not_rung_is_refused():
    with pytest.raises(ValueError, match="'soon' has no sleep that has ended"):
        notebook.timer_axis({"soon": [entry("SLEEP", "delay_ms", 400, is_open=True)]})


def test_work_strip_of_many_pieces_names_its_event_and_each_range():
    figure = notebook.work_strip(range(1, 24), [*range(1, 22), 23], event="Again")
    assert str(figure) == "Again. Done twice: 1 to 21, 23."
    assert ("kill", "Again") in boxes(figure)


@pytest.mark.parametrize(
    ("move", "caption", "red_boxes"),
    [
        (("new", "pay", "paid"), "`pay` leads from `new` to `paid`.", []),
        (("new", "<b>", None), "stays `new`. The table has no row for `new` and `<b>`.", ["<b>", "new", "<b>", "✗ refused"]),
        (("new", "pay", None), "`pay` is refused, and the state stays `new`.", ["pay", "new", "pay", "✗ refused"]),
        (("new", "ship", "gone"), "to `gone`. The table has no row for `new` and `ship`.", ["new", "ship", "gone"]),
    ],
)
def test_event_steps_shows_what_happened_even_if_the_table_disagrees(move, caption, red_boxes):
    figure = notebook.event_steps({("new", "pay"): "paid"}, [move])
    assert str(figure).endswith(caption)
    assert [words for paint, words in boxes(frame(figure)) if paint == "twice"] == red_boxes


def test_work_strip_gives_each_piece_its_fate():
    paints = [paint for paint, _ in boxes(notebook.work_strip([1, 2, 3], [3, 4], replayed=[2]))]
    assert paints == ["once", "once", "twice", "open", "kill", "safe", "pale", "twice", "once"]


def test_conversation_marks_only_what_happens_twice():
    pay = Arrow("shop", "bank", HOSTILE)
    rows = [pay, Note("shop", "weighs"), Event("freezes"), pay, Note("bank", "weighs"), Note("bank", "pays")]
    figure = notebook.conversation(rows, ["shop", "bank"])
    assert boxes(figure)[2:] == [("twice", "weighs"), ("kill", "freezes"), ("twice", "again: weighs"), ("safe", "pays")]
    assert f"again: {HOSTILE}" in "".join(ElementTree.fromstring(figure.html).itertext())


def test_refused_arrow_says_so_and_is_not_called_lost():
    figure = notebook.conversation([Arrow("zombie", "heir", "answer", refused=True)], ["zombie", "heir"])
    assert "refused: answer" in figure.html
    assert str(figure) == "zombie -> heir  answer  (refused)"


def test_conversation_names_an_unknown_participant():
    with pytest.raises(ValueError, match="'bnak' is not among the participants"):
        notebook.conversation([Arrow("shop", "bnak", "pay")], ["shop", "bank"])


@pytest.mark.parametrize("draw", [notebook.journal_timeline, notebook.fan_out, notebook.replay_steps])
@pytest.mark.parametrize(
    "pattern",
    ["clerk__function_toolset__<agent>.call_tool:{}", "synchronise_the_customers_{}_with_the_warehouse_of_the_northern_region"],
    ids=["at the end", "in the middle"],
)
def test_long_names_keep_the_part_that_tells_them_apart(draw, pattern):
    journal = [entry("CALL", pattern.format(word), [7], step=step, ended_at=10) for step, word in enumerate(["pay", "look"])]
    figure = draw(journal)
    drawn = re.sub(r"<style.*?</style>|<script.*?</script>|<[^>]*>", " ", figure.html, flags=re.DOTALL)
    for shown in (drawn, str(figure)):
        assert "pay" in shown
        assert "look" in shown


@pytest.mark.parametrize(
    ("screens", "summary"),
    [
        ({"ada": ["hi"]}, "The screen shows 1 line."),
        ({"ada": ["hi", "soup"], "ben": ["hi", "soup"]}, "Both screens show the same 2 lines, in the same order."),
    ],
)
def test_the_summary_of_one_or_two_screens_is_plain_english(screens, summary):
    assert str(notebook.chat_screens({}, screens)) == summary
