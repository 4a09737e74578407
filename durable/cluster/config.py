"""`ClusterConfig`: all the settings of a node, in one frozen object.

**How it works.** Make one with the constructor, from a preset (`default`, `lan`), or from the environment (`from_env`):

======================  ============================================================================================
variable                field
======================  ============================================================================================
CLUSTER_NODE_ID         ``node_id``, unique in the cluster
CLUSTER_BIND_HOST       host of ``bind_address``; default 127.0.0.1
CLUSTER_BIND_PORT       port of ``bind_address``; default 7800, the same number for UDP and TCP
CLUSTER_ADVERTISE_HOST  host of ``advertise_address``: where others reach this node, if not where it binds
CLUSTER_SEED_NODES      ``seed_nodes``: host:port,host:port
CLUSTER_SECRET_KEY      ``secret_key``: one secret, or several with commas between them, the one to seal with first
CLUSTER_NAME            ``cluster_name``
CLUSTER_INSECURE        1: ``insecure``
======================  ============================================================================================

**Closed by default.** Anyone who can send a node a packet can take its cluster apart. So a node without a key listens only on the
loopback address: `check_secured` refuses any other. ``insecure`` overrides that, at the price of a warning every minute.
Every user of a machine can reach its loopback address, so ``durable node --data`` needs a key or ``insecure`` there too.

**Limits.** ``replicas``, ``partitions`` and ``virtual_nodes_per_node`` are fixed when a cluster is founded: a node with other
values is refused, and told which.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from ipaddress import ip_address
from typing import Any

from durable.address import NodeAddress
from durable.cluster.membership.joining import SEEDS_MAX
from durable.cluster.membership.member import NAME_CHARS_MAX, NodeId
from durable.cluster.membership.tuning import Tuning
from durable.cluster.replication.tuning import ReplicationTuning
from durable.cluster.routing.partitions import PARTITIONS, PARTITIONS_MAX
from durable.cluster.routing.ring import VIRTUAL_NODES_MAX
from durable.errors import NotSecured
from durable.net.transports.encryption import SECRET_CHARS_MIN, SECRETS_MAX

PORT = 7800
LOOPBACK = NodeAddress("127.0.0.1", PORT)
PRESETS: Mapping[str, Mapping[str, float]] = {"default": {}, "lan": {"gossip_interval": 0.1, "suspect_timeout": 0.5}}
"""How each preset differs from the defaults."""

EXCHANGE_PERIODS = 30
"""The number of gossip intervals between two exchanges of the whole list of members."""


@dataclass(frozen=True)
class ClusterConfig:
    """The settings of one node. Times are in seconds.

    >>> from durable.cluster import ClusterConfig
    >>> config = ClusterConfig("node-3", "127.0.0.1:7802", seed_nodes=["127.0.0.1:7800"])
    >>> config.bind_address.port, config.seed_nodes[0].host, config.suspect_timeout
    (7802, '127.0.0.1', 5.0)

    Raises:
        ValueError: a value is out of range, or ``bind_address`` is a wildcard such as 0.0.0.0 and ``advertise_address`` is not set.
    """

    node_id: NodeId | str
    """The name of this node, unique in the cluster. It determines the node's positions on the ring."""
    bind_address: NodeAddress = LOOPBACK
    """The address on which this node listens: a `NodeAddress` or "host:port". Port 0 lets the system choose."""
    _: KW_ONLY
    seed_nodes: Sequence[NodeAddress] = ()
    """The addresses of the members that this node contacts to join the cluster, each a `NodeAddress` or "host:port". Host names are
    looked up at each attempt. To found a cluster with several nodes, give them all the same list, their own addresses included: the
    cluster begins when all of them are up."""
    advertise_address: NodeAddress | None = None
    """The address at which other nodes reach this one; by default, ``bind_address``. It is required if the node binds a wildcard
    such as 0.0.0.0."""
    secret_key: str | Sequence[str] | None = field(default=None, repr=False)
    """The shared secret from which the cluster derives the keys that encrypt its traffic: random, and at least 16 characters. If
    you give several secrets, the first encrypts, and any of them can decrypt."""
    cluster_name: str = "durable"
    """The name that all nodes of the cluster share. A node drops the packets of a cluster with another name. The encryption keys
    depend on this name too."""
    insecure: bool = False
    """Whether the node may listen beyond this machine without a ``secret_key``. The log then warns every minute."""
    gossip_interval: float = 1.0
    """The seconds between a node's probes: in each interval, it checks that one other member is alive. The other intervals of
    failure detection are derived from this one."""
    suspect_timeout: float = 5.0
    """The least time, in seconds, that a member suspected of being dead has to show that it is alive, before it is declared dead.
    Other nodes take over its partitions sooner, after three gossip intervals of silence."""
    dead_timeout: float = 30.0
    """How many seconds a dead member stays in the list of members. Even after that, it still counts for a while as a voter, that
    is, as one of the nodes that keep replicas."""
    virtual_nodes_per_node: int = 150
    """How many positions each node has on the hash ring. More positions spread the load more evenly. Fixed when the cluster is
    founded."""
    rpc_timeout: float = 30.0
    """How many seconds a caller waits for the cluster's answer, including all retries."""
    replicas: int = 3
    """How many nodes keep a copy of each partition. A write is committed once a majority of them has it. Fixed when the cluster is
    founded."""
    partitions: int = PARTITIONS
    """Into how many partitions the cluster divides its executions, by the hash of their ids. One node owns each partition, and runs
    its executions. Fixed when the cluster is founded."""
    witness: bool = False
    """Whether the node only votes and keeps replicas, and runs no workflows. Add a witness to a cluster of two nodes, so that a
    majority remains when one node fails."""

    def __post_init__(self) -> None:
        set_field = object.__setattr__  # the dataclass is frozen
        set_field(self, "node_id", NodeId(self.node_id))
        set_field(self, "bind_address", _as_address(self.bind_address))
        set_field(self, "seed_nodes", tuple(_as_address(seed) for seed in self.seed_nodes))
        if self.advertise_address is not None:
            set_field(self, "advertise_address", _as_address(self.advertise_address))
        if isinstance(self.secret_key, str):
            set_field(self, "secret_key", tuple(part.strip() for part in self.secret_key.split(",") if part.strip()))
        set_field(self, "secret_key", tuple(self.secret_key or ()) or None)
        self._validate()

    def _validate(self) -> None:
        for name, text in (("node_id", str(self.node_id)), ("cluster_name", self.cluster_name)):
            if not 1 <= len(text) <= NAME_CHARS_MAX:
                raise ValueError(f"{name} is {text!r}; it must be 1 to {NAME_CHARS_MAX} characters")
        maximum_by_field = {"virtual_nodes_per_node": VIRTUAL_NODES_MAX, "partitions": PARTITIONS_MAX, "replicas": 9}
        for name, maximum in maximum_by_field.items():
            if not 1 <= getattr(self, name) <= maximum:
                raise ValueError(f"{name} is {getattr(self, name)}; it must be between 1 and {maximum:,}")
        if not 0 < self.rpc_timeout < float("inf"):
            raise ValueError(f"rpc_timeout is {self.rpc_timeout}; it must be a number of seconds above 0")
        if len(self.seed_nodes) > SEEDS_MAX:
            raise ValueError(f"{len(self.seed_nodes)} seed nodes are too many: a few suffice, {SEEDS_MAX} is the bound")
        if len(self.secrets) > SECRETS_MAX or any(len(secret) < SECRET_CHARS_MIN for secret in self.secrets):
            raise ValueError(
                f"secret_key must be up to {SECRETS_MAX} secrets of at least {SECRET_CHARS_MIN} random characters; "
                f'make one by python -c "import secrets; print(secrets.token_hex(32))"'
            )
        if self.advertise_address is None and _is_wildcard(self.bind_address.host):
            raise ValueError(
                f"bind_address {self.bind_address} is a wildcard, which nobody can connect to: "
                f"say where others reach this node, by advertise_address (CLUSTER_ADVERTISE_HOST)"
            )
        self.tuning()  # its own checks

    # Presets, and the environment

    @classmethod
    def default(cls, node_id: NodeId | str = "node-1", **changes: Any) -> ClusterConfig:
        """Return the default settings. With them, a dead node is noticed within seconds, and each node sends about two packets a
        second to detect failures.

        Args:
            node_id: the node's name.
            **changes: settings that differ from the preset's.
        """
        return cls(node_id=node_id, **changes)

    @classmethod
    def lan(cls, node_id: NodeId | str = "node-1", **changes: Any) -> ClusterConfig:
        """Return settings that notice a dead node ten times as fast as the defaults: ``gossip_interval`` is 0.1 seconds, and
        ``suspect_timeout`` is 0.5. Use them for machines on one local network that are not overloaded.

        Args:
            node_id: the node's name.
            **changes: settings that differ from the preset's.
        """
        return cls(node_id=node_id, **{**PRESETS["lan"], **changes})

    @classmethod
    def from_env(cls, environ: Mapping[str, str] | None = None, **changes: Any) -> ClusterConfig:
        """Read a node's settings from environment variables, such as CLUSTER_NODE_ID and CLUSTER_SEED_NODES. The book's
        configuration reference lists them all.

        Args:
            environ: the variables; by default, those of this process.
            **changes: settings that override the variables.

        Raises:
            ValueError: CLUSTER_NODE_ID is missing, or a value makes no sense; the message names the variable.
        """
        variables = os.environ if environ is None else environ
        fields: dict[str, Any] = {}
        if node_id := variables.get("CLUSTER_NODE_ID"):
            fields["node_id"] = node_id
        bind_host = variables.get("CLUSTER_BIND_HOST", LOOPBACK.host)
        bind_port = variables.get("CLUSTER_BIND_PORT", str(PORT))
        fields["bind_address"] = _address_from_variables("CLUSTER_BIND_HOST and CLUSTER_BIND_PORT", bind_host, bind_port)
        if seeds := variables.get("CLUSTER_SEED_NODES"):
            fields["seed_nodes"] = parse_seeds(seeds)
        fields["secret_key"] = variables.get("CLUSTER_SECRET_KEY") or None
        if cluster_name := variables.get("CLUSTER_NAME"):
            fields["cluster_name"] = cluster_name
        fields["insecure"] = variables.get("CLUSTER_INSECURE", "") == "1"
        fields |= changes
        if advertise_host := variables.get("CLUSTER_ADVERTISE_HOST", ""):
            advertise_port = _as_address(fields["bind_address"]).port  # ``changes`` may have replaced the bind address
            fields.setdefault("advertise_address", NodeAddress(advertise_host, advertise_port))
        if "node_id" not in fields:
            raise ValueError("CLUSTER_NODE_ID is not set, nor node_id (--id): give this node a name that no other has")
        return cls(**fields)

    # Derived values

    @property
    def secrets(self) -> tuple[str, ...]:
        """The secrets in ``secret_key``, beginning with the one that encrypts. Empty if ``secret_key`` is not set."""
        return tuple(self.secret_key or ())

    @property
    def is_open(self) -> bool:
        """Whether the node would listen beyond this machine without a ``secret_key``."""
        return not self.secrets and not is_loopback(self.bind_address.host)

    def check_secured(self) -> None:
        """Raise `NotSecured` if the node would listen beyond this machine without a ``secret_key``, unless ``insecure`` is set."""
        if self.is_open and not self.insecure:
            raise NotSecured(
                f"{self.node_id} would listen on {self.bind_address} without a key: whoever reaches that port could take the "
                f"cluster apart. It did not start. Set CLUSTER_SECRET_KEY (secret_key) to the same random value on every node, "
                f'made by python -c "import secrets; print(secrets.token_hex(32))"; or bind 127.0.0.1; '
                f"or set CLUSTER_INSECURE=1 (insecure) if the network is closed to all others"
            )

    def tuning(self) -> Tuning:
        """The numbers of the membership core."""
        fixed_settings = ("partitions", "replicas", "virtual_nodes_per_node")
        return Tuning(
            interval_s=self.gossip_interval,
            suspect_timeout_s=self.suspect_timeout,
            dead_timeout_s=self.dead_timeout,
            exchange_interval_s=EXCHANGE_PERIODS * self.gossip_interval,
            cluster=self.cluster_name,
            settings={name: str(getattr(self, name)) for name in fixed_settings},
        )

    def replication(self) -> ReplicationTuning:
        """The numbers of the replication core."""
        return ReplicationTuning(
            replicas=self.replicas,
            partitions=self.partitions,
            virtual_nodes_per_node=self.virtual_nodes_per_node,
            gossip_interval_s=self.gossip_interval,
            rpc_timeout_s=self.rpc_timeout,
        )

    def advertised(self, bound: NodeAddress) -> NodeAddress:
        """Return the address at which other nodes reach this one: ``advertise_address`` if that is set, and otherwise the address
        on which it listens. If the port of ``advertise_address`` is 0, the port on which the node listens is used.

        Args:
            bound: the address on which the node listens.
        """
        if self.advertise_address is None:
            return bound
        return NodeAddress(self.advertise_address.host, self.advertise_address.port or bound.port)


def parse_seeds(text: str) -> list[NodeAddress]:
    """``host:port,host:port``. Raises `ValueError`.

    >>> [str(seed) for seed in parse_seeds("10.0.0.7:7800, 10.0.0.8:7800")]
    ['10.0.0.7:7800', '10.0.0.8:7800']
    """
    return [NodeAddress.parse(part) for part in text.split(",") if part.strip()]


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach the host. Names other than localhost are not looked up, and count as reachable by others.

    >>> [is_loopback(host) for host in ("127.0.0.1", "::1", "LocalHost", "0.0.0.0", "node-1.internal")]
    [True, True, True, False, False]
    """
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower().removesuffix(".") == "localhost"


def _is_wildcard(host: str) -> bool:
    try:
        return ip_address(host).is_unspecified
    except ValueError:
        return False


def _as_address(address: NodeAddress | str) -> NodeAddress:
    return NodeAddress.parse(address) if isinstance(address, str) else address


def _address_from_variables(variable_names: str, host: str, port: str) -> NodeAddress:
    try:
        return NodeAddress.parse(f"[{host}]:{port}")
    except ValueError as error:
        raise ValueError(f"{variable_names}: {error}") from error
