"""Checks which node a store belongs to, before its node contacts any other.

**Why it exists.** The other nodes know a node by its name together with its disk. If the folder of ``node-a`` is started as
``node-b``, its votes are lost, and its replicas belong to no node. That happens easily: a host is renamed, a container gets a new
host name on its old volume, two volumes are swapped.

=========================================  ===================================================================================
the store                                  may be started
=========================================  ===================================================================================
holds nothing of a cluster                 under any name: `durable.open` made it, or its node has not joined yet
belongs to a node, and has its name        under that name only
belongs to a node, lacks its name (0.1.0)  under the name by which the newest voter set, or a replica, knows the disk; if none
                                           does, under any name
belonged to a node that has left           under any name: other nodes hold all that it held
=========================================  ===================================================================================

**Limits.** A folder that was copied has the same name and the same disk id as the original. Only its peers can tell whether it is
out of date.
"""

from __future__ import annotations

import logging
from collections.abc import Collection

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import PREFIX
from durable.cluster.replication.node_replicas import Replication
from durable.errors import JoinRejected
from durable.journal.keys import NODE, STORE_ID
from durable.ports import Entropy, Store
from durable.storage.diskstore import on_disk
from durable.storage.folder import distrusted

STORE_ID_BYTES = 16
NAME_KEY = NODE + b"name"
INODE_KEY = NODE + b"inode"

log = logging.getLogger("durable")


def store_id(store: Store, entropy: Entropy) -> bytes:
    """Return the id by which the other nodes know this folder. A folder that was lost and made again has a new id, and its votes do
    not count. The same is true of a folder that was marked after a failed fsync.
    """
    original_id = store.get(STORE_ID)
    if original_id is None:
        original_id = entropy.random_bytes(STORE_ID_BYTES)
        store.write([(STORE_ID, original_id)])
        store.sync()
    disk = on_disk(store)
    replacement_id = distrusted(disk.folder) if disk else None
    return replacement_id or original_id


def claim(store: Store, core: Replication) -> None:
    """Record that the store belongs to ``core``'s node. Raises `JoinRejected`, and changes nothing, if it belongs to another
    node."""
    me = core.shared.me
    stored_name = store.get(NAME_KEY)
    has_cluster_rows = next(iter(store.scan(PREFIX)), None) is not None
    if has_cluster_rows:
        store_ids = {core.shared.store_id, store.get(STORE_ID)}
        owner_names = [NodeId(stored_name.decode())] if stored_name is not None else node_names_of(store_ids, core)
        if owner_names and me not in owner_names:
            disk = on_disk(store)
            folder = disk.folder if disk else "this store"
            owner = owner_names[0]
            raise JoinRejected(
                f"{folder} belongs to {owner}: start it with --id {owner} (node_id). Nothing was touched. If {me} is a new "
                "node, give it an empty folder"
            )
    if stored_name != me.encode():
        store.write([(NAME_KEY, me.encode())])
        store.sync()


def warn_if_copied(store: Store, core: Replication) -> None:
    """Warn, once, if the folder was copied since its node last ran. That is all: moving a folder to another disk looks the same."""
    disk = on_disk(store)
    if disk is None:
        return
    stored_inode = store.get(INODE_KEY)
    inode = b"%d" % disk.folder.stat().st_ino
    if stored_inode != inode:
        store.write([(INODE_KEY, inode)])
    was_copied = stored_inode not in (None, inode)
    if was_copied and core.voter_set is not None and len(core.voter_set.voters) > 1:
        log.warning(
            "%s is a copy of the folder that %s last ran on. That is fine if it was moved. If it is a backup or a clone, stop the "
            "node, and start it on an empty folder: it may have forgotten what it acknowledged. Keep the copy, which `durable "
            "recover` needs if the other nodes have lost their disks too",
            disk.folder,
            core.shared.me,
        )


def release(store: Store) -> None:
    """Forget the store's node, which has left for good: other nodes hold all that it held. The next node on the folder may have any
    name."""
    store.write([(NAME_KEY, None)])


def node_names_of(store_ids: Collection[bytes | None], core: Replication) -> list[NodeId]:
    """Return the names of these disks in the newest voter set, or else in the newest replica that knows any of them."""
    voter_sets = [core.voter_set.voters] if core.voter_set is not None else []
    ready_replicas = [replica for replica in core.replicas.values() if replica.has_base]
    ready_replicas.sort(key=lambda replica: -replica.generation)
    replica_sets = [replica.members for replica in ready_replicas]
    for store_id_by_node in [*voter_sets, *replica_sets]:
        if names := [node for node, member_store_id in store_id_by_node.items() if member_store_id in store_ids]:
            return names
    return []
