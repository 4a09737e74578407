"""The figures that show code, journal and world side by side. Each generator of frames is one story, told from recordings."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any

import shop
from listing import lines, source, times
from places import Place, Thing, picture
from recording import Moment, Recording

from durable import Workflow
from durable.notebook import Figure, steps
from durable.notebook.replay_picture import Action, Line, Value, replay_picture

Frames = Iterator[tuple[Figure, str]]


class Story:
    """A workflow's way through one process after another. ``parties`` says whom each of its operations deals with."""

    def __init__(self, workflow: Workflow[Any, Any], parties: Sequence[str], **options: Any) -> None:
        self.code = source(workflow)
        self.parties = parties
        self.process = "First process"
        self.recording = Recording(workflow, **options)

    @property
    def now(self) -> Moment:
        return self.recording.now

    def until(self, event: str) -> Story:
        self.recording.until(event)
        return self

    def lines(self, at: int | None = None, action: Action = "") -> list[Line]:
        return lines(self.code, self.parties, self.now, at, action)

    def show(self, at: int | None = None, action: Action = "", **changes: Any) -> Figure:
        """Draw this moment, with an action on one line. ``changes`` are for that line too."""
        made = self.lines(at, action)
        if at is not None:
            made[at] = replace(made[at], **changes)
        return replay_picture(made, self.process)

    def kill(self) -> Figure:
        self.recording.now = self.now.after_a_kill()
        return replay_picture(self.lines(), self.process, "killed")

    def restart(self, after_s: float = 0, **options: Any) -> Story:
        """Start a second process on what the first has left. Like the first, it submits the order."""
        start = replace(self.now, at=self.now.at + timedelta(seconds=after_s))
        self.recording = Recording(self.recording.workflow, start, **options)
        self.process = "Second process"
        return self.until("top")

    def expect(self, *requests: str, status: str = "COMPLETED") -> None:
        """Check how the run ends, and that the world has had exactly these requests from all processes together."""
        made = tuple(request.name for request in self.recording.until(f"ends {status}").requests)
        assert made == requests, f"the captions expect the requests {requests}, but the world got {made}"


def checkout_frames() -> Frames:
    story = Story(shop.checkout, ["bank", "warehouse", "customer", "post"])
    yield story.until("top").show(), "Here is an order in five lines of Python. Press Next, and we will kill it halfway."
    story.until("durable command charge")
    yield story.show(1, "asks"), "The code calls `charge`: the journal notes the question, and then the bank is asked."
    story.until("durable completion charge")
    yield story.show(1, "answers"), "The bank takes the money, and its answer is written into the journal."
    yield story.until("durable completion pack").show(2, "answers"), "The warehouse packs a box, and that is written down too."
    yield story.until("durable command address").show(3, "records"), "Now the code waits for an address, which may take days."
    yield story.kill(), "The process is killed: its variables are gone, and only the journal is left."
    story.restart(address_s=60)
    yield story.show(0, "runs"), "A new process finds the unfinished journal, and runs the code again from the top."
    story.until("got receipt")
    yield (
        story.show(1, "replays"),
        "After the kill, the code calls `charge` again. The journal answers, and the bank hears nothing.",
    )
    yield story.until("got box").show(2, "replays"), "The journal answers for the warehouse too, and both variables are back."
    yield story.until("line 3").show(3, "runs"), "Here the journal has no answer. The replay is over, and the code waits as before."
    story.until("durable completion address")
    yield story.show(3, "answers"), "The address arrives, and is written down like every other answer."
    story.until("durable completion ship")
    yield story.show(4, "answers"), "The parcel is on its way: the code started twice, but the customer was charged once."
    story.expect("charge", "pack", "ship")


def checkout() -> Figure:
    return steps(checkout_frames(), "Kill it halfway, and it still finishes", opens_at=7)


def checkout_replayed() -> Figure:
    """The moment that sums up replay."""
    return list(checkout_frames())[7][0]


def key_frames() -> Frames:
    story = Story(shop.pay_and_ship, ["bank", "post"])
    story.until("durable command charge")
    yield story.show(1, "records"), "Before the bank is asked, the journal notes the request."
    first = story.until("asked charge").now.requests[-1].key
    key = f"with key …{first[-8:]}"
    yield story.show(1, "asks", note=key), "The request carries an idempotency key, and the bank takes the money."
    yield story.kill(), "The process is killed before the answer arrives. The bank has the money, and the journal doesn't know."
    story.restart().until("line 1")
    yield story.show(1, "runs"), "A new process finds a request without an answer. Did the bank get it? Nobody here can tell."
    assert story.until("asked charge").now.requests[-1].key == first, "the captions expect the same key"
    yield (
        story.show(1, "asks", note=f"{key}, again"),
        "The new process asks again, with the same key. The bank knows that key, and takes nothing.",
    )
    story.until("durable completion charge")
    yield story.show(1, "answers"), "The bank repeats its first answer, and this time the journal gets it."
    story.until("durable completion ship")
    yield story.show(2, "answers"), "The order is shipped. The body of `charge` ran twice, but the customer paid once."
    story.expect("charge", "charge", "ship")


