"""The stories that a film tells of a given trace."""

import re
from xml.etree import ElementTree

import pytest

from durable.address import NodeAddress
from durable.cluster import LocalCluster, MemberStatus
from durable.cluster.local import trace_events as events
from durable.cluster.membership.member import Member
from durable.cluster.routing.partitions import PARTITIONS, partition_of
from durable.notebook import Film, membership_timeline, table, tabs
from durable.notebook.film import drawing

pytest.importorskip("bookstitch.steps", reason="the extra `book` is not installed")

NODES = ("node-1", "node-2", "node-3")
PARTITION = partition_of("vase")
PACK = (0, 0, "pack")
WEIGH = (0, 1, "weigh")


def member(node, status=MemberStatus.ALIVE):
    return Member(node, NodeAddress("127.0.0.1", 1), status, incarnation=0, boot=1, since=0)


def film_of(*script):
    """At first node-1 owns everything. Each line of the script is an event's type and fields; the reports arrive in reverse."""
    film = Film(LocalCluster(3, virtual_nodes_per_node=1))
    film._began_at = 0
    for node in NODES:
        epochs = dict.fromkeys(range(PARTITIONS), 1) if node == "node-1" else {}
        film._events += [events.Attached(0, node, tuple(map(member, NODES)), epochs), events.Placed(0, node, [NODES] * PARTITIONS)]
    film._events += reversed([event_type(at_s, *fields) for at_s, (event_type, *fields) in enumerate(script, 1)])
    return film


def captions(figure):
    return [line.partition(". ")[2] for line in str(figure).splitlines()[1:]]


def test_only_the_zombies_late_answer_is_refused_and_each_replica_says_so_once():
    film = film_of(
        (events.Began, "node-1", "vase", PACK, 1),
        (events.Ended, "node-1", "vase", PACK, "returned"),
        (events.Began, "node-1", "vase", WEIGH, 1),
        (events.ProcessChanged, "node-1", "frozen"),
        (events.Owns, "node-2", PARTITION, 2),
        (events.Began, "node-2", "vase", WEIGH, 2),
        (events.ProcessChanged, "node-1", "running"),
        (events.Fenced, "node-3", PARTITION, "node-1", 1, 2),  # before there is an answer
        (events.Ended, "node-1", "vase", WEIGH, "returned"),
        (events.Fenced, "node-3", PARTITION + 1, "node-1", 1, 2),
        (events.Fenced, "node-2", PARTITION, "node-1", 1, 2),
        (events.Finished, "node-2", "vase", "cancelled"),
        (events.Fenced, "node-2", PARTITION, "node-1", 1, 2),
    )
    refusals = [caption for caption in captions(film.failover()) if "refuses" in caption]
    assert refusals == ["node-2 refuses node-1's answer for vase: it is from epoch 1, and node-2 has promised to follow epoch 2."]
    assert str(film.failover(still=True)).splitlines()[1:] == refusals
    assert [record["outcome"] for record in film.failover().records] == ["returned", "refused", "running"]


@pytest.mark.parametrize(("victims", "waits"), [(NODES[2:], False), (NODES[1:], True)])
def test_work_waits_without_a_majority_even_if_its_owner_lives(victims, waits):
    kills = [(events.ProcessChanged, node, "killed") for node in victims]
    figure = film_of((events.Began, "node-1", "vase", PACK, 1), *kills).failover()
    assert ("vase must wait" in str(figure)) == waits
    assert ("no majority" in figure.html) == waits


def test_an_answer_that_died_with_its_node_is_lost():
    film = film_of(
        (events.Began, "node-1", "vase", PACK, 1),
        (events.Ended, "node-1", "vase", PACK, "returned"),
        (events.ProcessChanged, "node-1", "killed"),
        (events.Began, "node-2", "vase", PACK, 2),
    )
    assert [record["outcome"] for record in film.failover().records] == ["lost", "running"]


def test_a_retry_and_a_new_run_are_not_takeovers():
    film = film_of(
        (events.Began, "node-1", "vase", PACK, 1),
        (events.Ended, "node-1", "vase", PACK, "raised"),
        (events.Began, "node-1", "vase", PACK, 1),
        (events.Began, "node-1", "vase", (1, 0, "pack"), 1),
    )
    assert [caption.split()[1] for caption in captions(film.failover())[1:-1]] == ["runs", "retries", "runs"]


def test_a_long_film_says_what_it_leaves_out():
    calls = [(events.Began, "node-1", f"vase-{vase}", (0, step, f"step{step}"), 1) for vase in range(13) for step in range(6)]
    figure = film_of(*calls).failover()
    assert "Only 12 of 13 workflows are shown." in figure.html
    assert "Only 5 of 6 steps are shown." in figure.html
    assert len(captions(figure)) == 60
    assert captions(figure)[-2].startswith("The rest is left out")
    assert len(figure.records) == len(calls)


def test_a_workflow_that_moved_is_never_left_out():
    others = [(events.Began, "node-1", f"cup-{number}", PACK, 1) for number in range(20)]
    film = film_of(*others, (events.Began, "node-1", "vase", PACK, 1), (events.Began, "node-2", "vase", PACK, 2))
    assert "journal of vase" in str(film.failover())


