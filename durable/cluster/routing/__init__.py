"""Which node a key belongs to. Pure: nothing here waits or sends.

Read `ring` first, then `partitions`, `placement` and `router`.
"""
