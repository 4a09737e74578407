"""Any number of processes on one folder: one runs the workflows, the others ask it, and one of them takes over when it ends.

``DURABLE_SWEEP=1`` makes the storm last a minute.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from collections import Counter
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from support.child_processes import Child, child, output_of

import durable
from durable import StoreLocked
from durable.storage.host_file import HostFile, read_host_file

pytestmark = pytest.mark.slow

PATIENCE_S = 60.0
WORKER = """
    import asyncio, os, sys, threading
    import durable

    folder, ledger, name = sys.argv[1:]

    def note(*words):
        line = " ".join(words) + "\\n"
        descriptor = os.open(ledger, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        os.write(descriptor, line.encode())
        os.close(descriptor)

    @durable.function(once=True)
    async def pay(order: str) -> str:
        note("begins", order)
        await asyncio.sleep(0.02)
        note("paid", order)
        return f"{order} is paid"

    @durable.workflow
    async def sell(ctx: durable.Context, order: str) -> str:
        try:
            return await ctx.call(pay, order)
        except durable.OutcomeUnknown:
            return "unknown"

    async def work(number: int) -> None:
        while not told.is_set():
            number += 10
            order = f"{name}-{number}"
            handle = await orders.submit(sell, order, workflow_id=order)
            note("accepted", order)
            note("result", order, await handle.result())

    async def main() -> None:
        global orders
        async with durable.open(folder, host=name.startswith("told") or None) as orders:
            print("open", flush=True)
            threading.Thread(target=lambda: (sys.stdin.readline(), told.set()), daemon=True).start()
            await asyncio.gather(*map(work, range(10)))

    told = threading.Event()
    asyncio.run(main())
"""


def card_of(folder: Path) -> HostFile:
    """Wait until somebody hosts."""
    ends = time.monotonic() + PATIENCE_S
    while (card := read_host_file(folder)) is None or not card.port or not Path(f"/proc/{card.pid}").exists():
        assert time.monotonic() < ends, "nobody hosts"
        time.sleep(0.01)
    return card


def facts(ledger: Path) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {"begins": [], "paid": [], "accepted": [], "result": []}
    for line in ledger.read_text().splitlines():
        kind, _, rest = line.partition(" ")
        found[kind].append(rest)
    return found


def wait_for_results(ledger: Path, count: int) -> None:
    ends = time.monotonic() + PATIENCE_S
    news = ""
    with ledger.open() as file:
        file.seek(0, os.SEEK_END)
        while (news := news + file.read()).count("result") < count:
            assert time.monotonic() < ends, news
            time.sleep(0.02)


def end(worker: Child) -> None:
    """As at a deploy: it takes no new orders, and finishes those under way."""
    _, complaints = worker.process.communicate("end\n", PATIENCE_S)
    assert worker.process.returncode == 0, "a request was not answered"
    assert complaints == "", "a request was not answered"


@pytest.mark.parametrize("faults", ["kill stop replace kill end", "end replace stop end"], ids=["with kills", "without kills"])
def test_another_process_takes_over_and_nothing_is_lost_or_paid_twice(faults: str, tmp_path: Path) -> None:
    folder = tmp_path / "orders.db"
    ledger = tmp_path / "ledger"
    ledger.touch()
    workers: dict[int, Child] = {}
    numbers = count()
    struck = Counter[str]()
    ends = time.monotonic() + (60 if os.environ.get("DURABLE_SWEEP") else 0)

    def hire(kind: str = "worker") -> Child:
        worker = Child(WORKER, folder, ledger, f"{kind}-{next(numbers)}")
        stack.callback(worker.process.kill)
        workers[worker.pid] = worker
        return worker

    with ExitStack() as stack:
        assert [worker.line() for worker in [hire(), hire(), hire()]] == ["open"] * 3
        while not struck or time.monotonic() < ends:
            for fault in faults.split():
                wait_for_results(ledger, 100)
                host = workers[card_of(folder).pid]
                struck[fault] += 1
                if fault == "stop":
                    host.process.send_signal(signal.SIGSTOP)
                    time.sleep(5.0 if struck[fault] % 3 == 0 else 0.3)  # the long one outlasts the links
                    host.process.send_signal(signal.SIGCONT)
                elif fault == "replace":
                    told = hire("told")
                    assert told.line() == "open"
                    assert card_of(folder).pid == told.pid
                    end(workers.pop(host.pid))
                else:
                    (Child.kill if fault == "kill" else end)(workers.pop(host.pid))
                    assert hire().line() == "open"
        for worker in workers.values():
            end(worker)
        found = facts(ledger)
        with child(WORKER, folder, tmp_path / "other ledger", "last"), durable.connect(folder, patience=PATIENCE_S) as orders:
            results = {order: orders.handle(order).result(timeout=PATIENCE_S) for order in found["accepted"]}
    assert len(set(found["begins"])) == len(found["begins"]), "a payment was begun twice"
    assert set(found["result"]) <= {f"{order} {result}" for order, result in results.items()}, "a result has changed"
    unknown = [order for order, result in results.items() if result != f"{order} is paid"]
    assert len(unknown) <= 30 * struck["kill"], "only a kill interrupts payments: at most ten of each worker"
    print(f"{dict(struck)}: {len(results):,} orders, {len(unknown)} with an unknown outcome")


GREETER = """
import sys
import durable

@durable.workflow
async def greet(ctx: durable.Context, name: str) -> str:
    return f"hello {name}"

if __name__ == "__main__":
    with durable.open(sys.argv[1]) as orders:
        for name in sys.stdin:
            print(orders.submit(greet, name.strip()).result(), orders, flush=True)
"""


def answer(greeter: Child) -> str:
    greeter.tell("you")
    line = greeter.line()
    assert line.startswith("hello you")
    return line


def test_serve_takes_the_folder_from_an_application_and_gives_it_back(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("greeter.py").write_text(GREETER)
    command = "import sys, durable.cli; sys.exit(durable.cli.main())"
    with child(GREETER, "orders.db") as web:
        assert "hosted here" in answer(web)
        with child(command, "serve", "orders.db", "--app", "greeter") as served:
            assert "hosted here" in served.line()
            assert f"guest of pid {served.pid} " in answer(web)
            assert output_of(command, "who", "--store", "orders.db").startswith(f"pid {served.pid} ")
            assert output_of(command, "submit", "greet", "--input", '"me"', "--wait", "--store", "orders.db") == '"hello me"\n'
            served.process.terminate()
            assert served.process.wait(PATIENCE_S) == 0
        assert "hosted here" in answer(web)
        web.process.send_signal(signal.SIGSTOP)
        os.waitpid(web.pid, os.WUNTRACED)
        with pytest.raises(durable.Unreachable, match=f"pid {web.pid} .* is stopped"):
            durable.connect("orders.db", patience=0.1).start()


def serve_greeter(setup: str = ""):
    program = f"import sys, durable.cli.serving\n{setup}\nsys.exit(durable.cli.main())"
    return child(program, "serve", "orders.db", "--app", "greeter")


def limit_file_size(server: Child, size_bytes: int) -> None:
    """A small size stands in for a full disk, and -1 lifts the limit."""
    resource = pytest.importorskip("resource")
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (size_bytes, resource.RLIM_INFINITY))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can change the limits of another process")
def test_lone_server_exits_after_a_full_disk_and_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("greeter.py").write_text(GREETER)
    with serve_greeter() as server:
        server.line()
        with durable.connect("orders.db", patience=PATIENCE_S) as client:
            client.submit("greet", "you", "early").result()
            limit_file_size(server, 100)
            with pytest.raises(durable.StoreFull):
                client.submit("greet", "me")
            assert server.process.wait(PATIENCE_S) != 0
        complaint = server.process.stderr.read()
    assert "Free some space" in complaint
    assert "Traceback" not in complaint
    with serve_greeter() as server:
        server.line()
        with durable.connect("orders.db", patience=PATIENCE_S) as client:
            assert client.handle("early").result() == "hello you"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can change the limits of another process")
def test_server_stays_after_a_full_disk_if_another_takes_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("greeter.py").write_text(GREETER)
    with serve_greeter("durable.cli.serving.FAILURE_CHECK_S = 0") as first:  # so that it checks in every phase of the hand-over
        first.line()
        with serve_greeter() as second:
            assert "guest of" in second.line()
            limit_file_size(first, 100)
            with durable.connect("orders.db", patience=PATIENCE_S) as client:
                assert client.submit("greet", "you").result() == "hello you"
                limit_file_size(first, -1)
                second.kill()
                assert client.submit("greet", "me").result() == "hello me"


NEW_RELEASE = """
    import asyncio, sys
    import durable

    @durable.workflow("{name}", version=2)
    async def newer(ctx: durable.Context, name: str) -> str:
        return f"welcome {{name}}"

    @durable.workflow
    async def {other_name}(ctx: durable.Context, name: str) -> str:
        return name

    opening = durable.open(sys.argv[1])

    def plain_route() -> None:
        try:
            opening.submit("mistyped")
        except durable.NotRegistered:
            print(opening.{submit}.result(60))

    async def main() -> None:
        async with opening:
            await asyncio.to_thread(plain_route)

    asyncio.run(main())
"""


@pytest.mark.parametrize("submit", ["submit(newer, 'you')", "submit_many(newer, iter([('one', 'you')]))[0]"])
@pytest.mark.parametrize(("name", "other_name"), [("welcome", "greet"), ("greet", "other")], ids=["new workflow", "new version"])
def test_thread_of_a_new_release_gets_the_folder_for_its_workflow(name: str, other_name: str, submit: str, tmp_path: Path) -> None:
    with child(GREETER, tmp_path) as old_release:
        assert "hosted here" in answer(old_release)
        new_release = NEW_RELEASE.format(name=name, other_name=other_name, submit=submit)
        assert output_of(new_release, tmp_path) == "welcome you\n"


CONTAINER = "unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"


def test_containers_that_share_a_volume_share_the_folder(tmp_path: Path) -> None:
    if not shutil.which("unshare") or subprocess.run([*CONTAINER, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this system does not allow namespaces")
    folder = tmp_path / "orders.db"
    inside = "import os, sys; os.execvp(sys.argv[1], sys.argv[1:])", *CONTAINER, sys.executable, "-c", GREETER, folder
    with child(*inside) as first:
        assert "hosted here" in answer(first)
        with child(*inside) as second, durable.connect(folder, patience=PATIENCE_S) as outside:
            assert "guest of pid 1 " in answer(second)
            shutil.copytree(folder, tmp_path / "backup")
            first.process.kill()
            first.process.stdout.read()  # until the process inside has ended too
            assert "hosted here" in answer(second)
            assert len(outside.list()) == 3


@pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="only root can become another user")
def test_a_user_who_may_write_to_the_folder_but_not_to_its_files_is_a_guest() -> None:
    program = """
        import os, sys
        import durable, durable.storage.rocksdb

        with durable.connect(sys.argv[1]) as orders:  # imports what is needed, while this process may read it
            orders.list()
        os.setgroups([]), os.setgid(54321), os.setuid(54321)
        try:
            print(durable.open(sys.argv[1]).start())
        except durable.StoreError as error:
            print(type(error).__name__)
    """
    with TemporaryDirectory(dir="/tmp") as folder:
        os.chown(folder, 0, 54321)
        for mode, told in ((0o775, "guest of"), (0o755, "StoreReadOnly")):
            Path(folder).chmod(mode)
            with durable.open(folder):
                assert told in output_of(program, folder)


async def greet(ctx: durable.Context, name: str) -> str:
    return f"hello {name}"


def test_a_guest_takes_over_the_same_folder_after_the_working_directory_has_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    durable.workflow(greet)
    program = """
        import sys
        import durable

        @durable.workflow
        async def greet(ctx: durable.Context, name: str) -> str:
            return f"hello {name}"

        with durable.open("orders.db") as orders:
            orders.submit(greet, "you", "one").result()
            print("open", flush=True)
            sys.stdin.read()
    """
    with child(program) as host:
        assert host.line() == "open"
        guest = durable.open("orders.db").start()
        asker = durable.connect("orders.db").start()
        (tmp_path / "elsewhere").mkdir()
        monkeypatch.chdir("elsewhere")
        host.kill()
    with guest, asker:
        assert [one.workflow_id for one in guest.list()] == ["one"] == [one.workflow_id for one in asker.list()]
    assert not list(Path().iterdir())


def test_a_version_that_does_not_share_is_named_at_once_although_another_host_left_its_host_file(tmp_path: Path) -> None:
    """Versions before this one neither write the file nor delete it."""
    with durable.open(tmp_path):
        pass
    program = """
        import sys
        from pathlib import Path
        from durable.storage import open_store

        card = Path(sys.argv[1], "HOST")
        left = card.read_bytes().replace(b'"pid":', b'"pid":1')  # a process that has ended
        store = open_store(sys.argv[1])
        card.write_bytes(left)
        print("open", flush=True)
        sys.stdin.read()
    """
    with child(program, tmp_path) as older:
        assert older.line() == "open"
        began = time.monotonic()
        with pytest.raises(StoreLocked, match=f"pid {older.pid}"):
            durable.open(tmp_path).start()
        assert time.monotonic() - began < PATIENCE_S / 4


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_worker_of_multiprocessing_finishes_its_payments_when_it_ends(method: str, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(
        textwrap.dedent("""
            import multiprocessing
            import sys
            import threading
            import durable

            begun = threading.Event()

            @durable.function(once=True)
            def pay(order: str) -> str:
                begun.set()
                threading.Event().wait(0.5)  # a slow bank
                return f"{order} is paid"

            @durable.workflow
            async def sell(ctx: durable.Context, order: str) -> str:
                return await ctx.call(pay, order)

            def take_order() -> None:
                durable.open("orders.db").submit(sell, "one", "one")
                begun.wait()

            if __name__ == "__main__":
                worker = multiprocessing.get_context(sys.argv[1]).Process(target=take_order)
                worker.start()
                worker.join()
                with durable.open("orders.db") as orders:
                    print(orders.handle("one").result())
        """)
    )
    command = [sys.executable, "shop.py", method]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.stdout == "one is paid\n"
    assert done.stderr == ""
