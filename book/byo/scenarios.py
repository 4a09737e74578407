"""Part I: the workflows of each stage, and what the world has in store for them."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

if TYPE_CHECKING:
    from byo.witness import Witness

Workflow = Callable[["Witness"], Awaitable[object]]
Mood = Literal["works", "declines", "down", "mute"]  # of the bank; a mute one takes the money, and its answer gets lost


class Json(str):
    """Stands for a list or a dict among a request's arguments, since requests are kept in sets."""

    __slots__ = ()
    __repr__ = str.__str__


def frozen(args: Sequence[object]) -> tuple[object, ...]:
    return tuple(
        Json(json.dumps(arg, sort_keys=True, default=repr)) if isinstance(arg, list | tuple | dict) else arg for arg in args
    )


class Request(NamedTuple):
    """Something that a workflow asks for."""

    name: str  # "sleep", "receive", or the name of a call
    args: tuple[Any, ...]
    nth: int = 0  # how often the workflow has asked for the very same before

    def __str__(self) -> str:
        which = ("", "the second ", "the third ", "the fourth ")[self.nth]
        return f"{which}`{self.name}({', '.join(map(repr, self.args))})`"


class Message(NamedTuple):
    time: int  # of its arrival, in seconds from the start
    id: str
    topic: str
    body: object


class Update(NamedTuple):
    """New code, which is deployed while the old process is dead."""

    words: str
    workflow: Workflow
    changed: Request  # the old code's first request that the new code does not make
    agreed: int  # the number of requests before that one
    refusal: type[Exception] = RuntimeError


@dataclass(frozen=True, eq=False)
class Scenario:
    about: str
    workflow: Workflow
    bank: tuple[Mood, ...] = ()  # for the first attempts at a charge
    mail: tuple[Message, ...] = ()
    downtimes: tuple[int, ...] = (0,)  # the seconds between a kill and the next process; each is tried
    kills: int = 2  # in one story, at most; a torn record that is left in place does harm only in a third process
    brief: bool = False  # whether the only kill is the one after the last call, which keeps the check quick
    keys: bool = True  # whether wrong or missing keys count as a fault
    power_cuts: Literal["", "usual", "rare"] = ""  # the kinds of damage that are tried
    neighbour: str = ""  # another order, which has run the same workflow with the same bank
    update: Update | None = None

    def mood(self, request: Request, attempts: int) -> Mood:
        return self.bank[attempts] if request.name == "charge" and attempts < len(self.bank) else "works"

    def messages(self, topic: str) -> list[Message]:
        """Return the messages of a topic without their repeats, oldest first."""
        distinct: dict[str, Message] = {}
        for message in self.mail:
            if message.topic == topic:
                distinct.setdefault(message.id, message)
        return list(distinct.values())


async def order(ctx: Witness) -> object:
    deposit = await ctx.call("charge", 42)
    item = await ctx.call("reserve", "lamp")
    await ctx.call("email", "thank you")  # its answer is None
    return [deposit, await ctx.call("charge", 42), await ctx.call("ship", item)]


ODD_TEXT = 'Zoë\'s "lamp", 3|4: a\\b\t\r\n\u2028 '
ODD_VALUES: list[object] = [
    0,
    "",
    [],
    {},
    True,
    0.1,
    "42",
    "null",
    ODD_TEXT,
    [1, [2, None]],
    {"error": "none", "value": [2**53 + 1]},
]


async def browser(ctx: Witness) -> object:
    await ctx.call("echo")
    for value in ODD_VALUES:
        if isinstance(answer := await ctx.call("echo", value, "again"), list):
            answer.append("a list that the workflow was given is its own")
    return await ctx.call("ship", "a lamp")


async def greeting(ctx: Witness) -> object:
    return await ctx.call("echo", "Grüße, Zoë")


async def instalments(ctx: Witness) -> object:
    return [await ctx.call("charge", 42), await ctx.call("charge", 42)]


async def subscription(ctx: Witness) -> object:
    return [await ctx.call("charge", amount) for amount in range(1, 13)]


