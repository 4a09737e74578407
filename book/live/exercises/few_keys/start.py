from durable.cluster.routing.ring import hash_of


def owner(key, nodes):
    """Return which of the nodes owns the key."""
    return nodes[hash_of(key) % len(nodes)]
