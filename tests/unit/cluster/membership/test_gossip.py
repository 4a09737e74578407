"""The queue: a budget of rides, the least travelled first, and only the greatest claim about each."""

from __future__ import annotations

import math

import pytest

from durable.address import NodeAddress
from durable.cluster.membership.gossip import GossipQueue, retransmit_limit
from durable.cluster.membership.member import Claim, MemberStatus, NodeId
from durable.cluster.membership.messages import claim_bytes

ALIVE, SUSPECT, DEAD, LEFT = MemberStatus


def claim(about: str, status: MemberStatus = ALIVE, incarnation: int = 0, origin: str = "z") -> Claim:
    return Claim(NodeId(about), NodeAddress(about), 1, incarnation, status, NodeId(origin))


def queue_of(*claims: Claim) -> GossipQueue:
    queue = GossipQueue()
    for one in claims:
        queue.add(one)
    return queue


@pytest.mark.parametrize("members", [1, 2, 5, 50, 1000])
def test_the_budget_grows_with_the_logarithm(members: int) -> None:
    """SWIM, section 4.1: each update is passed on lambda log n times; here lambda is 3, with the natural
    logarithm.
    """
    assert retransmit_limit(members) == math.ceil(3 * math.log(members + 1))


def test_claim_is_sent_as_often_as_its_budget_allows_and_no_more() -> None:
    queue = queue_of(claim("a"))
    rides = [len(queue.take(1000, ride_limit=4)) for _ in range(9)]
    assert rides == [1, 1, 1, 1, 0, 0, 0, 0, 0]
    assert len(queue) == 0


def test_least_sent_claim_goes_first_and_the_newest_breaks_ties() -> None:
    a = claim("a")
    b = claim("b")
    c = claim("c")
    queue = queue_of(a, b)
    assert queue.take(claim_bytes(a), ride_limit=9) == (b,)
    assert queue.take(claim_bytes(a), ride_limit=9) == (a,)
    queue.add(c)
    assert queue.take(10_000, ride_limit=9) == (c, b, a)


def test_claim_that_does_not_fit_stays_queued() -> None:
    big = claim("x" * 60)
    small = claim("s")
    queue = queue_of(small, big)
    assert queue.take(claim_bytes(small), ride_limit=1) == (small,)
    assert queue.take(claim_bytes(big) - 1, ride_limit=1) == ()
    assert queue.take(claim_bytes(big), ride_limit=1) == (big,)


def test_claim_already_in_the_packet_is_not_added_again() -> None:
    a = claim("a")
    queue = queue_of(a)
    assert queue.take(1000, ride_limit=1, without=(a,)) == ()
    assert queue.take(1000, ride_limit=1) == (a,)


def test_queue_keeps_only_the_highest_ranking_claim_about_a_member() -> None:
    queue = queue_of(claim("a", SUSPECT), claim("a", ALIVE, 1), claim("a", DEAD))
    assert queue.take(1000, ride_limit=9) == (claim("a", ALIVE, 1),)
    assert NodeId("a") in queue
    assert NodeId("b") not in queue


def test_suspicions_from_different_accusers_are_queued_separately() -> None:
    accusations = [claim("a", SUSPECT, origin=origin) for origin in "xyz"]
    queue = queue_of(*accusations, accusations[0])
    assert sorted(one.origin for one in queue.take(1000, ride_limit=9)) == ["x", "y", "z"]
    queue.add(claim("a", DEAD, origin="x"))
    assert queue.take(1000, ride_limit=9) == (claim("a", DEAD, origin="x"),)


def test_death_claims_from_different_origins_are_queued_once() -> None:
    queue = queue_of(claim("a", DEAD, origin="x"), claim("a", DEAD, origin="y"))
    assert queue.take(1000, ride_limit=9) == (claim("a", DEAD, origin="y"),)