async def careful(ctx: Witness) -> object:
    try:
        await ctx.call("charge", 42)
    except ValueError as error:
        await ctx.call("email", str(error))
        return "declined"
    except ConnectionError:
        await ctx.call("email", "try tomorrow")
        return "given up"
    return await ctx.call("ship", "a lamp")


async def persistent(ctx: Witness) -> object:
    for _ in range(3):
        with suppress(ValueError, ConnectionError):
            await ctx.call("charge", 42)
    return await ctx.call("ship", "a lamp")


async def one_charge(ctx: Witness) -> object:
    with suppress(ConnectionError):
        await ctx.call("charge", 42)
    return "over"


def version(name: str, *steps: Request) -> Workflow:
    async def workflow(ctx: Witness) -> object:
        for step in steps:
            try:
                await ctx.make(step)
            except ValueError:  # the card was declined
                pass
            except Exception as error:
                if not ctx.world.forbidden:
                    raise
                caught = f"`{type(error).__name__}`{ctx.program.origin(error)}"
                ctx.world.fail(f"lets the workflow catch {caught}. An error about changed code is for whoever called `run`.")
        return name

    return workflow


def changed(about: str, words: str, old: Sequence[Request], new: Sequence[Request], **options: Any) -> Scenario:
    """Return a scenario in which code that makes the ``old`` requests is replaced by code that makes the ``new`` ones."""
    agreed = next(at for at in range(len(old)) if old[at : at + 1] != new[at : at + 1])
    return Scenario(
        about, version("old", *old), kills=1, update=Update(words, version("new", *new), old[agreed], agreed), **options
    )


async def patient(ctx: Witness) -> object:
    await ctx.sleep(600)
    await ctx.call("email", "last call")
    await ctx.sleep(60)
    return await ctx.call("ship", "a lamp")


async def nap(ctx: Witness) -> object:
    await ctx.sleep(600)
    return await ctx.call("ship", "a lamp")


async def snooze(ctx: Witness) -> object:
    for seconds in (0, 0.5, 60, 60):
        await ctx.sleep(seconds)
    return await ctx.call("ship", "a lamp")


async def savings(ctx: Witness) -> object:
    deposits = [await ctx.receive("deposit") for _ in range(3)]
    return await ctx.call("charge", sum(deposits))


async def busy(ctx: Witness) -> object:
    await ctx.sleep(60)
    return [await ctx.receive("size"), await ctx.receive("colour")]


async def backlog(ctx: Witness) -> object:
    await ctx.sleep(60)
    for _ in range(4):
        await ctx.receive("deposit")
    return await ctx.call("ship", "a lamp")


async def couriers(ctx: Witness) -> object:
    booked: list[str] = []

    async def offer(courier: str) -> object:
        price = await ctx.receive(courier)
        if not booked:
            booked.append(courier)
            await ctx.call("book", courier)
        return price

    prices = await ctx.gather(lambda: offer("Snail"), lambda: offer("Hare"))
    if prices != [7, 9]:
        ctx.world.fail(f"answers `gather` with `{prices!r}`. It should be `[7, 9]`: a list, in the order of the branches.")
    return booked


async def reminder(ctx: Witness) -> object:
    paid: list[object] = []

    async def payment() -> None:
        paid.append(await ctx.receive("deposit"))
        await ctx.call("email", "thank you")

    async def timer() -> None:
        await ctx.sleep(60)
        await ctx.call("email", "on its way" if paid else "please pay")

    await ctx.gather(payment, timer)
    return paid


async def alarms(ctx: Witness) -> object:
    async def alarm(seconds: int) -> int:
        await ctx.sleep(seconds)
        return seconds

    results = await ctx.gather(lambda: alarm(600), lambda: ctx.gather(lambda: alarm(10), ctx.gather))
    if results != [600, [10, []]]:
        ctx.world.fail(f"answers `gather` with `{results!r}`. It should be `[600, [10, []]]`.")
    return results


