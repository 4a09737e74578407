"""The checker of "Build your own" passes right solutions, whatever their design, and says what is wrong with the others."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

import pytest
from byo import STAGES, Verdict, crashes, detector, judge, network, replicas, workspace
from byo.grading import NOTE_CHARS_MAX
from byo.program import MODULES, Program, Run
from byo.scenarios import SCENARIOS, Message, Scenario
from byo.timeline import Failed
from mistakes import MISTAKES, START, edited, solution

HERE = Path(__file__).parent
PAGES = HERE.parents[1] / "book" / "chapters" / "build-your-own"
OTHER = {name: (HERE / f"other_{name}").read_text("utf8") for name in ("engine.py", "cluster.py")}
BOOK = {"engine.py": solution(8), "cluster.py": solution(12)}
STAGES_WITH_CODE = range(1, 13)


def verdict_on(stage: int, source: str) -> Verdict:
    return judge(stage, {STAGES[stage].files[0]: source})


@pytest.mark.slow
@pytest.mark.parametrize("stage", STAGES_WITH_CODE)
def test_stage_first_fails_as_its_page_says_and_then_passes_with_its_solution(stage: int) -> None:
    [page] = PAGES.glob(f"{stage:02}-*.md")
    [says] = re.findall(r"^:says: (.+)$", page.read_text("utf8"), re.MULTILINE)
    before = verdict_on(stage, workspace.starter(STAGES[stage].files[0]) if stage in (1, 9) else solution(stage - 1))
    assert before.stage == stage
    assert before.passed is False
    assert says in before.said
    after = verdict_on(stage, solution(stage))
    assert after.stage == stage, after
    assert after.passed is True, after


@pytest.mark.slow
@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_caught_and_explained(name: str) -> None:
    stage, words, edits = MISTAKES[name]
    with pytest.raises(Failed) as caught:
        STAGES[stage].search(Program("mine.py", edited(solution(stage), edits)))
    assert words in caught.value.story
    assert len(caught.value.story) <= 700
    if timeline := caught.value.timeline:
        assert not timeline.events[-1].words.endswith(" no"), "the picture's last line is cut short"


@pytest.mark.slow
@pytest.mark.parametrize("stage", [8, 12])
def test_checker_accepts_an_alternative_design(stage: int) -> None:
    verdict = judge(stage, OTHER)
    assert verdict.passed, verdict


@pytest.mark.slow
def test_an_answer_that_no_branch_waits_for_may_raise_any_error() -> None:
    verdict = verdict_on(8, edited(solution(8), {'if answer["step"] not in self.waiting:': "if False:"}))
    assert verdict.passed, verdict


@pytest.mark.parametrize("stage", [6, 7, 8])
def test_a_solution_acknowledges_a_repeat_that_comes_during_a_later_sleep(stage: int) -> None:
    async def cooling_off(ctx):
        await ctx.receive("address")
        await ctx.sleep(600)

    mail = (Message(0, "m1", "address", "home"), Message(10, "m1", "address", "home"))
    assert crashes.explore(Program("engine.py", solution(stage)), Scenario("", cooling_off, mail=mail)) > 1


def test_the_solution_raises_runtime_error_for_an_answer_that_no_branch_waits_for() -> None:
    [lenient] = [each for each in SCENARIOS[8] if each.update and each.update.refusal is Exception]
    strict = replace(lenient, update=lenient.update._replace(refusal=RuntimeError))
    assert crashes.explore(Program("engine.py", solution(8)), strict) > 1


@pytest.mark.parametrize(("period", "is_right"), [(4, True), (2, False)])
def test_a_detector_may_send_its_packets_in_bursts(period: int, is_right: bool) -> None:
    source = f"""
class Detector:
    def __init__(self, net): self.net, self.now = net, 0
    def alive(self): return {{self.net.me, *self.net.peers}}
    def receive(self, sender, message): pass
    def tick(self):
        for peer in self.net.peers * (self.now % {period} == 0): self.net.send(peer, "alive")
        self.now += 1
