"""Chapter 5: sending a request to another process, and finding the right one.

Read in this order: `frames` (the kinds of frame), `peers` (one link to each), `wire` (requests, responses and errors as
bytes), `endpoints` (concurrent requests with deadlines), `tries` (which node to try next), `remote` (the whole cluster as one
desk), `by_name` (its older methods), `asker` (a client's end of its links). A `durable.desk.desk.Desk` answers the
requests, and `durable.transports` carries the bytes.
"""
