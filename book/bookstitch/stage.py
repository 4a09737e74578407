"""A live figure: the build draws it, and then it runs in the reader's browser.

A book subclasses `Figure` in a module of its own. The build opens it, does what the page says, and puts the picture into the
page. When the reader presses the button, the browser opens the same class in Python compiled for the web, and the reader acts.

    class Lamp(Figure):
        on = False
        def do(self, what): self.on = not self.on
        def picture(self): return tag("b", "on" if self.on else "off")
        def buttons(self): return [Button("s", "Switch", key="s")]

Time in a figure is virtual, in whole milliseconds, and a figure must not use the machine's clock or randomness. So a seed
and a *trail* (what was done, and when) fully determine a picture: `1450k.3200k` means that `k` was done after 1.45 s and
again after 3.2 s. Links, "Undo", tests and the picture in the page all rely on this.

`Stage` plays a figure, and the page talks to `answer`. Both run in the browser, so this module imports only the standard
library, plus `cell` for exercises.
"""

from __future__ import annotations

import importlib
import json
import re
from typing import Any, NamedTuple

from bookstitch.cell import judged

ACTION = re.compile(r"(\d{1,7})([a-z][a-z0-9-]{0,30})", re.ASCII)
ACTIONS_MAX = 200
TIME_MAX_MS = 600_000
LOOK_MS = 50  # the interval between checks for something new
NEXT_MAX_MS = 10_000


class Button(NamedTuple):
    """A button of a live figure. Return it from `Figure.buttons`."""

    do: str
    """The name of the action that `Figure.do` gets when the button is pressed: a lower-case letter, then letters, digits and
    hyphens."""
    label: str
    """The text on the button."""
    key: str = ""
    """The keyboard key that presses the button while the figure has the focus; empty for none."""
    look: str = ""
    """The button's style: "danger" for a button that breaks something, or empty for an ordinary one."""
    enabled: bool = True
    """Whether the reader can press the button now."""


class Goal(NamedTuple):
    """A challenge that a live figure sets the reader. The page ticks it off when ``reached`` is true, and only then shows the
    explanation in ``why``."""

    name: str
    """A short name that tells this goal from the figure's other goals."""
    words: str
    """The text of the challenge, as the reader sees it."""
    reached: bool
    """Whether the reader has reached the goal."""
    why: str = ""
    """The explanation that the page shows once the goal is reached."""


class Figure:
    """The base class of a live figure: a small simulation that the reader can steer, and its picture. The same ``seed`` and the
    same actions must give the same result."""

    def __init__(self, seed: int) -> None:
        self.seed = seed

    def advance(self, to_ms: int) -> None:
        """Advance the figure's simulation to the time ``to_ms``, in milliseconds from its start. That time never goes backwards."""

    def do(self, what: str) -> None:
        """Handle the reader's press on a button, or on a part of the picture. ``what`` is that button's `Button.do`, or that part's
        ``data-do`` attribute. Ignore actions that make no sense."""

    def picture(self) -> str:
        """Return the figure's current picture, as markup that is valid both as HTML and as XML, such as `bookstitch.markup.tag`
        makes. Override this. If an element moves, give it a ``data-key`` attribute that stays the same in every picture."""
        raise NotImplementedError

    def said(self) -> str:
        """Return the figure's current caption: a sentence or two of plain text that say what is happening, and what it means."""
        return ""

    def buttons(self) -> list[Button]:
        """Return the buttons that the figure shows now."""
        return []

    def goals(self) -> list[Goal]:
        """Return the challenges that the figure sets the reader: all of them from the start, reached or not. Once reached, a goal
        must stay reached."""
        return []

    def over(self) -> bool:
        """Return True if the figure's simulation has come to rest: nothing more will happen unless the reader acts."""
        return False

    def close(self) -> None:
        """Clean up: the figure will not be shown again."""


