"""Figure 1: two shops run the same order, and the reader kills both whenever he likes."""

from __future__ import annotations

from dataclasses import dataclass

from bookstitch.markup import Markup, tag
from bookstitch.stage import Button, Figure, Goal
from orders import STEPS, Entry, Outside, Street, Work

DOWN_S = 0.7  # until a new process starts
NEWS_S = 1.2  # how long a new process is spoken of
AXIS_S = 7.0
LANE_PX = 26


@dataclass
class Gap:
    """The time in which no process runs, and what the next one finds on the disks."""

    began: float
    ended: float | None = None
    status: str = ""
    replayed: tuple[str, ...] = ()
    asks_again: str = ""


class TwoShops(Figure):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.street = Street(seed)
        self.gaps: list[Gap] = []
        self.killed_waiting = False
        self._start()

    def _start(self) -> None:
        for name in self.street.outside:
            self.street.start(name)

    def advance(self, to_ms: int) -> None:
        self.street.queue.run_until(to_ms / 1000)

    @property
    def is_down(self) -> bool:
        return bool(self.gaps) and self.gaps[-1].ended is None

    def do(self, what: str) -> None:
        if what != "k" or self.is_down or self.over():
            return
        wait = self.street.journal().get("wait")
        last = self.street.outside["column"].work[-1]
        self.killed_waiting |= bool(wait and not wait.answered and last.step == "wait" and not last.ended)
        for name in self.street.outside:
            self.street.crash(name)
        self.gaps.append(Gap(self.street.now))
        self.street.queue.at(self.street.now + DOWN_S, self._come_back)

    def _come_back(self) -> None:
        gap = self.gaps[-1]
        journal = self.street.journal()
        gap.ended = self.street.now
        gap.status = self.street.status()
        gap.replayed = tuple(step for step, entry in journal.items() if entry.answered)
        gap.asks_again = next((step for step, entry in journal.items() if not entry.answered), "")
        self._start()

    def over(self) -> bool:
        ship = self.street.journal().get("ship")
        return self.street.status() == "shipped" and ship is not None and ship.answered is not None and not self.is_down

    def close(self) -> None:
        self.street.close()

    # Buttons, goals and the line under the picture

    def buttons(self) -> list[Button]:
        return [Button("k", "Kill the machine", key="k", look="danger", enabled=not self.over())]

    def goals(self) -> list[Goal]:
        column = self.street.outside["column"]
        workflow = self.street.outside["workflow"]
        asked = sum(step == "charge" for step, _ in workflow.requests)
        once = workflow.times("charge") == 1 == workflow.times("ship")
        return [
            Goal(
                "twice",
                "Make the first shop charge its customer twice.",
                column.times("charge") > 1,
                "The bank had the money, and the column still said “new”.",
            ),
            Goal(
                "again",
                "Make the second shop ask the bank twice.",
                asked > 1,
                "It asks again with the same key, so the bank takes nothing more.",
            ),
            Goal(
                "wait",
                "Kill both while they wait for the goods.",
                self.killed_waiting,
                "The workflow’s timer is a row on the disk: only the rest of the time is left to wait.",
            ),
            Goal(
                "five",
                "Kill the second shop five times, and still get one parcel for one payment.",
                len(self.gaps) >= 5 and self.over() and once,
                "Six processes, one order.",
            ),
        ]

    def said(self) -> str:
        column = self.street.outside["column"]
        last = column.work[-1]
        if self.is_down:
            if last.did and not last.ended:
                return "Killed. The world has done it, and the shops have not written it down."
            return "Killed. Only what is on the disks is left."
        if self.over():
            first, second = (times(shop.times("charge")) for shop in self.street.outside.values())
            parcels = column.times("ship")
            got = f" and got {parcels} parcels" * (parcels > 1)
            return f"Both orders are done. The first customer has paid {first}{got}. The second has paid {second}."
        if self.gaps and self.street.now - (self.gaps[-1].ended or 0) < NEWS_S:
            return told(self.gaps[-1])
        if last.step == "wait":
            return "Paid, and written down. Both shops wait for the goods."
        if last.ended:
            return "The first shop is done; the second is not yet."
        if last.did:
            done = "The bank has taken the money" if last.step == "charge" else "The parcel is on its way"
            return f"{done}, but the answer is not here yet: a good moment for a kill."
        return "Both shops ask the bank for the money." if last.step == "charge" else "Both shops ask the carrier to come."

    # The picture: for each shop what its disk holds, and its time from left to right

    @property
    def span_s(self) -> float:
        """The time that fits into the width of the picture."""
        return max(AXIS_S, self.street.now + 0.4)

    def picture(self) -> str:
        status = tag("span", tag("small", "status"), tag("b", self.street.status()), class_="shop-cell shop-status")
        journal = self.street.journal()
        return tag(
            "div",
            self._shop("column", "A status column", status, {}),
            self._shop("workflow", "A workflow", Markup("".join(self._cells(journal))), journal),
            self._axis(),
            class_="shops",
        )

    def _shop(self, name: str, title: str, disk: Markup, journal: dict[str, Entry]) -> Markup:
        outside = self.street.outside[name]
        return tag(
            "div",
            tag("div", tag("b", title), bill(outside), class_="shop-head"),
            tag("div", *(tag("span", step) for step in STEPS), class_="shop-steps"),
            tag("div", disk, class_=f"shop-disk shop-{name}"),
            self._lanes(outside, journal),
            class_="shop",
        )

    def _cells(self, journal: dict[str, Entry]) -> list[Markup]:
        """Two cells a step: the request and its answer. Those that a new process has just replayed light up."""
        gap = self.gaps[-1] if self.gaps and self.gaps[-1].ended else None
        fresh = gap.replayed if gap and self.street.now - (gap.ended or 0) < NEWS_S else ()
        made = []
        for step, words in zip(STEPS, (("asked", "paid"), ("until", "over"), ("asked", "sent")), strict=True):
            entry = journal.get(step)
            for word, written in zip(words, (entry, entry and entry.answered), strict=True):
                look = " shop-written" * bool(written) + " shop-replayed" * (step in fresh)
                made.append(tag("span", word if written else "", class_=f"shop-cell{look}"))
        return made

    def _x(self, at_s: float) -> str:
        return f"{100 * at_s / self.span_s:.2f}%"

    def _bar(self, step: str, began: float, ended: float, look: str) -> Markup:
        y = STEPS.index(step) * LANE_PX + 6
        return tag("rect", x=self._x(began), y=y, width=self._x(max(0.0, ended - began)), height=14, rx=2, class_=look)

    def _mark(self, step: str, at_s: float, path: str, look: str) -> Markup:
        y = STEPS.index(step) * LANE_PX + 13
        return tag("svg", tag("path", d=path, class_=look), x=self._x(at_s), y=y, width=1, height=1, overflow="visible")

    def _lanes(self, outside: Outside, journal: dict[str, Entry]) -> Markup:
        """One lane a step. ``journal`` is empty for the shop that has none."""
        now = self.street.now
        height = LANE_PX * len(STEPS)
        parts = []
        for gap in self.gaps:
            width = self._x((gap.ended or now) - gap.began)
            parts.append(tag("rect", x=self._x(gap.began), y=0, width=width, height=height, class_="shop-nobody"))
        if wait := journal.get("wait"):
            parts.append(self._bar("wait", wait.asked, min(now, wait.answered or now), "shop-timer"))
        done: set[str] = set()
        for work in outside.work:
            parts += self._work(work, is_twice=work.is_new and work.step in done)
            done |= {work.step} if work.did else set()
        if journal:
            parts += [
                self._mark(step, gap.ended, "M2 0l4 4 7 -9", "shop-tick") for gap in self.gaps if gap.ended for step in gap.replayed
            ]
        lines = [(gap.began, "shop-kill") for gap in self.gaps] + [(now, "shop-now")] * (not self.over())
        parts += [tag("line", x1=self._x(at), x2=self._x(at), y1=-6, y2=height + 6, class_=look) for at, look in lines]
        return tag("svg", *parts, class_="shop-lanes", width="100%", height=height, aria_hidden="true")

    def _killed_at(self, work: Work) -> float | None:
        """Return the time of the kill that interrupted this step, which may be 0.0, or None if no kill did."""
        if work.ended is not None:
            return None
        return next((gap.began for gap in self.gaps if gap.began >= work.began), None)

    def _work(self, work: Work, *, is_twice: bool) -> list[Markup]:
        """Draw a step: blue until the world has done it, then red. It turns green when the shop knows, unless it was done twice."""
        killed_at = self._killed_at(work)
        end = next(moment for moment in (work.ended, killed_at, self.street.now) if moment is not None)
        if work.step == "wait":
            parts = [self._bar("wait", work.began, end, "shop-timer")]
        else:
            parts = [self._bar(work.step, work.began, work.did or end, "shop-asks")]
        if work.did:
            look = "shop-known" if work.ended and not is_twice else "shop-unknown"
            parts.append(self._bar(work.step, work.did, end, look if work.is_new else f"{look} shop-again"))
            share = (end - work.did) / self.span_s
            words = ("−42" if work.step == "charge" else "sent") if work.is_new else "±0"
            if share > 0.075:
                y = STEPS.index(work.step) * LANE_PX + 17
                if share < 0.16:  # on a phone the words are wider than this part of the bar, and begin on the part before it
                    parts.append(tag("text", words, x=self._x(end), y=y, dx=-3, text_anchor="end", class_="shop-tight"))
                else:
                    parts.append(tag("text", words, x=self._x(work.did), y=y, dx=4))
        if killed_at is not None:
            parts.append(self._mark(work.step, killed_at, "M-4 -14l8 8m-8 0l8 -8", "shop-cross"))  # above the words
        return parts

    def _axis(self) -> Markup:
        every = 1 if self.span_s <= 12 else 5 if self.span_s <= 60 else 60
        ticks = [
            tag("text", f"{at} s" if at else "0", x=self._x(at), y=12, text_anchor="middle" if at else "start")
            for at in range(0, int(self.span_s - 0.3) + 1, every)
        ]
        axis = tag("svg", *ticks, width="100%", height=16, aria_hidden="true")
        return tag("div", tag("span"), tag("span", "on the disk"), axis, class_="shop shop-axis")


def times(count: int) -> str:
    return {1: "once", 2: "twice"}.get(count, f"{count} times")


def told(gap: Gap) -> str:
    """Tell what a new process finds, and what it does."""
    second = f"the second replays {' and '.join(gap.replayed)}" if gap.replayed else "the second has nothing to replay"
    if gap.asks_again:
        goes_on = {"charge": "asks the bank again, with the same key", "wait": "waits for the rest of the time"}
        second += f", and {goes_on.get(gap.asks_again, 'asks the carrier again, with the same key')}"
    return f"A new process. The first shop finds “{gap.status}” and continues from there; {second}."


def bill(outside: Outside) -> Markup:
    """Draw what the customer sees: payments and parcels."""
    paid = outside.times("charge")
    parcels = outside.times("ship")
    words = f"paid {paid} × 42.00" if paid else "not paid yet"
    if parcels:
        words += f", {parcels} parcel{'s' * (parcels > 1)}"
    look = " shop-bad" * (paid > 1 or parcels > 1) + " shop-good" * (paid == 1 == parcels)
    return tag("span", words, class_=f"shop-bill{look}")
