"""The figures about replication: each is a simulated run with a fixed random seed, drawn as it was recorded."""

import ast
import json
from collections.abc import Callable, Iterator
from functools import partial
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from statistics import median
from typing import Any

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.effects import Committed, Lost, Owned
from durable.cluster.replication.messages import Append, Heartbeat, Piece, Prepare, PreVote, Promise, Refused
from durable.notebook import Figure, table
from durable.notebook.sequence import BAD, GOOD, Arrow, Event, Note, Row, sequence
from durable.sim.experiments.replica_transcripts import effect_words, is_shown, message_words
from durable.sim.experiments.replicas import P, Replicas, Said, Told

NODE_1, NODE_2, NODE_3 = NodeId("node-1"), NodeId("node-2"), NodeId("node-3")


def obvious() -> Any:
    spec = spec_from_file_location("naive", Path(__file__).parents[1] / "live" / "naive.py")
    assert spec is not None and spec.loader is not None
    spec.loader.exec_module(module := module_from_spec(spec))
    return module


def drawn(seed: int, **scheme: Any) -> Figure:
    """A run of the obvious scheme, up to the violation."""
    naive = obvious()
    run, twice = naive.play(partial(naive.Run, **scheme), seed)
    assert twice, "the seed shows what it is to show"
    shown = [_row(kind, words) for kind, *words in run.seen if words[3:] or kind not in ("copy", "ack")]
    return sequence([(str(step), row) for step, row in enumerate(shown, 1)], list(run.nodes), f"seed {seed}: {twice}", unit="step")


def _row(kind: str, words: list[str]) -> Row:
    match kind, words:
        case "sides", [one, other]:
            return Event(f"cut: {_short(one)} | {_short(other)}" if one and other else "the network is whole again")
        case "owns", [name, source, *journal]:
            return Note(name, f"{name} takes over, with {source}'s journal: {_entries(journal)}")
        case "commits", [name, place, entry, *before]:
            again = f"; it was [{before[0]}]" if before else ""
            return Note(name, f"{name} commits entry {place}: [{entry}]{again}", BAD if before else GOOD)
        case _, [source, target, lost, *journal]:
            return Arrow(source, target, f"{kind} {_entries(journal)}", bool(lost))
    raise ValueError(kind)


def _short(names: str) -> str:
    return " ".join(name.removeprefix("node-") for name in names.split())


def _entries(journal: list[str]) -> str:
    return " ".join(f"[{entry}]" for entry in journal) or "empty"


def two_live_sides() -> Figure:
    return drawn(198)


def the_same_three() -> Figure:
    return drawn(1409, nodes=3, longest=True, majority=True)


def recorded(happen: Callable[[Replicas], Iterator[str]], shows: Callable[[Said | Told], bool] = is_shown) -> Figure:
    """Draw what ``happen`` does to three nodes whose owner is node-2. Each text that it yields becomes a line across the figure."""
    replicas = Replicas(seed=1, count=3)
    replicas.run_until(lambda: replicas.owner() is not None)
    replicas.run(0.3)
    replicas.append(NODE_2, "a")
    replicas.run(1.5)
    replicas.seen.clear()
    begin = replicas.queue.now
    timed: list[tuple[float, Row]] = [(replicas.queue.now, Event(words)) for words in happen(replicas)]
    timed += [(one.at, row_of(one)) for one in replicas.seen if shows(one)]
    rows = [(f"{at - begin:.3f}", row) for at, row in sorted(timed, key=lambda pair: pair[0])]
    return sequence(rows, list(replicas.shells), f"{len(rows)} events between {len(replicas.shells)} nodes")


def only(*kinds: type) -> Callable[[Said | Told], bool]:
    """Select these kinds of message and effect, unless they concern the voter set's own log."""

    def shows(seen: Said | Told) -> bool:
        what = seen.message if isinstance(seen, Said) else seen.effect
        return isinstance(what, kinds) and getattr(what, "partition", P) == P

    return shows


def row_of(seen: Said | Told) -> Row:
    if isinstance(seen, Said):
        return Arrow(seen.source, seen.target, message_words(seen.message), not seen.arrives)
    return Note(seen.node, f"{seen.node} {effect_words(seen.effect)}", BAD if isinstance(seen.effect, Lost) else GOOD)


