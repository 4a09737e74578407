"""Which edits of a cell count as a change of code, and the file that remembers the code behind each result."""

from __future__ import annotations

import linecache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from durable.notices.code_digests import Digests, changed_names, digests_of
from durable.notices.code_history import CodeHistory, Note

CELL = '''
import functools
PROMPT = "Label this"
API_KEY = "one"
LIMITS = (1, 2)
seen = [0]
OPTIONS = {"style": {"tone": "dry"}, "headers": {"Authorization": "Bearer a", "x-api-key": "b"}}
EXAMPLES = [("tea", "good")]
STOP_WORDS = {"a", "the"}
STEPS = [lambda text: text.strip()]
TABLE = list(range(2000))
apikey2 = "c"
cache = {"d": 0}
groups = {"e": [0]}
loop = []
loop.append(loop)
count = 0
shout = lambda text: text.upper()

class Model:
    SIZE = 3
    TOKEN = "f"
    def predict(self, text):
        return len(text)

model = Model()

@functools.cache
def clean(text):
    return clean(text[1:]) if text[0] == " " else text

def first():
    return 3

def second():
    return 4

chosen = first

def unused():
    return 1

def label(row, cutoff=LIMITS):
    """Label a row."""
    global count
    count += 1
    seen.append(API_KEY)
    cache[row] = OPTIONS.get("style"), EXAMPLES[0], STOP_WORDS, STEPS, TABLE, apikey2, loop, chosen()
    groups[row].append(1)
    return [model.predict(shout(clean(each))) for each in (PROMPT, row)]
'''


def test_changed_amount_or_date_changes_the_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    cell = "import datetime, decimal\nRATE = decimal.Decimal({})\nDAY = datetime.date(2030, 1, {})\ndef label(): return RATE, DAY"
    first, other_rate, other_day = (digests(cell.format(*numbers), monkeypatch) for numbers in ((1, 1), (2, 1), (1, 2)))
    assert first["RATE"] != other_rate["RATE"]
    assert first["DAY"] != other_day["DAY"]


def digests(cell: str, monkeypatch: pytest.MonkeyPatch, *, has_source: bool = True) -> Digests:
    filename = f"<cell {hash(cell)} {has_source}>"
    if has_source:
        monkeypatch.setitem(linecache.cache, filename, (len(cell), None, cell.splitlines(keepends=True), filename))
    namespace: dict[str, Any] = {"__name__": "__main__"}
    exec(compile(cell, filename, "exec", dont_inherit=True), namespace)
    return digests_of(SimpleNamespace(__module__="__main__", name="label", body=namespace["label"]))


@pytest.mark.parametrize("has_source", [True, False], ids=["source", "no source"])
@pytest.mark.parametrize(
    ("before", "after", "changed"),
    [
        ("(PROMPT, row)", "(row, PROMPT)", ["label"]),
        ("Label this", "Label that", ["PROMPT"]),
        ("(1, 2)", "(1, 2.0)", ["cutoff"]),
        ("text.upper()", "text.lower()", ["shout"]),
        ("len(text)", "len(text) + 1", ["Model.predict"]),
        ("SIZE = 3", "SIZE = 4", ["Model.SIZE"]),
        ('== " "', '== "-"', ["clean"]),
        ("dry", "warm", ["OPTIONS"]),
        ('"good")]', '"good"), ("lid", "bad")]', ["EXAMPLES"]),
        ('[("tea", "good")]', '["tea", ("good",)]', ["EXAMPLES"]),
        ('"the"}', '"an"}', ["STOP_WORDS"]),
        ("strip()", "lstrip()", ["STEPS"]),
        ("range(2000)", "range(20)", ["TABLE"]),
        ("chosen = first", "chosen = second", ["chosen"]),
        ("range(2000)", "range(2010)", []),
        ('{"a", "the"}', '{"the", "a"}', []),
        ("Bearer a", "Bearer z", []),
        ('"b"', '"z"', []),
        ('"c"', '"z"', []),
        ('"d"', '"z"', []),
        ('"e"', '"z"', []),
        ('"f"', '"z"', []),
        ("    count += 1\n", "    # one more\n    count  +=  1\n", []),
        ("Label a row.", "Labels.", []),
        ("import functools", "\n\nimport functools", []),
        ("@functools.cache\n", "", []),
        ("return 1", "return 2", []),
        ('"one"', '"two"', []),
        ("seen = [0]", "seen = [1]", []),
        ("count = 0", "count = 7", []),
        ('PROMPT = "Label this"', "", []),
    ],
)
def test_edit_changes_the_digests_of_exactly_these_names(
    monkeypatch: pytest.MonkeyPatch, before: str, after: str, changed: list[str], has_source: bool
) -> None:
    assert before in CELL
    earlier = digests(CELL, monkeypatch, has_source=has_source)
    now = digests(CELL.replace(before, after), monkeypatch, has_source=has_source)
    assert changed_names(earlier, now) == changed


