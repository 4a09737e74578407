"""Bytes between processes, and who gets in.

Read in this order: `encryption` (what makes a packet one of ours), `replay_window` (why it counts only once), `udp` (datagrams),
`framing`, `tcp` and `links` (streams), `file_descriptors` (room for members), `refusal_log` (logging who was turned away),
`hostnames` (DNS), `sockets` (all of it as one `durable.ports.Transport`). `local_listener` and `local_auth` connect the processes
that share a folder.
"""
