"""The members' addresses from this node's last run, so that it finds them even if its seeds are out of date.

**Why it exists.** A list of seeds is written once, but nodes come and go. After a restart of the whole cluster, a node whose seeds
have all left would wait for ever, or the cluster would come back as two halves that don't know each other.

**How it works.** One row in the node's store holds the address of each member, and is rewritten when one changes. The node asks
these addresses as well as its seeds. It stops asking an address once the row has lost it, as when its member is found elsewhere.

=========================================  =========================
a name that was heard of                   its address is
=========================================  =========================
a member, alive, suspected, or found dead  kept, the newest
stopped, and still in the voter set        kept
left for good                              forgotten
no longer a member, in the voter set       kept: it is expected back
neither                                    forgotten
=========================================  =========================

**Limits.** `REMEMBERED_MAX` addresses, those of voters first. A node on a copied folder calls the original of each member that it
has not found elsewhere, so only another key keeps the two apart for certain.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence

import msgspec

from durable.address import NodeAddress
from durable.cluster.membership.joining import SEEDS_MAX
from durable.cluster.membership.member import Member, MemberStatus, NodeId
from durable.journal.keys import NODE
from durable.ports import Batch

KEY = NODE + b"remembered"
REMEMBERED_MAX = 32
"""A few are enough, because any member that lets a node in gives it the whole list."""

_decode = msgspec.msgpack.Decoder(dict[NodeId, NodeAddress]).decode
_encode = msgspec.msgpack.Encoder(order="sorted").encode


class Remembered:
    """The addresses that the node ``me`` remembers. ``row`` is the stored row, if any, and ``write`` stores a new one."""

    def __init__(self, me: NodeId, row: bytes | None, write: Callable[[Batch], object]) -> None:
        self._me = me
        self._write = write
        self._address_by_node: dict[NodeId, NodeAddress] = {} if row is None else _decode(row)

    def addresses_to_ask(self, seeds: Sequence[NodeAddress]) -> list[NodeAddress]:
        """Return the addresses to ask: the seeds, then as many remembered ones as fit."""
        distinct_addresses = list(dict.fromkeys((*seeds, *self._address_by_node.values())))
        return distinct_addresses[: max(len(seeds), SEEDS_MAX)]

    def update(self, members: Iterable[Member], voters: Collection[NodeId]) -> None:
        """Take note of new members or a new voter set. ``voters`` is empty if no voter set is known."""
        addresses = {node: address for node, address in self._address_by_node.items() if node in voters or not voters}
        for member in members:
            if member.status is MemberStatus.LEFT and member.node_id not in voters:
                addresses.pop(member.node_id, None)
            elif member.node_id != self._me:
                addresses[member.node_id] = member.address
        nodes_voters_first = sorted(addresses, key=lambda node: (node not in voters, node))
        addresses = {node: addresses[node] for node in nodes_voters_first[:REMEMBERED_MAX]}
        if addresses != self._address_by_node:
            self._address_by_node = addresses
            self._write([(KEY, _encode(addresses))])
