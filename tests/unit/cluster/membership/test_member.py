"""Claims: what is entered of them, and which one wins."""

from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from durable.address import NodeAddress
from durable.cluster.membership.member import HEARD, Claim, MemberStatus, NodeId, claim_to_record, rank, supersedes

ALIVE, SUSPECT, DEAD, LEFT = MemberStatus
B = NodeId("b")


def claim(status: MemberStatus = ALIVE, incarnation: int = 0, boot: int = 1, origin: str = "a", host: str = "b") -> Claim:
    return Claim(B, NodeAddress(host), boot, incarnation, status, NodeId(origin))


CLAIMS = st.builds(
    claim,
    status=st.sampled_from(MemberStatus),
    incarnation=st.integers(0, 3),
    boot=st.integers(1, 3),
    origin=st.sampled_from(["a", "b", "c"]),
    host=st.sampled_from(["b", "b2"]),
)


def test_claims_rank_by_boot_then_incarnation_then_status() -> None:
    ascending = [
        claim(ALIVE),
        claim(SUSPECT),
        claim(DEAD),
        claim(LEFT),
        claim(ALIVE, incarnation=1),
        claim(DEAD, incarnation=7),
        claim(ALIVE, boot=2),
    ]
    for lesser, greater in pairwise(ascending):
        assert supersedes(greater, lesser)
        assert not supersedes(lesser, greater)


@given(CLAIMS, CLAIMS)
def test_claims_are_totally_ordered_regardless_of_origin(one: Claim, other: Claim) -> None:
    assert supersedes(one, other) + supersedes(other, one) == (rank(one) != rank(other))


@given(st.lists(CLAIMS, min_size=1, max_size=6), st.randoms(use_true_random=False))
@pytest.mark.slow
def test_merging_commutes_is_associative_and_idempotent(claims: list[Claim], random) -> None:  # type: ignore[no-untyped-def]
    """SWIM, section 4.2: whoever hears the same claims, in any order and any number of times, believes the
    same.
    """

    def merge(heard: list[Claim]) -> Claim | None:
        best: Claim | None = None
        for one in heard:
            entered = claim_to_record(one)
            if entered is not None and (best is None or supersedes(entered, best)):
                best = entered
        return best

    shuffled = random.sample(claims, len(claims)) + random.choices(claims, k=3)
    first = merge(claims)
    second = merge(shuffled)
    assert (first is None) == (second is None)
    assert first is None or second is None or rank(first) == rank(second)


def test_death_claimed_by_another_member_is_heard_as_a_suspicion() -> None:
    assert claim_to_record(claim(DEAD, incarnation=4)) == claim(SUSPECT, incarnation=4)


def test_only_the_member_itself_can_say_that_it_left() -> None:
    assert claim_to_record(claim(LEFT, origin="a")) is None
    assert claim_to_record(claim(LEFT, origin="b")) == claim(LEFT, origin="b")


def test_self_accusation_is_ignored() -> None:
    assert claim_to_record(claim(SUSPECT, origin="b")) is None
    assert claim_to_record(claim(DEAD, origin="b")) is None


def test_table_of_heard_claims_covers_every_case() -> None:
    assert set(HEARD) == {(status, by) for status in MemberStatus for by in (True, False)}


@pytest.mark.parametrize("text", ["10.0.0.7:7800", "[::1]:7801", "node-1.example:1"])
def test_an_address_reads_back_as_written(text: str) -> None:
    assert str(NodeAddress.parse(text)) == text


@pytest.mark.parametrize("text", ["", "host", "host:", ":7800", "host:port", "host:70000"])
def test_malformed_address_is_refused_with_an_example(text: str) -> None:
    with pytest.raises(ValueError, match="write it as host:port"):
        NodeAddress.parse(text)
