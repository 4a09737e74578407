"""`NodeAddress`: where a process listens, and how much fits into one datagram to it."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

DATAGRAM_BYTES_MAX = 1_280 - 40 - 8
"""The minimum MTU of IPv6, less the IPv6 and UDP headers."""


class NodeAddress(Struct, frozen=True, order=True, array_like=True):
    """The host and port on which a node listens. The node uses the same port number for UDP and TCP.

    >>> from durable.cluster import NodeAddress
    >>> str(NodeAddress("10.0.0.7", 7800)), str(NodeAddress.parse("[::1]:7801"))
    ('10.0.0.7:7800', '[::1]:7801')
    """

    host: Annotated[str, Meta(min_length=1, max_length=255)]
    """The node's host name or IP address."""
    port: Annotated[int, Meta(ge=0, le=65535)] = 7800
    """The port on which the node listens, for both UDP and TCP."""

    @classmethod
    def parse(cls, text: str) -> NodeAddress:
        """Return the address that a text such as "10.0.0.7:7800" stands for. Raises `ValueError` if it is malformed.

        Args:
            text: ``host:port`` or ``[ipv6]:port``.
        """
        host, colon, port = text.strip().rpartition(":")
        host = host.removeprefix("[").removesuffix("]")
        if not (colon and host and port.isdecimal() and int(port) <= 65535):
            raise ValueError(f"{text!r} is not an address; write it as host:port, for example 10.0.0.7:7800")
        return cls(host, int(port))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
