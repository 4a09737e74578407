"""Part I: what an engine can do, and the rules for that. A `World` is the world as one process sees it.

No process is ever interrupted. It runs to its end, and the `State` is copied after every event. A kill is a new process that starts
from one of those copies, so no `except` or `finally` can have a say in it.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any, NamedTuple

from byo.program import Run
from byo.scenarios import Json, Message, Request, Scenario, frozen
from byo.timeline import Event, Kind, clipped

START = 1_000_000  # the clock's first reading: not 0, so that a duration does not pass for a time
ATTEMPTS = 3
EVENTS_MAX = 200
LOOKS_MAX = 5_000  # at the clock, in one process
METHODS = ("read", "append", "sync", "truncate", "call", "now", "wait", "inbox", "ack")
DEEDS = {  # what a call does, and what it means if that happens twice
    "reserve": ("the warehouse reserved a {}", "two are reserved"),
    "charge": ("the bank took {}", "paid twice"),
    "refund": ("the bank gave back {}", "refunded twice"),
    "ship": ("the warehouse shipped {}", "shipped twice"),
    "email": ("the email '{}' went out", "sent twice"),
    "book": ("the courier {} was booked", "booked twice"),
    "echo": ("the echo came back", "echoed twice"),  # with its first argument
}


class Answer(NamedTuple):
    text: str  # a value as JSON, or the text of an error
    error: type[Exception] | None = None

    def __str__(self) -> str:
        if self.error:
            return f"`{self.error.__name__}({clipped(self.text)!r})`"
        return f"`{clipped(repr(json.loads(self.text)))}`"


class Deed(NamedTuple):
    """A call that has taken effect."""

    order: str
    request: Request
    key: str | None
    answer: Answer


@dataclass(unsafe_hash=True)
class State:
    """All that outlives a process. No field is changed in place, so a shallow copy is enough."""

    disk: bytes = b""
    synced: int = 0  # the number of bytes that survive a power cut
    last_write: int = 0  # where the last write begins
    torn: int | None = None  # where a damaged write begins, until it is cut off
    glued: bool = False  # whether anything has been appended after one; that is only a clue, since some formats allow it
    now: float = START
    deeds: tuple[Deed, ...] = ()
    answers: tuple[tuple[Request, Answer], ...] = ()  # the world's answer to each attempt
    told: tuple[tuple[Request, Answer], ...] = ()  # what the workflow had been told when it last acted on the world
    reached: frozenset[Request] = frozenset()  # what the workflow has asked for, in any process
    began: tuple[tuple[Request, float], ...] = ()  # when each sleep was first asked for
    due: tuple[tuple[Request, float], ...] = ()  # the latest end of each sleep that an engine has settled down to wait for
    acked: frozenset[Message] = frozenset()

    def copy(self, **changes: Any) -> State:
        copy = object.__new__(State)  # a check makes thousands of copies, and this is much quicker than `replace`
        copy.__dict__ = vars(self) | changes
        return copy


class Moment(NamedTuple):
    """An event after which a process can be killed."""

    state: State
    after: str  # the event in words, to follow "after"
    before: str  # and to follow "before"
    events: int  # the length of the timeline, up to and including it

    @property
    def is_call(self) -> bool:
        return self.before.startswith("you asked for")


class World(Run):
    def __init__(self, scenario: Scenario, state: State, number: int = 1, order: str = "order-7") -> None:
        self.scenario = scenario
        self.state = state
        self.order = order
        self.number = number  # of the process, from 1
        self.born = state.now
        self.events: list[Event] = []
        self.moments: list[Moment] = []
        self.refused: set[Request] = set()  # what this process has had a `ValueError` for
        self.looks = self.writes = 0
        self.forbidden = ""  # why the engine may do nothing new, after a change of code
        # The witness keeps these up to date.
        self.heard: list[tuple[Request, Answer]] = []  # what the workflow has been told in this process
        self.waiting: dict[Request, float] = {}  # what it is waiting for, and since when
        self.unstarted = 0  # branches of `gather` that have not begun

    def interface(self) -> SimpleNamespace:
        """Return the `world` that the reader's `run` is given."""
        return SimpleNamespace(**{name: getattr(self, name) for name in METHODS})

    def note(self, kind: Kind, words: str) -> None:
        if not self.verdict:
            self.events.append(Event(self.state.now - START, kind, words))

    def happened(self, kind: Kind, after: str, before: str, words: str = "") -> None:
        """Note an event that a kill may follow."""
        if self.verdict or len(self.moments) > EVENTS_MAX:
            self.fail(f"never comes to an end: it is still going after {EVENTS_MAX} writes, calls and waits.")
        self.note(kind, words or after)
        self.moments.append(Moment(self.state.copy(), after, before, len(self.events)))

    def acted(self) -> None:
        """The workflow acts on what it has heard, so every later process must tell it the same."""
        if len(self.heard) > len(self.state.told):
            self.state.told = tuple(self.heard)

    # --- the disk

    def read(self) -> bytes:
        disk = self.state.disk
        if len(self.events) < EVENTS_MAX * 5:
            end = disk[disk.rfind(b"\n", 0, -1) + 1 :][-100:]  # the last line, if it has lines
            self.note("read", f"you read {len(disk)} bytes" + f", which end with `{shown(end)}`" * bool(disk))
        return disk

    def append(self, data: bytes) -> None:
        if not isinstance(data, bytes | bytearray):
            self.fail(f"gives `world.append` a `{type(data).__name__}`. A disk takes bytes: try `.encode()`.")
        self.state.last_write = len(self.state.disk)
        self.state.glued |= self.state.torn is not None
        self.state.disk += bytes(data)
        self.writes += 1
        self.happened("write", f"your write no. {self.writes}", "you wrote anything more", f"you wrote `{shown(data[:300])}`")

    def sync(self) -> None:
        if self.state.synced != len(self.state.disk):
            self.state.synced = len(self.state.disk)
            self.happened("sync", f"you synced write no. {self.writes}" if self.writes else "you synced", "you synced")

    def truncate(self, size: int) -> None:
        state = self.state
        if not isinstance(size, int) or size < 0:
            self.fail(f"gives `world.truncate` `{size!r}`. It takes the number of bytes to keep.")
        if size < len(state.disk):
            state.disk = state.disk[:size]
            state.synced = min(size, state.synced)
            state.last_write = min(size, state.last_write)
            state.torn = None if state.torn is None or size <= state.torn else state.torn
            self.happened("write", f"you cut the journal to {size} bytes", "you cut the journal")

    # --- the bank, the warehouse and the other services

    def call(self, name: str, args: Sequence[object], key: str | None = None) -> object:
        request = self.awaited(name, args)
        if key is not None and not isinstance(key, str):
            self.fail(f"uses `{key!r}` as a key. A key is a string.")
        attempts = self.attempts(request)
        told = dict(self.state.told).get(request)
        if request in self.refused:
            self.fail(f"asks for {request} again after a `ValueError`. That is a refusal: only a `ConnectionError` is retried.")
        if not told and attempts >= ATTEMPTS + self.number - 1:
            self.fail(f"makes attempt no. {attempts + 1} at {request}. The limit is {ATTEMPTS} in all, plus one for each kill.")
        self.acted()
        answer, words = self.attempt(request, key, attempts)
        if told:
            self.note("call", words)
            harm = f" This time {words}." * (answer != told or not key)
            self.fail(f"asks for {request} again, though the workflow had been told {told} and had acted on it.{harm}")
        self.state.answers += ((request, answer),)
        self.happened("call", words, f"you asked for {request}" + " again" * bool(attempts), words + f" (key `{key}`)" * bool(key))
        if answer.error is ValueError:
            self.refused.add(request)
        if answer.error:
            raise answer.error(answer.text)
        return json.loads(answer.text)

    def attempts(self, request: Request) -> int:
        """Count them in all processes together."""
        return sum(each == request for each, _ in self.state.answers)

    def awaited(self, name: str, args: Sequence[object]) -> Request:
        """Return the workflow's request that a call is made for."""
        if not isinstance(args, list | tuple):
            self.fail(f"gives `world.call` `{args!r}` as `args`. It takes all the arguments in one list or tuple.")
        asked = Request(name, frozen(args))
        if self.forbidden:
            self.fail(f"goes on to ask for {asked}, {self.forbidden}")
        request = next((each for each in self.waiting if each[:2] == asked[:2] and name in DEEDS), None)
        return request or self.fail(f"asks the world for {asked}, and the workflow is not waiting for any such call.")

    def attempt(self, request: Request, key: str | None, attempts: int) -> tuple[Answer, str]:
        """Return the answer to one attempt, and what happened."""
        silence = Answer(f"no answer: attempt {attempts + 1}", ConnectionError)
        match self.scenario.mood(request, attempts):
            case "down":
                return silence, "the bank could not be reached"
            case "declines":
                return Answer("card declined" + ": 'no funds', it says" * bool(attempts), ValueError), "the bank declined the card"
            case "mute":
                return silence, f"{self.perform(request, key)[1]}, but the line went dead"
        return self.perform(request, key)

    def perform(self, request: Request, key: str | None) -> tuple[Answer, str]:
        template, twice = DEEDS[request.name]
        words = template.format(*request.args)
        earlier = next((deed for deed in self.state.deeds if key and deed.key == key), None)
        if earlier and earlier[:2] == (self.order, request):
            return earlier.answer, f"{request} was recognised as a repeat"
        if self.scenario.keys:
            if earlier:
                whose = "an earlier call" if earlier.order == self.order else f"`{earlier.order}`"
                self.fail(f"asks for {request} with the key `{key}`, which {whose} has used. So it is never done.")
            if self.has_done(request):
                self.note("call", words + f" (key `{key}`)" * bool(key))
                self.fail(f"asks for {request} again, {'with a different key' if key else 'without a key'}: {twice}.")
        serial = 1 + sum(deed.order == self.order for deed in self.state.deeds)
        answer = Answer(json.dumps({"reserve": f"item-{serial}", "charge": {"receipt": serial}, "ship": "sent"}.get(request.name)))
        if request.name == "echo" and request.args:
            answer = Answer(str(request.args[0]) if isinstance(request.args[0], Json) else json.dumps(request.args[0]))
        self.state.deeds += (Deed(self.order, request, key, answer),)
        return answer, words

    def has_done(self, request: Request) -> bool:
        return any(deed[:2] == (self.order, request) for deed in self.state.deeds)

    # --- the inbox and the clock

    def arrived(self) -> list[Message]:
        return [message for message in self.scenario.mail if START + message.time <= self.state.now]

    def next_message(self, topic: str) -> Message | None:
        """Return the message that the workflow should get next, in whichever branch."""
        received = sum(request[:2] == ("receive", (topic,)) for request, _ in self.heard)
        return next(iter(self.scenario.messages(topic)[received:]), None)

    def inbox(self) -> list[tuple[str, str, object]]:
        return [(message.id, message.topic, message.body) for message in self.arrived() if message not in self.state.acked]

    def ack(self, id: str) -> None:
        if not (messages := {message for message in self.arrived() if message.id == id}):
            self.fail(f"acknowledges `{id!r}`, and no message with that id has arrived.")
        if not messages <= self.state.acked:
            self.state.acked |= messages
            self.happened("call", f"you acknowledged `{id}`", f"you acknowledged `{id}`")

    def now(self) -> float:
        self.looks += 1
        if self.looks > LOOKS_MAX:
            self.fail("keeps looking at the clock. Time passes only in `world.wait`.")
        return self.state.now

    def wait(self, until: float | None = None) -> None:
        state = self.state
        now = self.state.now
        if until is not None and 0 < until < START:
            self.fail(f"calls `world.wait({until:g})`. It takes a time, not a duration, and `world.now()` is {now:.0f}.")
        if self.unstarted:
            self.fail("waits in one branch of `gather`, while another has not even begun. They must run side by side.")
        for request, since in self.waiting.items():
            if request.name == "sleep" and request not in dict(state.due):
                state.due += ((request, since + request.args[0]),)
        if until is not None and until <= now:
            return
        self.may_wait()
        times = [START + message.time for message in self.scenario.mail if START + message.time > now]
        if not times and until is None:
            self.fail(f"waits for ever, with {next(iter(self.waiting), 'nothing')} unanswered.")
        end = min(times if until is None else [*times, until])
        state.now = now + (end - now) * 2 / 5
        self.happened("note", f"you had waited for {state.now - now:g} s", "your wait", "you are waiting")
        state.now = end
        news = " and ".join(f"`{message.id}`" for message in self.scenario.mail if START + message.time == end)
        self.happened("mail" if news else "note", f"{news} arrived" if news else "the wait ended", "the wait was over")

    def may_wait(self) -> None:
        """An engine may not wait while it owes the workflow a call or a message."""
        for request in self.waiting:
            if request.name in DEEDS:
                self.fail(f"begins to wait, while {request} is unanswered. A call is made at once, and so is each further attempt.")
            if request.name == "receive" and (message := self.next_message(*request.args)) and message in self.arrived():
                if any(id == message.id for id, _, _ in self.inbox()):
                    self.fail(f"begins to wait, while `{message.id}` is in the inbox and {request} is waiting for it.")
                self.fail(
                    f"leaves {request} waiting for `{message.id}`. You have acknowledged that message, so it will not come again. "
                    "If it is in your journal, hand it over before you wait. If not, it is lost."
                )


def shown(data: bytes) -> str:
    return repr(bytes(data))[2:-1].replace("`", r"\x60")
