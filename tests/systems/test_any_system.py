"""What must hold on every system, with real processes. `nox -s wine` runs this on Windows."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.child_processes import child

import durable
from durable import os_compat
from durable.cluster import LocalCluster
from durable.cluster.local import parent
from durable.errors import StoreError, StoreLocked
from durable.storage import open_store
from durable.ui.formatting import moment

pytestmark = pytest.mark.slow

HERE = Path(__file__).parent
PATIENCE_S = 300
"""Under Wine on a busy machine, starting one process can take a minute."""


def test_an_order_survives_a_kill_and_then_the_death_of_its_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    folder = "orders é 注文.db"
    program = (HERE / "order.py").read_text("utf8")

    def command(*words: str) -> str:
        return subprocess.check_output([sys.executable, "-m", "durable", *words, "--store", folder], timeout=PATIENCE_S).decode()

    with child(program, folder) as first:
        assert first.line() == "waiting"
    assert "支払い for order-7" in command("journal", "order-7", "--json")
    with ExitStack() as running:
        host = running.enter_context(child(program, folder))
        assert host.line() == "waiting"
        guest = running.enter_context(child(program, folder))
        assert guest.line() == "waiting"
        with pytest.raises(StoreLocked):
            open_store(folder)
        host.kill()
        command("send", "order-7", "approval", "true")
        assert guest.line() == "done"
        assert guest.process.wait(PATIENCE_S) == 0
    assert Path("effects.txt").read_text().split() == ["charge", "ship"]
    assert {path.name for path in tmp_path.iterdir()} == {folder, "effects.txt"}


def test_a_cluster_finishes_an_order_whose_owner_was_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(HERE)
    monkeypatch.setattr(parent, "START_S", PATIENCE_S)

    def charges() -> int:
        return Path("effects.txt").read_text().split().count("charge")

    async def main() -> None:
        async with asyncio.timeout(PATIENCE_S), LocalCluster(3, app="order", rpc_timeout=30.0) as cluster:
            handle = await cluster.submit("process_order", "order-7", "order-7")
            while await handle.status() is not durable.Status.WAITING:
                await asyncio.sleep(0.05)
            before = charges()
            await cluster.kill(cluster.owner("order-7"))
            await handle.send("approval", True)
            assert await handle.result() == "done"
            assert charges() == before

    asyncio.run(main())


ECHO = """
import os, sys, durable.os_compat
pipe = durable.os_compat.inherited_pipe()
for line in durable.os_compat.take_stdin():
    os.write(pipe, line)
"""


@pytest.mark.parametrize("for_database", [False, True], ids=["the default loop", "a selector loop"])
def test_a_child_answers_through_its_pipe_except_while_it_is_paused(for_database: bool) -> None:
    async def main() -> None:
        ours, theirs = os.pipe()
        process = await os_compat.start_python("-c", ECHO, stdin=subprocess.PIPE, pipe=theirs)
        os.close(theirs)
        heard, close = await os_compat.read_pipe(ours)
        assert process.stdin is not None
        try:
            process.stdin.write(b"\x1a\r one\n")
            assert await heard.readline() == b"\x1a\r one\n"
            os_compat.set_paused(process, True)
            process.stdin.write(b"two\n")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(heard.readline(), 0.3)
            os_compat.set_paused(process, False)
            assert await heard.readline() == b"two\n"
        finally:
            process.kill()
        assert await process.wait() != 0
        assert await heard.read() == b""
        close()

    os_compat.run(asyncio.wait_for(main(), PATIENCE_S), for_database=for_database)


PARENT = """
    import os, subprocess, sys
    code = f"import time, durable.os_compat as s; s.die_with_parent({os.getpid()}); print('ready', flush=True); time.sleep(600)"
    subprocess.run([sys.executable, "-c", code], stdout=sys.stdout)
"""


def test_a_child_ends_with_its_parent() -> None:
    with child(PARENT) as started:
        assert started.line() == "ready"
        started.process.kill()
        started.process.communicate(timeout=PATIENCE_S)  # the child holds these pipes too


STOPPED = """
    import asyncio, signal, durable.os_compat

    async def main():
        heard = asyncio.Queue()
        durable.os_compat.on_stop_signals(lambda: heard.put_nowait("stop"))
        for number in durable.os_compat.STOP_SIGNALS:
            signal.raise_signal(number)
            print(await heard.get(), flush=True)

    asyncio.run(main())
"""


def test_each_signal_to_stop_reaches_the_event_loop() -> None:
    with child(STOPPED) as program:
        assert program.line() == "stop"
        assert program.line() == "stop"


def test_lines_that_are_appended_at_the_same_time_are_all_kept(tmp_path: Path) -> None:
    def add(name: bytes) -> None:
        for _ in range(5000):
            os_compat.append(tmp_path / "lines", name + b"\n")

    async def main() -> None:
        await asyncio.gather(*(asyncio.to_thread(add, name) for name in (b"a", b"b", b"c")))

    asyncio.run(main())
    assert Counter((tmp_path / "lines").read_bytes().split()) == {b"a": 5000, b"b": 5000, b"c": 5000}


def test_a_file_in_the_way_of_a_folder_is_named_as_the_cause(tmp_path: Path) -> None:
    (tmp_path / "orders.db").touch()
    with pytest.raises(StoreError, match="a file is in the way"):
        open_store(tmp_path / "orders.db")


def test_a_deadline_in_the_far_future_can_be_shown() -> None:
    assert moment(200_000_000_000_000).year == 8307
