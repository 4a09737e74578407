"""The library's branches for macOS. On Linux, the programs here run on a Python that imitates it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from support.child_processes import child, output_of

from durable.os_compat import LINUX

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.name == "nt", reason="Windows cannot imitate macOS")]


@pytest.fixture(autouse=True)
def on_a_mac(monkeypatch: pytest.MonkeyPatch) -> None:
    if LINUX:
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("like_macos")), prepend=os.pathsep)


SYNCING = """
    import errno, fcntl, sys
    from durable.errors import StoreError
    from durable.storage import RocksDBStore
    store, engines_sync = RocksDBStore.open(sys.argv[1]), RocksDBStore._sync

    def control(descriptor, command):
        print("drive" if command == fcntl.F_FULLFSYNC else command)
        if sys.argv[2]:
            raise OSError(getattr(errno, sys.argv[2]), "as told")

    fcntl.fcntl, RocksDBStore._sync = control, lambda self: (engines_sync(self), print("engine"))
    store.on_sync_failed = lambda error: print("distrusted")
    for _ in range(2):
        try:
            store.write([(b"k", b"v")])
            store.sync()
            print("acknowledged")
        except StoreError:
            print("refused")
"""


@pytest.mark.parametrize(
    ("error", "events"),
    [
        ("", "engine drive acknowledged " * 2),
        ("ENOTSUP", "engine drive acknowledged " * 2),
        ("EIO", "engine drive distrusted refused refused"),
    ],
    ids=["a good drive", "a file system without a full sync", "a failing drive"],
)
def test_a_write_is_acknowledged_after_the_drive_has_emptied_its_cache(error: str, events: str, tmp_path: Path) -> None:
    assert output_of(SYNCING, tmp_path, error).split() == events.split()


NAMED = """
    import socket, sys
    socket.gethostname = lambda: sys.argv[2]
    import durable
    with durable.open(sys.argv[1]) as orders:
        orders.list()
        print(orders.host.machine, flush=True)
        if sys.argv[2] == "at-home":
            input()
"""


def test_a_guest_finds_its_host_after_the_network_has_renamed_the_machine(tmp_path: Path) -> None:
    with child(NAMED, tmp_path, "at-home") as host:
        assert host.line() == "at-home"
        assert output_of(NAMED, tmp_path, "in-a-cafe").split() == ["at-home"]


LIMITED = """
    import os, resource, sys
    from durable.storage import open_store
    resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[2]), resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    store, opened = open_store(sys.argv[1]), []
    try:
        while len(opened) < 1_000:
            opened.append(os.dup(0))
    except OSError:
        pass
    print(len(opened))
    os._exit(sys.stdout.flush() or 0)
"""


def test_opening_a_store_raises_the_default_limit_of_open_files_and_no_other(tmp_path: Path) -> None:
    assert int(output_of(LIMITED, tmp_path, 256)) == 1_000
    assert int(output_of(LIMITED, tmp_path, 300)) < 300