class Stage:
    """A figure, its current time, and all actions so far. Raises `ValueError` for an invalid trail."""

    def __init__(self, figure: str, seed: int = 1, trail: str = "", until_ms: int = 0) -> None:
        actions = parse_trail(trail, until_ms)
        self.figure: Figure = import_object(figure)(seed)
        self.now_ms = 0
        self.trail: list[str] = []
        for at_ms, action in actions:
            self.play(at_ms)
            self.do(action)
        self.play(until_ms)

    def play(self, to_ms: int) -> None:
        """Advance to a moment within the figure's limit of ten minutes."""
        to_ms = min(to_ms, TIME_MAX_MS)
        if to_ms > self.now_ms:
            self.now_ms = to_ms
            self.figure.advance(to_ms)

    def next(self) -> None:
        """Let time pass until the figure says something new, ten seconds at most."""
        old_caption = self.figure.said()
        until_ms = min(self.now_ms + NEXT_MAX_MS, TIME_MAX_MS)
        while self.now_ms < until_ms and not self.over() and self.figure.said() == old_caption:
            self.play(self.now_ms + LOOK_MS)

    def do(self, action: str) -> None:
        """Perform an action, and add it to the trail."""
        if len(self.trail) < ACTIONS_MAX:
            self.trail.append(f"{self.now_ms}{action}")
            self.figure.do(action)

    def over(self) -> bool:
        return self.figure.over() or self.now_ms >= TIME_MAX_MS

    def view(self) -> dict[str, Any]:
        """Everything that a page shows, ready for JSON."""
        figure = self.figure
        return {
            "html": figure.picture(),
            "said": figure.said(),
            "now": self.now_ms,
            "trail": ".".join(self.trail),
            "over": self.over(),
            "spent": self.now_ms >= TIME_MAX_MS or len(self.trail) >= ACTIONS_MAX,
            "buttons": [button._asdict() for button in figure.buttons()],
            "goals": [goal._asdict() for goal in figure.goals()],
        }


def import_object(dotted_name: str) -> Any:
    module_name, _, name = dotted_name.rpartition(".")
    return getattr(importlib.import_module(module_name), name)


def parse_trail(trail: str, until_ms: int = 0) -> list[tuple[int, str]]:
    """The actions of a trail. Raises `ValueError` if it is malformed, goes back in time, or is too long.

    >>> parse_trail("1450k.3200k")
    [(1450, 'k'), (3200, 'k')]
    """
    matches = [ACTION.fullmatch(step) for step in trail.split(".")] if trail else []
    actions = [(int(match[1]), match[2]) for match in matches if match]
    times_ms = [at_ms for at_ms, _ in actions]
    is_malformed = len(actions) < len(matches)
    if is_malformed or times_ms != sorted(times_ms):
        raise ValueError(f"{trail[:60]!r} is not a trail such as '1450k.3200k'")
    if len(actions) > ACTIONS_MAX or max(until_ms, *times_ms, 0) > TIME_MAX_MS:
        raise ValueError(f"a trail ends within {ACTIONS_MAX} steps and {TIME_MAX_MS // 60_000} minutes")
    return actions


STAGES: dict[str, Stage] = {}  # one for each figure of the page, by its name there


def answer(message: str) -> str:
    """Carry out the page's request, and return what the page should show next. Both are JSON.

    ======  ==========================================  =====================================================
    ``op``  arguments                                   effect
    ======  ==========================================  =====================================================
    open    ``figure``, ``seed``, ``trail``, ``until``  opens the figure, and plays the trail up to ``until``
    play    ``to``                                      lets time pass
    do      ``what``                                    presses a button
    next                                                lets time pass until there is something new to say
    check   ``exercise``, ``code``                      runs a reader's code; no figure is involved
    judge   ``judge``, ``exercise``, ``files``          has the function ``judge`` check a reader's files
    ======  ==========================================  =====================================================
    """
    request = json.loads(message)
    if request["op"] == "check":
        verdict = judged(request["exercise"], request["code"])
        return json.dumps(verdict._asdict())
    if request["op"] == "judge":
        judge = import_object(request["judge"])
        return json.dumps(judge(request["exercise"], request["files"]))
    stage_name = request["stage"]
    match request["op"]:
        case "open":
            new_stage = Stage(request["figure"], request["seed"], request["trail"], request["until"])
            if stage_name in STAGES:
                STAGES[stage_name].figure.close()
            STAGES[stage_name] = new_stage
        case "play":
            STAGES[stage_name].play(request["to"])
        case "do":
            STAGES[stage_name].do(request["what"])
        case "next":
            STAGES[stage_name].next()
    return json.dumps(STAGES[stage_name].view())