def test_work_waits_if_no_two_replicas_hear_each_other():
    cuts = [(events.Cut, "node-1", ["node-2", "node-3"]), (events.Cut, "node-2", ["node-3"])]
    assert "vase must wait" in str(film_of((events.Began, "node-1", "vase", PACK, 1), *cuts).failover())


def test_a_users_names_stay_text():
    name = "<u>$a$`{}"
    film = film_of(
        (events.Asked, "node-2", name, "node-1"),
        (events.Accepted, "node-1", name, 0, 1),
        (events.Began, "node-1", name, (0, 0, name), 1),
    )
    html = tabs({name: film.failover(name), "route": film.routing(name)}).html
    assert "<u>" not in html
    assert "mathjax_process" not in html


def test_a_route_counts_only_copies_that_have_the_order():
    film = film_of(
        (events.Accepted, "node-1", "vase", 7, 1),
        (events.Copied, "node-2", PARTITION, 7, 1),
        (events.Copied, "node-2", PARTITION + 1, 8, 1),
        (events.Copied, "node-3", PARTITION, 8, 1),
        (events.Copied, "node-3", PARTITION, 9, 1),
        (events.Copied, "node-1", PARTITION, 9, 2),  # from its heir
    )
    assert captions(film.routing("vase"))[1:] == ["node-3 gets a copy of the journal: that makes 2 of 3 replicas, a majority."]


def test_a_route_does_not_count_more_copies_than_replicas():
    copies = [(events.Copied, node, PARTITION, 8, 1) for node in ("node-2", "node-3", "node-4")]
    film = film_of((events.Attached, "node-4", (), {}), (events.Accepted, "node-1", "vase", 7, 1), *copies)
    assert captions(film.routing("vase"))[-1].startswith("The replicas change")


def test_only_the_first_node_to_suspect_is_said_to_have_pinged():
    suspect = member("node-1", MemberStatus.SUSPECT)
    film = film_of((events.Believed, "node-3", suspect), (events.Believed, "node-2", suspect))
    assert [caption.split()[:2] for caption in captions(film.gossip())[1:-1]] == [["node-3", "pings"], ["node-2", "suspects"]]


def test_a_film_says_why_it_has_nothing_to_show():
    assert "no workflow ran" in str(film_of().failover())
    with pytest.raises(ValueError, match="no submit of 'vase'"):
        film_of().routing("vase")
    with pytest.raises(ValueError, match="async with"):
        Film(LocalCluster(3)).gossip()


def test_tabs_open_on_the_first_figure():
    buttons = ElementTree.fromstring(tabs({"one": table([[1]], "a"), "two": table([[2]], "b")}).html).iter("input")
    assert [(button.tail, button.get("checked")) for button in buttons] == [("one", "checked"), ("two", None)]


@pytest.mark.parametrize("reading_s", [1, 9, 40, 3600])
def test_a_break_for_reading_leaves_room_for_the_suspicion(reading_s):
    times_s = {MemberStatus.ALIVE: 0, MemberStatus.SUSPECT: reading_s, MemberStatus.DEAD: reading_s + 1}
    figure = membership_timeline([events.Believed(at_s, "node-2", member("node-1", status)) for status, at_s in times_s.items()])
    [width] = re.findall(r'width="([\d.]+)%"[^>]*><title>node-1: SUSPECT', figure.html)
    assert float(width) > 5
    assert (f"⋯ {reading_s} s ⋯" in figure.html) == (reading_s > 10)
    assert [record["begin_s"] for record in figure.records] == list(times_s.values())


def test_a_rumour_gains_an_arrow_with_each_hop_and_the_film_opens_on_its_last():
    tellers = {"node-3": "node-4", "node-1": "node-3", "node-2": "node-1"}
    beliefs = [(events.Believed, node, member("node-4"), teller) for node, teller in tellers.items()]
    figure = film_of((events.Attached, "node-4", (member("node-4"),), {}), *beliefs).gossip()
    frames = figure.html.split('<div class="steps-frame">')[1:]
    arrow_counts = [frame.count("ring-walk") / frames[1].count("ring-walk") for frame in frames]
    assert arrow_counts == [0, 1, 2, 3, 0]
    assert captions(figure)[3] == "The news of node-4 reaches node-2. It was told by node-1."
    assert 'data-opens-at="3"' in figure.html


def test_the_lane_of_a_failover_marks_the_kill():
    figure = film_of((events.Began, "node-1", "vase", PACK, 1), (events.ProcessChanged, "node-1", "killed")).failover()
    assert ">killed</text>" in figure.html


def test_the_last_ring_of_gossip_is_that_of_a_running_node():
    film = film_of(
        (events.ProcessChanged, "node-1", "killed"),
        *((events.ProcessChanged, node, state) for node in NODES[1:] for state in ("frozen", "running")),
    )
    assert re.findall(r"A hash ring: [^<]*?as (node-\d) sees", film.gossip().html)[-1] == "node-2"


def test_a_node_that_had_ended_before_the_film_gets_no_lane():
    film = film_of((events.ProcessChanged, "node-2", "frozen"))
    film._events.append(events.ProcessChanged(0, "node-1", "gone"))
    assert drawing.troubled_nodes(film._trace()) == ["node-2"]
