"""Chapter 4, the edges: bytes between processes, and who gets in.

Read in this order: `seal` (what makes a packet one of ours), `windows` (why it counts only once), `udp` (datagrams), `framing`,
`tcp` and `links` (streams), `descriptors` (room for members), `refusals` (logging who was turned away), `hostnames` (DNS),
`sockets` (all of it as one `durable.ports.Transport`). `door` and `keyed` connect the processes that share a folder.
"""
