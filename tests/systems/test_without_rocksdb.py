"""Without rocksdict, which has no wheel for the newest Python, only folders are refused.

These tests hide the package. `nox -s without-rocksdb` also runs them on a Python that really lacks it.
"""

import subprocess
import sys
from pathlib import Path

import pytest
from support import postgres_servers

pytestmark = pytest.mark.slow

REMEDY = "pip install '.[rocksdb]'"
SHOP = """
from durable import *
import durable

@durable.function
def double(number: int) -> int:
    return 2 * number

@durable.workflow
async def order(ctx: durable.Context, number: int) -> int:
    return await ctx.call(double, number)

with durable.open(sys.argv[1]) as runtime:
    print(runtime.submit(order, 21).result())
"""
COMMAND = "from durable.cli import main; sys.exit(main())"


def run_without_rocksdict(program, *arguments, folder):
    command = [sys.executable, "-c", f"import sys; sys.modules['rocksdict'] = None\n{program}", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)


@pytest.mark.parametrize("store", ["memory", "postgres"])
def test_a_workflow_runs(store, tmp_path):
    url = "memory:" if store == "memory" else postgres_servers.Schema().url
    process = run_without_rocksdict(SHOP, url, folder=tmp_path)
    assert process.stdout == "42\n", process.stderr


def test_opening_a_folder_names_the_remedy_and_creates_nothing(tmp_path):
    process = run_without_rocksdict(SHOP, "orders.db", folder=tmp_path)
    assert REMEDY in process.stderr.splitlines()[-1]
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "command", ["list --store", "send order-7 address 1 --store", "node --id a --bind 127.0.0.1:0 --insecure --data"]
)
def test_a_command_on_a_folder_names_the_remedy_in_one_line(command, tmp_path: Path):
    for name in ("CURRENT", "IDENTITY"):  # by which the library recognises a store of RocksDB
        (tmp_path / name).touch()
    process = run_without_rocksdict(COMMAND, *command.split(), str(tmp_path), folder=tmp_path)
    [complaint] = process.stderr.splitlines()
    assert REMEDY in complaint
    assert process.returncode != 0