def same_key() -> Figure:
    return steps(key_frames(), "Killed during the charge", opens_at=4)


def asked_twice() -> Figure:
    """The moment that sums up the idempotency key."""
    return list(key_frames())[4][0]


def row_picture(now: Moment, states: Sequence[str] = ("", "", ""), way: str = "") -> Figure:
    """Draw the three entries of `process_order`, each with the rows that are on the disk."""
    asked = [Thing(f"charged {times(len(now.requests))}" if now.requests else "has heard nothing", "words")]
    places = [Place("The bank", "the outside world", asked, way=way)]
    for number, line in enumerate(source(shop.process_order)[1:]):
        rows = [row for row in now.rows_in("durable") if row.number == number]
        things = [Thing(f"{row.kind}: {row.words or row.name}", "safe", f"{row.kind} {number}") for row in rows]
        things += [Thing(states[number], "words")] * bool(states[number])
        places.append(Place(f"Entry {number}", line.partition("await ")[2], things, "solid"))
    return picture(*places)


def row_frames() -> Frames:
    until = Recording(shop.process_order).until
    yield row_picture(until("durable command charge")), "The command of entry 0 goes to the disk first."
    yield row_picture(until("asked charge"), way="↑ the request"), "Only now is the bank asked."
    answered = row_picture(until("durable completion charge"), way="↓ the answer")
    yield answered, "The bank's answer is the completion. Entry 0 now has both of its rows."
    yield row_picture(asleep := until("durable command sleep")), "The sleep is entry 1, and it too begins with a command."
    left = row_picture(asleep.after_a_kill(), ("is over", "was under way", "has never begun"))
    yield left, "Now the process is killed. The rows tell the next process how far each operation got."


def two_rows() -> Figure:
    return steps(row_frames(), "First the command, then the completion", opens_at=-1)


def decision_frames() -> Frames:
    story = Story(shop.process_order, ["bank", "clock", "post"])
    asleep = story.until("durable command sleep").now.at
    yield story.show(2, "records"), "The customer has paid, and the order begins to sleep for three seconds."
    yield story.kill(), "The process is killed, and for two seconds nothing runs."
    yield story.restart(after_s=2).show(0, "runs"), "A new process runs the code from the top. Its first line is the charge."
    story.until("got payment")
    yield story.show(1, "replays"), "The journal has this call, with its answer. RETURN: the code gets that answer at once."
    story.until("line 2")
    yield story.show(2, "runs", note="1 s is left"), "The journal has this sleep, without an answer. RESUME: wait for the rest."
    slept = story.until("durable completion sleep").now.at - asleep
    assert round(slept.total_seconds()) == 3, f"the captions expect a sleep of three seconds, not {slept}"
    yield story.show(2, "answers"), "The sleep ends three seconds after it first began, as if nothing had happened."
    story.until("durable command ship")
    yield story.show(3, "records"), "The journal had nothing for `ship`. RECORD: a new command is written."
    yield story.until("durable completion ship").show(3, "answers"), "The parcel really leaves, and the bank was asked only once."
    story.expect("charge", "ship")


def decisions() -> Figure:
    return steps(decision_frames(), "What does the journal have at this position?")


def coin_frames() -> Frames:
    def tossed(story: Story) -> str:
        return story.until("got gift").now.variables["gift"]

    story = Story(shop.careless, ["post", "customer"], seed=0)
    assert tossed(story) == "voucher"
    yield story.show(1, "runs"), "The workflow tosses a coin, and gets the voucher. The toss is not recorded."
    yield story.until("durable completion voucher").show(2, "answers"), "The voucher is sent, and that call is recorded."
    story.until("durable command address")
    yield story.kill(), "The process is killed while the order waits for an address."
    assert tossed(story.restart(seed=1)) == "flowers"
    yield story.show(1, "runs"), "Replay tosses the coin again, and this time it says flowers."
    story.until("line 2")
    asks = story.show(2, "differs", value=Value("asks for flowers", "fault"))
    yield asks, "The code asks for `flowers` where the journal has `voucher`. No recorded answer fits."
    story.expect("voucher", status="DIVERGED")
    stopped = story.show(2, "differs", value=Value("DIVERGED", "fault"), note="the order has stopped")
    yield stopped, "So the order stops before it can act on the difference. No flowers are sent."
    story = Story(shop.careful, ["post", "customer"], seed=0)
    assert tossed(story) == "voucher"
    story.until("durable command address").kill()
    assert tossed(story.restart(seed=1)) == "voucher"
    yield (
        story.until("got sent").show(2, "replays"),
        "Use `ctx.random` instead. It returns the same value on every replay, so the code still matches the journal.",
    )
    story.expect("voucher", status="WAITING")


