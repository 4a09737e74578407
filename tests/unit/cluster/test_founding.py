"""Whom a list of seeds means, however it is spelled: oneself, members, or somebody who is missing."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from durable.address import NodeAddress
from durable.cluster.founding import Founding, Seed, look_up
from durable.cluster.membership.member import NodeId
from durable.errors import JoinRejected

NAMES = {
    "node-1.internal": ["10.0.0.1"],
    "node-2.internal": ["10.0.0.2"],
    "localhost": ["::1", "127.0.0.1"],
}


@pytest.fixture(autouse=True)
def name_server(monkeypatch: pytest.MonkeyPatch) -> None:
    async def getaddrinfo(loop: Any, host: str, port: int) -> list[Any]:
        if host.lower() not in NAMES:
            host.encode("idna")
            raise OSError(f"no such name: {host}")
        return [(None, None, None, "", (address, port)) for address in NAMES[host.lower()]]

    monkeypatch.setattr(asyncio.BaseEventLoop, "getaddrinfo", getaddrinfo)


class Told:
    """A founding whose core notes what is asked of it."""

    def __init__(self, me: str, *, ran_alone: bool = False) -> None:
        self.asked: list[Any] = []
        self.core = SimpleNamespace(
            voter_set=None,
            found_cluster=lambda now, seeds, founders: self.asked.append((seeds, founders)),
            ask_in=lambda now: self.asked.append("let me in"),
        )
        log: Any = self
        self.founding = Founding(log, NodeAddress.parse(me), ran_alone=ran_alone, witness=False)

    def call_core(self, what: Any) -> None:
        what(0.0)

    def begin(self, *seeds: str, **members: str) -> list[Any]:
        async def run() -> None:
            self.founding.begin([await look_up(NodeAddress.parse(seed)) for seed in seeds], by_address(members))

        asyncio.run(run())
        return self.asked


def by_address(members: dict[str, str]) -> dict[NodeAddress, NodeId]:
    return {NodeAddress.parse(address): NodeId(name) for name, address in members.items()}


BY_NAME = {"a": "node-1.internal:7800", "b": "node-2.internal:7800"}
BY_NUMBER = {"a": "10.0.0.1:7800", "b": "10.0.0.2:7800"}


@pytest.mark.parametrize(
    ("seeds", "members"),
    [(BY_NAME, BY_NAME), (BY_NAME, BY_NUMBER), (BY_NUMBER, BY_NUMBER)],
    ids=["names advertised", "names given, numbers advertised", "numbers"],
)
def test_seed_matches_a_member_by_its_written_or_resolved_address(seeds: dict[str, str], members: dict[str, str]) -> None:
    for me in members.values():
        assert Told(me).begin(*seeds.values(), **members) == [(tuple(members.values()), ("a", "b"))]


def test_ip_addresses_are_compared_by_value_not_by_spelling() -> None:
    told = Told("[fd00::1]:1")
    members = {"a": "[fd00::1]:1", "b": "[fd00:0:0::2]:1"}
    assert told.begin("[FD00:0::1]:1", "[fd00::2]:1", **members) == [(("[fd00::1]:1", "[fd00:0:0::2]:1"), ("a", "b"))]


def test_a_seed_is_a_member_at_any_address_of_its_name_in_any_letter_case() -> None:
    """Many systems look up ::1 first for localhost, and a node that was told to bind 127.0.0.1 is not there."""
    members = {"a": "127.0.0.1:1", "b": "[::1]:2", "c": "node-1.internal:3"}
    told = Told("127.0.0.1:1")
    assert told.begin("localhost:1", "LOCALHOST:2", "Node-1.Internal.:3", **members) == [(tuple(members.values()), ("a", "b", "c"))]


def test_two_addresses_of_one_member_count_as_one_founder() -> None:
    told = Told("10.0.0.1:7800")
    assert told.begin("10.0.0.1:7800", *BY_NAME.values(), **BY_NUMBER) == [(tuple(BY_NUMBER.values()), ("a", "b"))]


def test_a_founder_that_is_missing_is_named_as_in_the_list() -> None:
    told = Told(BY_NAME["a"])
    here = {"a": BY_NAME["a"]}
    assert told.begin(*BY_NAME.values(), "unknown.internal:1", "a..b:1", **here) == []
    why = told.founding.waits_for(by_address(here)) or ""
    assert why.endswith("missing: node-2.internal:7800, unknown.internal:1, a..b:1")


def test_node_missing_from_the_seed_list_asks_to_join_instead_of_founding() -> None:
    assert Told("node-3.internal:7800").begin(*BY_NAME.values(), **BY_NAME) == ["let me in"]


@pytest.mark.parametrize("me", ["node-1.internal:7800", "10.0.0.1:7800"])
def test_a_store_that_ran_alone_founds_where_the_only_seed_is_itself(me: str) -> None:
    assert Told(me, ran_alone=True).begin("node-1.internal:7800", a=me) == [((), ())]
    with pytest.raises(JoinRejected, match="ran without a cluster"):
        Told(me, ran_alone=True).begin(*BY_NAME.values(), a=me)


def test_a_lone_seed_whose_name_comes_to_mean_the_node_itself_founds_nothing() -> None:
    told = Told("10.0.0.1:7800")
    told.begin("all-nodes.internal:7800", a="10.0.0.1:7800")
    seed = Seed(NodeAddress("all-nodes.internal", 7800), (NodeAddress("10.0.0.1", 7800),))
    told.founding.update_seeds((seed,), by_address({"a": "10.0.0.1:7800"}))
    assert told.asked == ["let me in"]