def a_commit() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        yield "node-2 appends [b]"
        replicas.append(NODE_2, "b")
        replicas.run(0.02)

    return recorded(happen)


def an_election() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        replicas.cut(NODE_2, NODE_3)
        replicas.append(NODE_2, "b")  # reaches node-1 only, and is committed with it
        replicas.run(0.02)
        yield "node-2 dies"
        replicas.crash(NODE_2)
        replicas.believe(NODE_2, False)
        replicas.run(1.0)

    return recorded(happen)


def a_zombie() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        yield "node-2 is frozen"
        replicas.pause(NODE_2)
        replicas.believe(NODE_2, False)
        replicas.run(1.0)
        yield "node-2 wakes up"
        replicas.append(NODE_2, "x")
        replicas.resume(NODE_2)
        replicas.run(0.02)

    return recorded(happen)


def cut_off(replicas: Replicas) -> None:
    for other in (NODE_1, NODE_3):
        replicas.cut(NODE_2, other)
        replicas.cut(other, NODE_2)


def shut_out() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        yield "node-2 is cut off"
        cut_off(replicas)
        replicas.run(4.0)
        yield "the network is whole again"
        replicas.heal()
        replicas.append(NODE_2, "x")
        replicas.run(0.02)

    return recorded(happen, only(Prepare, Promise, Append, Refused, Owned, Lost, Committed))


def a_silence() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        replicas.run(1.0)
        yield "node-2 is killed"
        replicas.crash(NODE_2)
        replicas.run(5.0)

    heartbeat, election = only(Heartbeat), only(PreVote, Prepare, Promise, Owned)
    return recorded(happen, lambda seen: election(seen) or (isinstance(seen, Said) and seen.source == NODE_2 and heartbeat(seen)))


def a_move() -> Figure:
    def happen(replicas: Replicas) -> Iterator[str]:
        yield "node-7 asks to become a voter"
        replicas.start(newcomer := NodeId("node-7"))
        replicas.tell(newcomer, lambda core: core.ask_in(replicas.queue.now))
        replicas.run(8.0)

    return recorded(happen, only(Piece, Append, Lost, Owned))


def how_long() -> Figure:
    """The two kills of the measures: medians, in seconds after the SIGKILL."""
    runs = json.loads((Path(__file__).resolve().parents[1] / "measures/bench.json").read_text("utf8"))["runs"]
    moments = ["detected_s", "fenced_s", "resumed_half_s", "resumed_s"]
    rows = []
    for preset, workload in (("defaults", "W9D"), ("LAN preset", "W9")):
        kills = [run["metrics"] for run in runs if run["workload"] == workload and run["metrics"]]
        rows.append((preset, *(f"{median(kill[moment] for kill in kills):.2f}\N{NO-BREAK SPACE}s" for moment in moments)))
    return table(rows, "", "declared dead by both others", "owned again", "half have run a step", "all have")


def parsed(name: str) -> ast.Module:
    return ast.parse((Path(__file__).resolve().parents[2] / "tests" / name).read_text("utf8"))


def the_mutations() -> Figure:
    """The table of the module that breaks the rules, and within how many seeds its test must catch each."""
    (caught,) = [
        ast.literal_eval(node.value)
        for node in parsed("simulation/test_replication_model.py").body
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "CAUGHT_WITHIN"
    ]
    lines = (ast.get_docstring(parsed("support/replica_mutations.py")) or "").splitlines()
    rules = [number for number, line in enumerate(lines) if line.startswith("====")]
    starts = [0, lines[rules[0]].index(" =") + 1, lines[rules[0]].rindex(" =") + 1]
    cells = [[line[begin:end].strip() for begin, end in zip(starts, [*starts[1:], None], strict=True)] for line in lines]
    heads, rows = cells[rules[0] + 1], cells[rules[1] + 1 : rules[2]]
    return table([(*row, caught[row[0]][1]) for row in rows], *heads, "seeds")


if __name__ == "__main__":
    runs = (two_live_sides, the_same_three, shut_out, an_election, a_commit, a_zombie, a_move, a_silence)
    for figure in (*runs, how_long, the_mutations):
        print(figure(), end="\n\n")