"""
    run = detector.Detectors(Program("cluster.py", source), [], 0)
    run.play()
    assert ("packets a tick" not in run.verdict) is is_right


@pytest.mark.slow
def test_a_detector_may_leave_itself_out_of_the_living() -> None:
    verdict = verdict_on(10, edited(solution(10), {"if state != DEAD}": "if state != DEAD} - {self.net.me}"}))
    assert verdict.passed, verdict


def test_prints_reach_the_story_at_the_tick_that_fails() -> None:
    talkative = edited(solution(10), {"PATIENCE = 36": "PATIENCE = 999", "self.ticks += 1": "print(self.ticks); self.ticks += 1"})
    verdict = verdict_on(10, talkative)
    assert "At tick 91" in verdict.said
    assert "e prints: 91" in verdict.text()


@pytest.mark.parametrize(
    ("lines", "words"),
    [
        ("for n in range(999): print(n)", "more than 300 lines at once"),
        ("import pprint\npprint.pp({'b': 1})", "you print: {'b': 1}"),
        ("import traceback\ntry: 1 / 0\nexcept Exception: traceback.print_exc()", "you print: ZeroDivisionError"),
        ("import io\nprint('a', 1, sep='-', file=(line := io.StringIO()))\nprint([line.getvalue()])", "you print: ['a-1"),
        ("import io, pprint\npprint.pprint(1, line := io.StringIO())\nprint([line.getvalue()])", "you print: ['1"),
        ("import logging\nlogging.warning('here')", "use `print`"),
    ],
    ids=["too many", "pprint", "traceback", "print to a stream", "pprint to a stream", "logging"],
)
def test_what_a_reader_prints_is_in_the_story_or_said_to_be_missing(
    lines: str, words: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert words in " ".join(verdict_on(1, lines).text().split())
    assert capfd.readouterr() == ("", "")


def test_the_story_of_a_ring_has_its_last_prints() -> None:
    source = edited(
        solution(9), {"owners = []": "owners = []; print(key)", "return owners": "return owners[: n - (key == 'order-777')]"}
    )
    said = verdict_on(9, source).said
    assert "(earlier prints are left out)" in said
    assert said.endswith("(you print: order-777)")


PLACE = "int.from_bytes(hashlib.sha256(text.encode()).digest())"
HASHES = {
    "sha256": PLACE,
    "md5 as text": "hashlib.md5(text.encode()).hexdigest()",
    "sha1 as a fraction": "int.from_bytes(hashlib.sha1(text.encode()).digest()[:6], 'little') / 2**48",
    "home-made": "pow(int.from_bytes(text.encode()), 65537, 2**61 - 1)",
}
CLAMPS = {
    "clockwise": (START, f"min({START}, len(self.points) - 1)"),
    "anticlockwise": (f"{START} - 1", f"max({START} - 1, 0)"),
}


@pytest.mark.slow
@pytest.mark.parametrize("direction", CLAMPS)
@pytest.mark.parametrize("points", [150, 1000])
@pytest.mark.parametrize("hash_name", HASHES)
def test_a_ring_passes_only_if_it_wraps_round(hash_name: str, points: int, direction: str) -> None:
    design = {PLACE: HASHES[hash_name], "POINTS = 100": f"POINTS = {points}"}
    if direction == "anticlockwise":
        design["start + len(self.points))"] = "start - len(self.points), -1)"
    right, clamped = (verdict_on(9, edited(solution(9), design | {START: start})) for start in CLAMPS[direction])
    assert right.passed, right
    assert "not to the next in line" in clamped.said


WALK = """for index in range(start, start + len(self.points)):
            _, node = self.points[index % len(self.points)]"""
WALKS_OFF_THE_END = {
    "an index without %": {"index % len(self.points)": "index"},
    "a slice": {WALK: "for _, node in self.points[start:]:"},
    "only the start wraps": {WALK: "for _, node in self.points[start % len(self.points) :]:"},
    "a search that finds nothing": {START: "next(at for at, point in enumerate(self.points) if point[0] > place(key))"},
}


@pytest.mark.parametrize("points", [1, 100, 1000])
@pytest.mark.parametrize("walk", WALKS_OFF_THE_END)
def test_a_walk_that_runs_off_the_end_of_the_ring_gets_a_clue(walk: str, points: int) -> None:
    source = edited(solution(9), WALKS_OFF_THE_END[walk] | {"POINTS = 100": f"POINTS = {points}"})
    assert "Does the walk wrap round?" in verdict_on(9, source).said


def test_a_walk_that_wraps_round_but_stops_early_gets_no_clue_about_wrapping() -> None:
    said = verdict_on(9, edited(solution(9), {"start + len(self.points))": "start + n)"})).said
    assert "different nodes" in said
    assert "wrap" not in said


@pytest.mark.parametrize("stages", [range(1, 9), range(9, 13)], ids=["engine", "cluster"])
def test_the_hints_say_to_import_each_module_that_the_starter_lacks(stages: range) -> None:
    read_so_far = workspace.starter(STAGES[stages[0]].files[0])
    for stage in stages:
        [page] = PAGES.glob(f"{stage:02}-*.md")
        [hints] = re.findall(r"(?s)\{dropdown\} A hint(.*)\{dropdown\} A solution", page.read_text("utf8"))
        read_so_far += hints
        used = set(re.findall(r"(?<![\w.])(\w+)\.\w", hints)) & MODULES
        assert used <= set(re.findall(r"\bimport (\w+)", read_so_far)), page.name


@pytest.mark.parametrize(
    ("stage", "line", "words"),
    [
        (9, "POINTS = 100", "`cluster.py` never finishes loading"),
        (9, "        self.points = ", "`Ring.__init__` never returns"),
        (10, "        self.ticks += 1", "`Detector.tick` never returns"),
    ],
    ids=["file", "constructor", "tick"],
)
def test_the_story_of_an_endless_loop_names_the_call(stage: int, line: str, words: str) -> None:
    indent = line.removesuffix(line.lstrip())
    assert words in verdict_on(stage, edited(solution(stage), {line: f"{indent}while True: pass\n{line}"})).said


def test_a_generator_without_a_seed_is_the_same_at_every_check() -> None:
    program = Program("engine.py", "import random\nrandom.seed()\nnumbers = [random.random(), random.Random().random()]")
    first, again, other = (program.load(seed, Run()).numbers for seed in "aab")
    assert first == again
    assert len({*first, *other}) == 4


@pytest.mark.slow
def test_a_restart_shows_what_the_node_loads() -> None:
    stage, _, edits = MISTAKES["the promise is saved late"]
    assert re.search(r"restarts, and loads `\[\[.*\], \[\d, '\w?'\], ", verdict_on(stage, edited(solution(stage), edits)).text())


@pytest.mark.slow
@pytest.mark.parametrize("source", [BOOK["cluster.py"], OTHER["cluster.py"]], ids=["book", "other"])
def test_correct_replicas_survive_more_fault_scenarios_than_the_checker_runs(source: str) -> None:
    replicated = partial(replicas.Replicas, Program("cluster.py", source), rivals=True)
    assert network.explore(replicated, replicas.live_owner_plots(150)).runs > 150
    assert network.explore(replicated, map(replicas.storm, range(100))).runs == 100


@pytest.mark.slow
@pytest.mark.parametrize("engine", [BOOK, OTHER, {"engine.py": solution(7)}], ids=["book", "other", "no branches"])
@pytest.mark.parametrize("cluster", [BOOK, OTHER], ids=["book", "other"])
def test_each_engine_survives_a_failover_on_either_cluster(engine: dict[str, str], cluster: dict[str, str]) -> None:
    verdict = judge(13, {"engine.py": engine["engine.py"], "cluster.py": cluster["cluster.py"]})
    assert verdict.passed, verdict
    story = r"the bank took 42.*dies for good.*as dead, and takes over.*recognised as a repeat.*the order is finished"
    assert re.search(story, verdict.text(full=True), re.DOTALL)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({"engine.py": edited(solution(8), {"args, key)": "args)"})}, "paid twice"),
        ({"engine.py": solution(6)}, "again"),  # it never syncs, so nothing is replicated
        ({"cluster.py": solution(10)}, "lacks"),
        ({"cluster.py": solution(11)}, "cut off"),
        ({"cluster.py": edited(solution(12), {"PATIENCE = 36": "PATIENCE = 999"})}, "stood still"),
        ({"cluster.py": ""}, "no class `Ring`"),
        ({"engine.py": ""}, "no `run("),
    ],
    ids=["no keys", "no sync", "no majority", "no epochs", "no detection", "no cluster", "no engine"],
)
def test_final_stage_fails_if_any_part_is_faulty(files: dict[str, str], words: str) -> None:
    verdict = judge(13, BOOK | files)
    assert not verdict.passed
    assert words in verdict.said


@pytest.mark.parametrize("stage", [1, 9])
@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("x = 1\ndef f(:", "has a syntax error at line 2, `def f(:`"),
        ("\ufeffx = 1\r\nx / 0\r\n", "line 2, `x / 0`, with ZeroDivisionError"),
        ("\0", "null bytes"),
        ("'\ud800'", "is not Python"),
        ("", "finds no"),
        ("while True: print('x')", "never leaves the loop at line 1"),
        ("def f(): f()\nf()", "RecursionError"),
        ("raise SystemExit(3)", "SystemExit: 3"),
        ("input()", "nobody is there"),
        ("import os\nos.getpid()", "uses `os`"),
        ("from os import environ\nenviron['HOME']", "uses `os`"),
        ("from time import *", "uses `time`"),
        ("from pathlib import Path\nclass Mine(Path): pass", "uses `pathlib`"),
        ("import builtins\nbuiltins.open('journal')", "opens a real file"),
        ("import io\nio.open('journal')", "opens a real file"),
        ("from codecs import open\nopen('journal')", "opens a real file"),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_a_broken_file_gets_a_verdict(stage: int, source: str, words: str, capfd: pytest.CaptureFixture[str]) -> None:
    verdict = verdict_on(stage, source)
    assert not verdict.passed
    assert words in verdict.said
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize(
    "lines",
    [
        "import os, os.path, nowhere\nfrom time import sleep",
        "import sys\nif __name__ == '__main__': sys.exit()",
        "import csv, io\nassert next(csv.reader(io.StringIO('a,b'))) == ['a', 'b']",
        "import decimal, fractions, statistics\nassert statistics.mean([decimal.Decimal(1)]) == fractions.Fraction(1)",
        "import pickle, random\nassert pickle.loads(pickle.dumps(random.Random(1))).random() == random.Random(1).random()",
        "import builtins\nassert getattr(builtins, 'ValueError') is ValueError",
    ],
    ids=["unused", "used elsewhere", "text", "numbers", "dice", "builtins"],
)
def test_an_import_that_reaches_nothing_outside_costs_no_stage(lines: str) -> None:
    verdict = verdict_on(1, f"{solution(1)}\n{lines}\n")
    assert verdict.passed, verdict


@pytest.mark.parametrize(
    ("stage", "source", "words"),
    [
        (1, "def helper()", "Stage 1: `engine.py` has a syntax error at line 1"),
        (1, "x / 0", "Stage 1: process 1 crashes at line 1, `x / 0`, with NameError"),
        (2, solution(1), "paid twice"),
        (9, "x / 0", "NameError"),
        (10, solution(9), "Stage 10: a counts c as dead"),
    ],
    ids=["syntax", "crash", "wrong idea", "ring", "detector"],
)
def test_the_note_in_a_teacher_s_table_names_the_cause(stage: int, source: str, words: str) -> None:
    assert words in verdict_on(stage, source).brief()[:NOTE_CHARS_MAX]


def test_the_verdict_on_a_detector_shows_the_truth_and_what_each_node_believes() -> None:
    verdict = verdict_on(10, solution(9))
    assert "c is alive from tick 0, paused from tick 9\na believes c alive from tick 0, dead from tick" in verdict.text()
    words = " ".join("".join(ElementTree.fromstring(verdict.picture()).itertext()).split())
    assert words.startswith("c really is alive paused a thinks c is alive dead b thinks c is alive")


@pytest.mark.parametrize("stage", [1, 10])
def test_readers_output_and_packets_are_escaped_in_the_verdict(stage: int) -> None:
    odd = "<img src=x>\x1b[2J`\ud800"
    source = solution(9) if stage == 10 else workspace.starter("engine.py")
    verdict = verdict_on(stage, f"print({odd!a})\n" + source.replace('"ack"}', '"ack", "note": "<b>"}'))
    assert "<img src=x>\\x1b[2J" in verdict.text()
    drawn = ElementTree.fromstring(f"<div>{verdict._repr_html_()}</div>")
    assert not drawn.findall(".//img") + drawn.findall(".//b")
    assert "<img src=x>" in "".join(drawn.itertext())


def test_the_picture_of_an_engine_shows_processes_writes_the_kill_and_the_bank_in_order() -> None:
    drawn = ElementTree.fromstring(verdict_on(4, solution(3)).picture())
    story = r"process 1 starts.*you wrote.*the bank took 42.*process 1 is killed.*process 2 starts.*charge\(45\)"
    assert re.search(story, "".join(drawn.itertext()))


@pytest.mark.slow
def test_the_picture_of_a_cluster_has_every_packet() -> None:
    verdict = verdict_on(12, solution(11))
    titles = [title.text or "" for title in ElementTree.fromstring(verdict.picture()).iter("title")]
    assert verdict.timeline
    assert len(titles) == len(verdict.timeline.packets) == verdict.text(full=True).count(" -> ")
    assert any("a -> b (lost)" in title for title in titles)


def test_a_terminal_shows_the_packets_between_the_accuser_and_the_accused() -> None:
    assert set(re.findall(r"(\w) -> (\w)", verdict_on(10, solution(9)).text())) == {("a", "c"), ("c", "a")}


def test_the_library_and_the_checker_do_not_load_each_other() -> None:
    for one, other in (("durable", "byo"), ("byo", "durable")):
        code = f"import sys, {one}; sys.exit({other!r} in sys.modules)"
        subprocess.run([sys.executable, "-c", code], cwd=PAGES.parents[1], check=True)
