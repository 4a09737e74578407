"""Figure 2: changes to a workflow, held against the journal of an order that is under way."""

from __future__ import annotations

import re
from collections.abc import Iterator
from random import Random
from urllib.parse import parse_qs
from xml.etree import ElementTree

import pytest
from bookmaker import REPOSITORY
from bookstitch.directives.programs import import_from_folder
from bookstitch.stage import Stage

REPLAY = "replay.Replay"
TRAILS = {"break": "0add", "mend": "0patch", "free": "0ship"}  # for each goal, one way to reach it
PARTS_AT = {"add": 2, "patch": None, "swap": 0, "name": 1, "wait": None, "ship": None}  # entries, by change


@pytest.fixture(scope="module", autouse=True)
def figure() -> Iterator[None]:
    """The figures of this book can be imported."""
    with import_from_folder("replay", REPOSITORY / "book" / "live"):
        yield


def goals(played: Stage) -> list[str]:
    return [goal["name"] for goal in played.view()["goals"] if goal["reached"]]


def test_every_goal_has_a_trail() -> None:
    untouched = Stage(REPLAY, 1, "", 5_000)
    assert [goal["name"] for goal in untouched.view()["goals"]] == list(TRAILS)
    assert goals(untouched) == []
    assert untouched.over() is True


@pytest.mark.parametrize("name", TRAILS)
def test_a_goal_is_reached_by_its_trail_and_stays_reached(name: str) -> None:
    played = Stage(REPLAY, 1, TRAILS[name], 3_000)
    assert goals(played) == [name]
    played.do(TRAILS[name][1:])  # the old code again
    played.play(9_000)
    assert goals(played) == [name]
    assert "This code wrote the journal" in played.view()["said"]


@pytest.mark.parametrize("change", PARTS_AT)
def test_code_change_is_shown_at_the_entry_where_it_diverges_from_the_journal(change: str) -> None:
    played = Stage(REPLAY, 1, f"0{change}", 4_000)
    shown = played.view()
    entry = PARTS_AT[change]
    assert [button["do"] for button in shown["buttons"] if button["look"]] == [change]
    assert ("attempted" in shown["html"]) is (entry is not None)
    assert ("3 of 3 entries match" in shown["html"]) is (entry is None)
    if entry is not None:
        assert shown["said"].startswith(f"At entry {entry}, ")
        lines = ElementTree.fromstring(shown["html"]).iterfind(".//*[i]")
        assert [line.findtext("i") for line in lines if "replay-parts" in line.get("class", "")] == [str(entry)] * 2


def test_play_links_show_what_the_chapter_says() -> None:
    chapter = (REPOSITORY / "book/chapters/02-changing-code.md").read_text("utf8")
    links = re.findall(r"\{play\}`([^<]*?)\s+<replay-it\?([^>]*)>`", chapter)
    played = {}
    for words, moment in links:
        given = parse_qs(moment)
        played[" ".join(words.split())] = goals(Stage(REPLAY, 1, given["do"][0], int(given["at"][0])))
    assert played == {"the same step behind ctx.patched": ["mend"], "a change that comes after the end of the journal": ["free"]}


def test_picture_does_not_depend_on_the_size_of_time_steps() -> None:
    actions = [(100, "add"), (2_900, "patch"), (3_500, "swap"), (5_000, "swap")]
    whole = Stage(REPLAY, 1, ".".join(f"{at_ms}{what}" for at_ms, what in actions), 8_000)
    cut = Stage(REPLAY, 1)
    dice = Random(1)
    for at_ms, what in [*actions, (8_000, "")]:
        while cut.now_ms < at_ms:
            cut.play(min(cut.now_ms + dice.randrange(1, 90), at_ms))
        if what:
            cut.do(what)
    assert cut.view() == whole.view()


@pytest.mark.parametrize("seed", range(10))
def test_picture_stays_well_formed_and_small_under_random_actions(seed: int) -> None:
    dice = Random(seed)
    played = Stage(REPLAY, seed)
    for _ in range(30):
        played.play(played.now_ms + dice.randrange(0, 2_000))
        played.do(dice.choice([*PARTS_AT, "nonsense", "k"]))
        html = played.view()["html"]
        assert len(html) < 30_000
        ElementTree.fromstring(html)
