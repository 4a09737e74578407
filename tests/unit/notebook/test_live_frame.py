"""The newest frame of a film, as a panel shows it."""

import re
from itertools import chain

from durable.cluster.local import trace_events as events
from durable.cluster.routing.partitions import PARTITIONS, partition_of
from durable.notebook.film.live import ATTEMPTS_KEPT, ROWS_MAX, LiveFrame

NODES = ("node-1", "node-2", "node-3")
PACK = (0, 0, "pack")


def frame_of(*script):
    """At first node-1 owns everything. Each line of the script is an event's type and fields, and is drawn before the next."""
    frame = LiveFrame(1, PARTITIONS)
    for node in NODES:
        frame.add(events.Attached(0, node, (), dict.fromkeys(range(PARTITIONS), 1) if node == "node-1" else {}))
        frame.add(events.Placed(0, node, [NODES] * PARTITIONS))
    frame.begin()
    for at_s, (event_type, *fields) in enumerate(script, 1):
        frame.add(event_type(at_s, *fields))
        frame.catch_up()
    return frame


def rows(frame):
    return dict(re.findall(r"<div[^>]*>([^<]+)<small>(.*?)</small>", frame.picture([])))


def finished_orders(count):
    for number in range(count):
        yield events.Accepted, "node-1", f"order-{number}", 0, 1
        yield events.Finished, "node-1", f"order-{number}", "completed"


def test_unfinished_work_comes_before_the_newest_and_the_rest_is_forgotten():
    frame = frame_of((events.Began, "node-1", "vase", PACK, 1), *finished_orders(500))
    newest = {f"order-{number}": "✓ done" for number in range(501 - ROWS_MAX, 500)}
    assert rows(frame) == {"vase": "on node-1", **newest}
    assert f"Only {ROWS_MAX} of 501 workflows" in frame.picture([])
    assert len(frame._state.work) == ROWS_MAX + 1


def test_an_old_order_that_finishes_last_stays_in_sight():
    frame = frame_of((events.Began, "node-1", "vase", PACK, 1), *finished_orders(20), (events.Finished, "node-1", "vase", "failed"))
    assert rows(frame)["vase"] == "failed"


def test_an_order_that_has_moved_is_listed_among_many_open_ones():
    others = [(events.Accepted, "node-1", f"order-{number}", 0, 1) for number in range(50)]
    frame = frame_of(*others, (events.Began, "node-1", "vase", PACK, 1), (events.Owns, "node-2", partition_of("vase"), 2))
    assert rows(frame)["vase"] == "on node-2"
    assert "A hash ring: 51 unfinished" in frame.picture([])


def test_a_retried_order_is_open_again():
    attempt = (events.Began, "node-1", "vase", PACK, 1)
    failure = [(events.Ended, "node-1", "vase", PACK, "raised"), (events.Finished, "node-1", "vase", "failed")]
    assert rows(frame_of(attempt, *failure, attempt, *finished_orders(20)))["vase"] == "on node-1"


def test_a_zombie_does_not_bring_back_a_forgotten_order():
    frame = frame_of(
        (events.Began, "node-1", "vase", PACK, 1),
        (events.Owns, "node-2", partition_of("vase"), 2),
        (events.Finished, "node-2", "vase", "completed"),
        *finished_orders(20),
        (events.Hosts, "node-1", ["vase"]),
        (events.Ended, "node-1", "vase", PACK, "returned"),
    )
    assert "vase" not in rows(frame)
    assert "A hash ring: 0 unfinished" in frame.picture([])


def test_a_long_workflow_shows_its_current_step_and_keeps_few_attempts():
    steps = [(0, number, f"step{number}") for number in range(200)]
    beginnings = [(events.Began, "node-1", "vase", step, 1) for step in steps]
    ends = [(events.Ended, "node-1", "vase", step, "returned") for step in steps]
    frame = frame_of(beginnings[0], *chain(*zip(beginnings[1:], ends[1:], strict=True)))  # the first step is still running
    assert re.findall(r">step(\d+)<", frame.picture([])) == ["0", "196", "197", "198", "199"]
    assert len(frame._state.work["vase"].attempts) == ATTEMPTS_KEPT + 1


def test_a_step_that_a_node_describes_again_is_one_attempt():
    attempt = (events.Began, "node-1", "vase", PACK, 1)
    frame = frame_of(attempt, attempt)
    assert frame.picture([]).count('title="node-1: running"') == 1
    assert frame.sentences() == ""
