from durable.cluster.routing.ring import hash_of


def owner(key, nodes):
    """Return which of the nodes owns the key."""
    return max(nodes, key=lambda node: hash_of(f"{node} {key}"))