def coin() -> Figure:
    return steps(coin_frames(), "A coin that falls differently", opens_at=4)


class SagaStory(Story):
    """Below the code stands the saga's list, newest first. Its compensations make the last three operations."""

    UNDOS = {"recall()": 4, "refund()": 3, "release()": 2}
    """The line that puts each on the list."""

    def lines(self, at: int | None = None, action: Action = "") -> list[Line]:
        made = lines([*self.code, "", "await", "await", "await"], self.parties, self.now, at, action)
        made[-4] = Line("# the saga's list, newest first", is_short=True)
        for index, (call, line) in enumerate(self.UNDOS.items(), -3):
            made[index] = replace(made[index], code=f"    {call}" if self.now.line >= line else "")
            if self.now.error and (answer := made[index].answer) and answer.look == "real":
                is_replayed = len(self.parties) + index in self.now.replayable
                value = answer._replace(look="replayed") if is_replayed else answer
                made[index] = replace(made[index], value=value, note="from the journal" * is_replayed)
        return made


def saga_frames() -> Frames:
    story = SagaStory(shop.careful_order, ["warehouse", "bank", "lorry", "same lorry", "same bank", "same warehouse"])
    yield story.until("asked reserve").show(2, "asks"), "The warehouse is asked for a shelf. `release` is on the list already."
    yield story.until("asked charge").show(3, "asks"), "The bank is asked for the money, and `refund` goes on top of the list."
    yield story.until("durable completion ship").show(4, "answers"), "The lorry is full. That failure is recorded like any answer."
    story.until("durable completion recall")
    yield story.show(6, "answers"), "The saga works through its list, newest first. `recall` finds no parcel, and does no harm."
    yield story.until("durable completion refund").show(7, "answers"), "The customer has her money back."
    yield story.until("durable command release").show(8, "records"), "Next on the list is `release`, and its command is recorded."
    yield story.kill(), "The process is killed before the shelf is released. The list was only in its memory."
    story.restart().until("line 4")
    yield story.show(3, "replays"), "A new process replays the steps, and so builds the same list again."
    yield story.until("raised").show(7, "replays"), "It meets the recorded failure, recall and refund: nobody is refunded twice."
    story.until("durable completion release")
    yield story.show(8, "answers"), "Only `release` was left to do. Everything is undone, and the order ends with its error."
    story.expect("reserve", "charge", "ship", "recall", "refund", "release", status="FAILED")


def saga() -> Figure:
    return steps(saga_frames(), "A saga unwinds, through a kill")


def parking_frames() -> Frames:
    story = Story(shop.subscription, ["bank, month 1", "clock", "bank, month 2"], park_after=1)
    story.process = "The process"
    story.until("durable command sleep")
    yield story.show(2, "records"), "The first month is paid, and the subscription goes to sleep."
    parked = story.until("dropped").now.at
    yield (
        replay_picture(story.lines(), story.process, "parked"),
        "A second later the node drops the sleeper. For a month it takes no memory.",
    )
    assert round((story.until("top").now.at - parked) / timedelta(days=1)) == 30
    yield story.show(0, "runs"), "Its timer falls due, so the node runs the code from the top, as after a crash."
    yield story.until("got first").show(1, "replays"), "The journal answers for the first month, and the variable is back."
    yield story.until("durable completion sleep").show(2, "answers"), "The sleep is over."
    yield story.until("durable completion charge").show(3, "answers"), "The second month is charged for real."
    story.expect("charge", "charge")


def parking() -> Figure:
    return steps(parking_frames(), "A month with nothing in memory", opens_at=1)


CRASHES = [
    ("batched command charge", 1, "before the command is written", "finds an empty journal, and asks the bank for the first time"),
    ("durable command charge", 1, "just after the command", "finds no answer, and asks the bank for the first time"),
    ("batched completion charge", 2, "before the completion is written", "finds no answer, as in run 2, so it asks again"),
    ("durable completion charge", 1, "just after the completion", "replays the answer, and leaves the bank alone"),
]
"""The event after which each crash comes, how often the body then runs, and the words of its two captions."""


def crash_frames() -> Frames:
    for run, (event, runs, crash, sequel) in enumerate(CRASHES, 1):
        story = Story(shop.pay_and_ship, ["bank", "post"])
        story.until(event)
        story.process = f"Run {run}, first process"
        yield story.kill(), f"Run {run} starts from an empty folder, and crashes {crash}."
        is_recorded = event == "durable completion charge"
        story.restart().process = f"Run {run}, second process"
        story.until("got payment" if is_recorded else "durable completion charge")
        yield story.show(1, "replays" if is_recorded else "answers"), f"The next process {sequel}. The body ran {times(runs)}."
        story.expect(*["charge"] * runs, "ship")


def crashes() -> Figure:
    return steps(crash_frames(), "Four runs, four crashes around one call", opens_at=5)
