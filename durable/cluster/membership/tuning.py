"""The settings of membership. The remaining timeouts are derived from ``interval_s``."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING

from durable.cluster.membership.messages import PACKET_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Mapping

NO_SETTINGS: Mapping[str, str] = MappingProxyType({})


@dataclass(frozen=True, kw_only=True)
class Tuning:
    """A cluster's membership settings. All times are in seconds and must be positive.

    >>> Tuning(interval_s=0.1, suspect_timeout_s=0.5).gossip_tick_s     # the LAN preset
    0.02

    Raises:
        ValueError: a number is out of range.
    """

    interval_s: float = 1.0
    """The protocol period, in which each member probes one other."""
    suspect_timeout_s: float = 5.0
    """The minimum time that a suspect has to refute. The maximum is three times this."""
    dead_timeout_s: float = 30.0
    """How long a dead member stays in the list, and is still told that it is thought dead."""
    exchange_interval_s: float = 30.0
    """How often a member exchanges whole lists with a random peer, and tries to reach one that is believed dead."""
    helpers: int = 3
    """k: how many members are asked to probe for us."""
    gossip_fanout: int = 3
    """How many members receive each extra round of gossip."""
    packet_bytes_max: int = PACKET_BYTES_MAX
    """The maximum size of a datagram before encryption."""
    members_max: int = 4_096
    """The size of the member list at which newcomers are refused. It also limits the number of tombstones."""
    cluster: str = "durable"
    """The cluster's name. Packets with a different name are dropped."""
    settings: Mapping[str, str] = field(default_factory=lambda: NO_SETTINGS)
    """Values that must be the same on every member. A node with different ones is refused, and told which differ."""
    lifeguard: bool = True
    """False gives plain SWIM, for comparison: no local health, nacks, confirmed suspicion, buddy claims or stall rule."""

    def __post_init__(self) -> None:
        for name in ("interval_s", "suspect_timeout_s", "dead_timeout_s", "exchange_interval_s"):
            if not 0 < getattr(self, name) < float("inf"):
                raise ValueError(f"{name} is {getattr(self, name)}; it must be a number of seconds above 0")
        for name in ("helpers", "gossip_fanout", "members_max"):
            if getattr(self, name) < 1:
                raise ValueError(f"{name} is {getattr(self, name)}; it must be at least 1")
        if not 512 <= self.packet_bytes_max <= 65_000:
            raise ValueError(f"packet_bytes_max is {self.packet_bytes_max}; it must be between 512 and 65,000")

    @property
    def probe_timeout_s(self) -> float:
        """How long a direct ping may take before helpers are asked: half a period, which leaves them the
        other half.
        """
        return self.interval_s / 2

    @property
    def nack_timeout_s(self) -> float:
        """How long a helper waits before it sends a nack: 80% of the time that the prober allows it, as in Lifeguard."""
        return 0.8 * self.probe_timeout_s

    @property
    def gossip_tick_s(self) -> float:
        """The pause between extra gossip packets while news is pending: 200 ms of a 1 s period."""
        return self.interval_s / 5

    @property
    def stall_s(self) -> float:
        """A member that wakes later than this has stalled: a quarter of a period, or half the time that a peer has to answer."""
        return self.interval_s / 4
