def greater(a, b):
    """Whether claim `a` wins over claim `b`."""
    first = (a.boot, a.incarnation, a.status, a.address)
    second = (b.boot, b.incarnation, b.status, b.address)
    return first > second
