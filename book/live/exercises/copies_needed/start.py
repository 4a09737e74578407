def copies_needed(self):
    """Return how many disks must have an entry before it is committed."""
    # self.members are the nodes that keep this journal.
    return 1
