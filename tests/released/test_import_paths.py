"""Every released module path (listed in ``modules.txt``) imports, and stored failures keep naming those paths."""

import importlib
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

import durable
from durable._moved import MOVED, new_name
from durable.address import NodeAddress
from durable.cluster import MemberStatus
from durable.journal import failures
from durable.journal.entries import Failure
from durable.notebook import ProcessGone

RELEASED = Path(__file__).with_name("modules.txt").read_text().split()
SOURCE = Path(durable.__file__).parent


def test_every_released_path_gives_the_module_itself():
    for name in RELEASED:
        if name == "durable.storage.leveldb" and not importlib.util.find_spec("plyvel"):
            continue
        module = importlib.import_module(name)
        assert module is sys.modules[new_name(name) or name]
        assert module.__name__ == module.__spec__.name == (new_name(name) or name)


@pytest.mark.parametrize(
    "program",
    [
        "from durable.desk import face; assert face.__name__ == 'durable.client.base'",
        "from durable.replication import *; assert (Roster, ROSTER) == (VoterSet, VOTER_SET_PARTITION)",
        "import durable.rpc.remote; durable.rpc.remote.RemoteDesk",
        "import durable; durable.membership.NodeAddress",
        "from durable.copies import messages, rows; from durable.runtime import opening",
        "from durable.playground import workers; from durable.notebook import Worker; assert Worker is workers.Worker",
    ],
)
def test_an_old_path_works_as_the_first_import(program):
    subprocess.run([sys.executable, "-c", program], check=True)


def test_no_old_path_hides_a_module_of_today():
    today = [".".join(path.relative_to(SOURCE.parent).with_suffix("").parts) for path in SOURCE.rglob("*.py")]
    today = [name.removesuffix(".__init__") for name in today]
    assert [name for name in today if new_name(name)] == []
    assert {f"durable.{name}" for name in MOVED.values()} <= set(today)


def test_a_path_that_never_existed_is_an_error():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("durable.desk.nothing")


def test_a_failure_is_stored_under_the_released_paths_and_read_from_them():
    error = ProcessGone("the worker has ended")
    error.peer, error.status = NodeAddress("10.0.0.7", 7800), MemberStatus.DEAD
    stored = msgspec.json.encode(failures.record(error))
    record = msgspec.json.decode(stored, type=Failure)
    assert record.module == "durable.playground.pipe"
    assert b"durable.membership.member:NodeAddress" in record.attributes_json
    assert b"durable.membership.member:MemberStatus" in record.attributes_json
    again = failures.rebuild(record)
    assert isinstance(again, ProcessGone)
    assert (again.peer, again.status) == (error.peer, error.status)
