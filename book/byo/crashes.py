"""Part I: the search for the shortest story that goes wrong. In each scenario it tries no kill, every kill and every pair."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from contextlib import suppress
from itertools import accumulate, count, product
from typing import NamedTuple

from byo.program import Program, Stop
from byo.scenarios import SCENARIOS, Scenario, Update
from byo.timeline import Event, Failed, Passed, Timeline, first_sentence
from byo.witness import Witness
from byo.world import START, State, World


class Story(NamedTuple):
    """The events so far, and the state that they leave for the next process."""

    scenario: Scenario
    state: State
    words: str
    events: tuple[Event, ...] = ()
    kills: int = 0
    length: int = 0  # the number of moments that the killed processes got past


def search(stage: int, program: Program) -> Passed:
    return Passed(sum(explore(program, scenario) for scenario in SCENARIOS[stage]))


def explore(program: Program, scenario: Scenario) -> int:
    """Play every story of a scenario, the shortest first, and return their number. Raises `Failed`."""
    tickets = count()  # keep equally short stories in the order in which they were found
    queue = [(0, 0, next(tickets), opening(program, scenario))]
    known: set[State] = set()
    results: list[object] = []
    while queue:
        story = heapq.heappop(queue)[-1]
        world = play(program, story, results)
        if world.verdict:
            who = f"Process {world.number}" if story.kills else "Nobody is killed, and your engine"
            clue = " On the way, you appended after a damaged write without cutting all of it off." * world.state.glued
            end = Event(world.state.now - START, "wrong", f"process {world.number} {first_sentence(world.verdict)}")
            raise Failed(f"{story.words} {who} {world.verdict}{clue}", Timeline([*story.events, *world.events, end]))
        if story.kills < (1 if scenario.brief else scenario.kills):
            for sequel in sequels(story, world, known):
                heapq.heappush(queue, (sequel.kills, sequel.length, next(tickets), sequel))
    return next(tickets)


def opening(program: Program, scenario: Scenario) -> Story:
    if not scenario.neighbour:
        return Story(scenario, State(), scenario.about)
    neighbour = World(scenario, State(), order=scenario.neighbour)
    Witness(program, neighbour).run(scenario.workflow)
    return Story(scenario, State(deeds=neighbour.state.deeds), scenario.about)


def play(program: Program, story: Story, results: list[object]) -> World:
    """Run the next process to its end, and add its workflow's result to ``results``. The world that is returned has the verdict."""
    scenario = story.scenario
    world = World(scenario, story.state.copy(), story.kills + 1)
    world.note("start", f"process {world.number} starts")
    witness = Witness(program, world)
    with suppress(Stop):
        if scenario.update and story.kills:
            deploy(witness, scenario.update, results)
        else:
            witness.finish(witness.run(scenario.workflow), results)
    results += [result for result in witness.results if result not in results]
    return world


def deploy(witness: Witness, update: Update, results: list[object]) -> None:
    """Run new code. The engine may refuse it once the old code has reached the change, and must once that has taken effect."""
    world = witness.world
    may_refuse = update.changed in world.state.reached
    if world.has_done(update.changed) or update.changed in dict(world.state.told):
        world.forbidden = f"though the old code has done {update.changed} at this point. `run` should have raised `RuntimeError`."
    ending = witness.run(update.workflow)
    if isinstance(ending.error, update.refusal) and may_refuse and not world.verdict:
        world.note("note", "you refused the new code, and the old code is put back")
        world.forbidden = ""
        ending = witness.run(world.scenario.workflow)
    elif ending.error and may_refuse and not world.verdict:
        world.fail(f"{witness.program.blame(ending.error)} If the journal does not fit the code, raise `RuntimeError`.")
    elif world.forbidden and not ending.error and ending.result != "old":
        world.fail(f"finishes as if nothing were wrong, {world.forbidden}")
    witness.finish(ending, results)


def sequels(story: Story, world: World, known: set[State]) -> Iterator[Story]:
    """Yield a story for each way in which this process could have died, unless it leads to a state that is ``known``."""
    scenario = story.scenario
    moments = list(enumerate(world.moments))
    if scenario.brief:
        moments = [(at, moment) for at, moment in moments if moment.is_call][-1:]
    for at, moment in moments:
        for (verb, damage, left), downtime in product(deaths(moment.state, scenario), scenario.downtimes):
            state = left.copy(now=left.now + downtime)
            if state in known:
                continue
            known.add(state)
            when = f"after {moment.after}" + "".join(f" and before {each.before}" for each in world.moments[at + 1 : at + 2])
            then = damage + f" {downtime} s pass." * bool(downtime)
            then += f" The new code {scenario.update.words}." if scenario.update else ""
            death = Event(left.now - START, "fault", f"process {world.number} {verb}.{then}".rstrip("."))
            events = (*story.events, *world.events[: moment.events], death)
            words = f"{story.words} Process {world.number} {verb} {when}.{then}"
            yield Story(scenario, state, words, events, story.kills + 1, story.length + at)


def deaths(state: State, scenario: Scenario) -> Iterator[tuple[str, str, State]]:
    """Yield the ways in which a process can end here: what happens, what that does to the disk, and the state afterwards."""
    yield "is killed", "", state
    if scenario.power_cuts and state.synced < len(state.disk):
        start = max(state.last_write, state.synced)
        damages = usual_damages if scenario.power_cuts == "usual" else rare_damages
        remains = [("All that was not synced is gone.", state.disk[: state.synced])]
        remains += [(damage, state.disk[:start] + write) for damage, write in damages(state.disk[start:])]
        for damage, left in remains:
            torn = start if len(left) > start else None
            yield "loses power", f" {damage}", state.copy(disk=left, synced=len(left), last_write=len(left), torn=torn)


def usual_damages(write: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield what a power cut may do to a write, and what is left of it."""
    half = len(write) // 2
    digit = next((at for at in reversed(range(len(write))) if write[at : at + 1].isdigit()), half)  # JSON stays JSON
    yield "Only half of the last write is on the disk.", write[:half]
    yield "The last write lacks its last byte.", write[:-1]
    yield "The last write has a hole full of zeros.", write[:half] + bytes(len(write[half:-1])) + write[-1:]
    yield "One byte of the last write is wrong.", write[:digit] + bytes(byte ^ 1 for byte in write[digit:][:1]) + write[digit + 1 :]


def rare_damages(write: bytes) -> Iterator[tuple[str, bytes]]:
    """These hit the ends of a record, where its length, its checksum or its newline is, or they fool a weak checksum."""
    yield "Only two bytes of the last write are on the disk.", write[:2]
    yield "The last write is all zeros.", bytes(len(write))
    yield "The first byte of the last write is wrong, and not even text.", b"\xff" + write[1:]
    yield "The last byte of the last write is wrong.", write[:-1] + b"?"
    starts: dict[int, int] = {}  # where each running sum, modulo 256, was first reached
    past_header = len(write) // 4
    for end, total in enumerate(accumulate(write[past_header:], initial=0), past_header):
        start = starts.setdefault(total % 256, end)
        if any(write[start:end]):
            damage = "Some bytes of the last write have turned into zeros. Their sum was a multiple of 256."
            yield damage, write[:start] + bytes(end - start) + write[end:]
            return
