"""The frames on a node's streams and links. The first byte of each gives its kind.

=========  ======  =====================================================================  ==============================
on         byte    what                                                                   is answered by
=========  ======  =====================================================================  ==============================
stream     ``m``   a packet of the membership core (`durable.membership.messages`)        one of the same kind
stream     ``v``   what does your node see? (anybody may ask, member or not, who has      a `NodeView`, in msgpack
                   the key)
stream     ``h``   the same, with the details that ``durable health`` needs               a `NodeView` with a `Report`
stream     ``d``   a `Dismissal`: an operator takes a node out of the cluster             why not; empty if it has begun
link       ``q``   a request (`durable.rpc.calls`)                                      a frame ``a`` on the same link
link       ``a``   an answer
link       ``c``   the card of a folder's guest (`durable.sharing.host`)                  one with the host's card
link       ``r``   messages of the replication core                                       (by the core, or not)
=========  ======  =====================================================================  ==============================

Datagrams carry packets of the membership core, and nothing else.

Read next: `durable.rpc.peers`.
"""

from __future__ import annotations

MEMBERSHIP, VIEW, HEALTH, DISMISS = b"m", b"v", b"h", b"d"
REQUEST, ANSWER, CARD, REPLICATION = b"q", b"a", b"c", b"r"
