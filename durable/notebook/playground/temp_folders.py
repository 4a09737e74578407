"""Folders for experiments: one that is removed when the notebook ends, and a look into one that nobody runs."""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

from durable.errors import WorkflowNotFound
from durable.journal.journal import Journal, entries
from durable.notebook.playground.child_process import kill_all
from durable.storage import STAND_INS, open_read_only
from durable.storage.environment_keys import environment_keyring
from durable.storage.memory import InMemoryStore
from durable.storage.queries import NodeStorage, decrypted
from durable.world import IN_BROWSER


class TemporaryPath(str):
    """A path that does not show where it is, so that two runs of a notebook look alike."""

    def __repr__(self) -> str:
        return f"<folder {Path(self).name}>"


class TabDisk(InMemoryStore):
    """Stands in for a folder in a browser, which has no RocksDB."""

    def close(self) -> None:
        """Keep everything for whoever opens it next."""


def temporary_folder(name: str = "durable-data") -> str:
    """Return the path for a new store, for `durable.open` or `start_worker`. It is removed when the notebook ends.

    Args:
        name: the last part of the path.
    """
    parent = tempfile.mkdtemp(prefix="durable-demo-")
    atexit.register(_remove, parent, os.getpid())
    path = TemporaryPath(Path(parent, name))
    if IN_BROWSER:
        STAND_INS[path] = TabDisk()
    return path


def remove_folder(path: str) -> None:
    """Remove a `temporary_folder` now, without waiting for the notebook's end."""
    shutil.rmtree(Path(path).parent, ignore_errors=True)


def _remove(folder: str, owner: int) -> None:
    if os.getpid() == owner:  # and not a fork of it
        kill_all()
        shutil.rmtree(folder, ignore_errors=True)


def read_journal(store: str | os.PathLike[str], workflow_id: str) -> Journal:
    """Read the journal of an execution from a folder's files, whether or not a process has it open. No workflow runs.

    Raises `WorkflowNotFound`.

    Args:
        store: the folder.
        workflow_id: the execution's id.
    """
    with closing(STAND_INS.get(os.fspath(store)) or open_read_only(store)) as files:
        storage = NodeStorage(decrypted(files, environment_keyring()))
        row = storage.status(workflow_id)
        if row is None:
            raise WorkflowNotFound(f"there is no execution with the id {workflow_id!r}")
        return entries(storage.rows(workflow_id, row.incarnation, row.run), storage.attempts(workflow_id, row.incarnation, row.run))
