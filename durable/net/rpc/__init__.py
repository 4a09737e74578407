"""Requests to another process, and their responses.

Read in this order: `frames` (the kinds of frame), `peers` (one link to each), `wire` (requests, responses and errors as bytes),
`endpoints` (concurrent requests with deadlines), `client_endpoint` (a client's end of its links), `releases` (which peers are
too old). A `durable.client.desk.Desk` answers the requests, and `durable.net.transports` carries the bytes.
"""