def branches(name: str, *stages: Sequence[Sequence[Request]]) -> Workflow:
    """Return a workflow that runs one `gather` for each stage, and ships. A stage has a list of requests for each branch."""

    async def workflow(ctx: Witness) -> object:
        for stage in stages:
            results = await ctx.gather(*(partial(version(str(at), *steps), ctx) for at, steps in enumerate(stage)))
            if results != (expected := [str(at) for at in range(len(stage))]):
                ctx.world.fail(f"answers `gather` with `{results!r}`. It should be `{expected}`.")
        await ctx.call("ship", "a lamp")
        return name

    return workflow


def request(name: str, *args: object) -> Request:
    return Request(name, args)


RESERVE = request("reserve", "lamp")
CHARGE = request("charge", 42)
SHIP = request("ship", "a lamp")
THANK = request("email", "thank you")
DOZE = request("sleep", 60)
DEPOSIT = request("receive", "deposit")
PAYMENT = (Message(10, "m1", "deposit", 42),)

INSTALMENTS = Scenario("An order pays two instalments of 42.", instalments, neighbour="order-6")
DECLINED = Scenario("The bank declines a card, but would accept it later.", careful, bank=("declines",))
PLAIN = partial(changed, "An order reserves, charges 42 and ships.", old=[RESERVE, CHARGE, SHIP])
PRICED = partial(changed, "An order charges 42 in euros, and ships.", old=[request("charge", 42, "EUR"), SHIP], brief=True)
SLEEPY = partial(changed, "An order sleeps for 60 s and ships.", old=[DOZE, SHIP], brief=True)
PREPAID = partial(changed, "An order waits for a deposit and ships.", old=[DEPOSIT, SHIP], mail=PAYMENT, brief=True)
CHANGED = [
    PLAIN("charges 45", new=[RESERVE, request("charge", 45), SHIP]),
    PLAIN("refunds where the old one charged", new=[RESERVE, request("refund", 42), SHIP]),
    PLAIN("ends without shipping", new=[RESERVE, CHARGE]),
    PLAIN("ships before it charges", new=[RESERVE, SHIP, CHARGE], brief=True),
    PLAIN("does nothing at all", new=[], brief=True),
    PLAIN("charges 45, where 42 was declined", new=[RESERVE, request("charge", 45), SHIP], bank=("declines",), brief=True),
    PRICED("charges dollars", new=[request("charge", 42, "USD"), SHIP], brief=False),
    PRICED("names no currency", new=[CHARGE, SHIP]),
    PRICED("adds a third argument", new=[request("charge", 42, "EUR", "by card"), SHIP]),
    PRICED("swaps the arguments", new=[request("charge", "EUR", 42), SHIP]),
    PRICED("gives the amount as a string", new=[request("charge", "42", "EUR"), SHIP]),
]
DEPOSITS = Scenario(
    "Three deposits come in, and `m1` is sent twice.",
    savings,
    mail=(
        Message(10, "m1", "deposit", 10),
        Message(20, "m1", "deposit", 10),
        Message(30, "m2", "deposit", 25),
        Message(30, "m3", "deposit", 25),
    ),
)
NAP = Scenario("An order sleeps for 600 s and ships.", nap, downtimes=(180,))

