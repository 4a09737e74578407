"""The nodes of one key, and how many of 100,000 keys move when a node joins."""

from collections import Counter

from durable.cluster.membership import NodeId
from durable.cluster.routing.ring import HashRing

ring = HashRing(virtual_nodes_per_node=150)
for name in ("node-1", "node-2", "node-3"):
    ring.add_node(NodeId(name))
print("workflow-123:", ring.get_nodes("workflow-123", count=3))

keys = [f"workflow-{number}" for number in range(100_000)]
before = [ring.get_node(key) for key in keys]
ring.add_node(NodeId("node-4"))
after = [ring.get_node(key) for key in keys]
pairs = zip(before, after, strict=True)
moved = Counter((old, new) for old, new in pairs if old != new)
print(f"moved: {moved.total() / len(keys):.1%} of the keys")
for (old, new), count in sorted(moved.items()):
    print(f"    from {old} to {new}: {count:,}")