CLASSES = """
import dataclasses, enum, typing, msgspec, numpy, pydantic
CUTOFF = numpy.float32(0.5)

class Tone(enum.Enum):
    dry = "plain"

class Reason(pydantic.BaseModel):
    text: str = pydantic.Field("none", description="Say why")

class Answer(pydantic.BaseModel):
    "An answer."
    model_config = {"extra": "ignore"}
    label: typing.Literal["good", "bad"]
    reasons: list[Reason] = pydantic.Field(default_factory=lambda: [])

@dataclasses.dataclass(slots=True)
class Settings:
    depth: int = 3
    api_key: str = "one"

class Point(typing.NamedTuple):
    x: int = 11

class Row(msgspec.Struct):
    y: int = 22

class Model:
    rate = 0.25
    words = ["tea"]
    calls = 100
    cache = {"old": 0}
    def predict(self):
        Model.calls += 1
        self.cache["new"] = 1

def label(row):
    return Tone, Answer, Settings, Point, Row, Model, CUTOFF
"""


@pytest.mark.parametrize(
    ("before", "after", "changed"),
    [
        ('"bad"]', '"bad", "neutral"]', ["class Answer"]),
        ('"ignore"', '"forbid"', ["Answer.model_config"]),
        ("Say why", "Say how", ["class Reason"]),
        ('"none"', '"some"', ["Reason.text"]),
        ('"plain"', '"bare"', ["Tone.dry"]),
        ('"plain"', '"plain"; warm = "kind"', ["class Tone"]),
        ("= 3", "= 4", ["Settings.depth"]),
        ("= 3", "= 3; width: int = 1", ["class Settings"]),
        ("= 11", "= 12", ["Point.x"]),
        ("= 22", "= 23", ["Row.y"]),
        ("0.25", "0.75", ["Model.rate"]),
        ('"tea"', '"lid"', ["Model.words"]),
        ("(0.5)", "(0.6)", ["CUTOFF"]),
        ("= 100", "= 101", []),
        ('"old"', '"older"', []),
        ('"one"', '"two"', []),
        ("An answer.", "A reply.", []),
        ("import dataclasses", "\n\nimport dataclasses", []),
    ],
)
def test_edit_of_a_class_changes_exactly_these_digests(
    monkeypatch: pytest.MonkeyPatch, before: str, after: str, changed: list[str]
) -> None:
    pytest.importorskip("numpy")
    assert before in CLASSES
    assert changed_names(digests(CLASSES, monkeypatch), digests(CLASSES.replace(before, after), monkeypatch)) == changed


def test_digest_is_the_same_on_every_python(monkeypatch: pytest.MonkeyPatch) -> None:
    assert digests(CELL, monkeypatch)["label"] == "9b59c456"


def test_history_is_shared_through_its_file_and_survives_a_torn_line(tmp_path: Path) -> None:
    file = tmp_path / "history"
    writer = CodeHistory(file)
    reader = CodeHistory(file)
    writer.add(Note("run", 0, "label", {"label": "old"}))
    assert reader.steps_of("run")[0].digests == {"label": "old"}
    file.write_bytes(file.read_bytes() + b'\n["run",1,"la\xff')
    writer.add(Note("run", 0, "label", {"label": "new"}))
    assert reader.steps_of("run") == {0: Note("run", 0, "label", {"label": "new"})}


def test_line_that_another_kernel_is_still_writing_is_read_once_it_is_whole(tmp_path: Path) -> None:
    file = tmp_path / "history"
    CodeHistory(file).add(Note("run", 0, "label"))
    line = file.read_bytes()
    reader = CodeHistory(file)
    file.write_bytes(line[:8])
    assert reader.steps_of("run") == {}
    file.write_bytes(line)
    assert reader.steps_of("run") == {0: Note("run", 0, "label")}


def test_history_goes_on_after_its_file_was_deleted(tmp_path: Path) -> None:
    history = CodeHistory(tmp_path / "history")
    for step in range(3):
        history.add(Note("earlier", step, "label"))
    history.steps_of("earlier")
    (tmp_path / "history").unlink()
    history.add(Note("later", 0, "label"))
    assert history.steps_of("later") == {0: Note("later", 0, "label")}


def test_history_that_cannot_be_written_is_kept_in_memory(tmp_path: Path) -> None:
    history = CodeHistory(tmp_path / "missing" / "history")
    history.add(Note("run", 0, "label"))
    assert list(history.code_behind("run")) == [Note("run", 0, "label")]