SCENARIOS = {
    1: [
        Scenario("An order charges 42, reserves a lamp, sends an email, charges 42 more and ships.", order, keys=False),
        Scenario("An order has a dozen JSON values echoed, changes the lists, and ships.", browser, keys=False, brief=True),
    ],
    2: [
        INSTALMENTS,
        Scenario("Two orders each pay twelve times.", subscription, downtimes=(60,), brief=True, neighbour="order-71"),
    ],
    3: [
        DECLINED,
        Scenario("The bank takes 42, but its answer gets lost.", careful, bank=("mute", "down")),
        Scenario("The bank is down all day.", careful, bank=("down",) * 9),
        Scenario(
            "An order charges three times. Each charge is declined at its second attempt.",
            persistent,
            ("down", "declines"),
            brief=True,
        ),
        Scenario("An order charges three times, and the bank is down all day.", persistent, ("down",) * 9, brief=True),
    ],
    4: CHANGED,
    5: [
        NAP,
        Scenario("An order sleeps for 600 s, sends an email, sleeps for 60 s and ships.", patient, downtimes=(180, 3600), kills=1),
        Scenario("An order sleeps for 0 s, 0.5 s, 60 s and 60 s, and a message comes meanwhile.", snooze, mail=PAYMENT, brief=True),
        SLEEPY("sleeps for 5 s", new=[request("sleep", 5), SHIP]),
        SLEEPY("does not sleep", new=[SHIP]),
    ],
    6: [
        DEPOSITS,
        Scenario(
            "Two messages come while the order sleeps.",
            busy,
            mail=(Message(10, "m1", "colour", "red"), Message(20, "m2", "size", "XL")),
        ),
        Scenario(
            "The deposits `m9`, `m10` and `m4` come while the order sleeps, and `m1` comes later. Two of them are sent twice.",
            backlog,
            brief=True,
            mail=(
                Message(0, "m9", "deposit", 10),
                Message(20, "m10", "deposit", None),
                Message(25, "m9", "deposit", 10),
                Message(30, "m4", "deposit", 0),
                Message(70, "m5", "deposit slip", "for another order"),
                Message(80, "m10", "deposit", None),
                Message(90, "m1", "deposit", ODD_TEXT),
            ),
        ),
        Scenario(
            "An order waits for a deposit and ships. The deposit `m1` is sent again 50 s later.",
            version("shipped", DEPOSIT, SHIP),
            mail=(*PAYMENT, Message(60, "m1", "deposit", 42)),
            downtimes=(100,),
            kills=1,
        ),
        PREPAID("waits for a refund", new=[request("receive", "refund"), SHIP]),
        PREPAID("does not wait", new=[SHIP]),
    ],
    7: [
        *(replace(each, power_cuts="usual") for each in (INSTALMENTS, replace(DECLINED, kills=1), CHANGED[0], DEPOSITS, NAP)),
        Scenario("The bank is down all day.", one_charge, ("down",) * 9, kills=1, power_cuts="rare"),
        Scenario("An order has a greeting echoed that is not ASCII.", greeting, power_cuts="rare"),
    ],
    8: [
        Scenario(
            "Two branches wait for offers from the couriers Snail and Hare. The first to answer is booked.",
            couriers,
            downtimes=(0, 100),
            kills=1,
            mail=(Message(5, "m1", "Hare", 9), Message(20, "m2", "Snail", 7)),
        ),
        Scenario(
            "One branch waits for a payment, and the other sends a reminder after 60 s.",
            reminder,
            downtimes=(100,),
            mail=(Message(90, "m1", "deposit", 42),),
        ),
        Scenario("One branch sleeps for 600 s. Another gathers a sleep of 10 s, and a `gather()` of no branches.", alarms, kills=1),
        Scenario(
            "One branch charges, is declined and sends an email. Another reserves a lamp.",
            branches("shipped", [[CHARGE, request("email", "sorry")], [RESERVE]]),
            bank=("down", "declines"),
            kills=1,
        ),
        Scenario(
            "Two branches each wait for a deposit, one sleeps twice, and one does nothing. Two more gathers follow, with calls.",
            branches(
                "shipped",
                [[request("echo"), DEPOSIT], [DEPOSIT, RESERVE], [request("sleep", 15)] * 2, []],
                [[DOZE], [DOZE, THANK]],
                [[CHARGE]],
            ),
            mail=(*PAYMENT, Message(20, "m2", "deposit", 7)),
            brief=True,
        ),
        Scenario(
            "Twelve branches each have a number echoed.",
            branches("shipped", [[request("echo", number)] for number in range(12)]),
            brief=True,
        ),
        Scenario(
            "One branch sleeps, and another waits for a deposit.",
            branches("old", [[DOZE], [DEPOSIT]]),
            mail=PAYMENT,
            brief=True,
            # Any error will do, because the book's solution in 0.11.0 raises `KeyError`, and readers have built on it.
            update=Update("lacks the second branch", branches("new", [[DOZE]]), DEPOSIT, 0, Exception),
        ),
        Scenario(
            "One branch sleeps, and another charges 42.",
            branches("old", [[DOZE], [CHARGE]]),
            brief=True,
            update=Update("charges 45", branches("new", [[DOZE], [request("charge", 45)]]), CHARGE, 0),
        ),
    ],
}
