"""Web frameworks in real servers, with one process or many, and their orders in one folder. They run the book's programs."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path

import pytest
from support import postgres_servers
from support.ports import free_port

import durable
from durable import Status
from durable.storage.host_file import read_host_file

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]
PATIENCE_S = 60
PAGE = (ROOT / "book/chapters/web-apps.md").read_text("utf8")
BLOCKS = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
ORDERS, FLASK_APP, FASTAPI_APP, SCRIPT = (
    (ROOT / f"book/examples/web/{name}.py").read_text("utf8") for name in ("orders", "flask_app", "app", "approve_all")
)
DJANGO_STORE = next(block for block in BLOCKS if "shop/durability.py" in block)
DJANGO_START = next(block for block in BLOCKS if "shop/wsgi.py" in block)

DJANGO = {
    "orders.py": """
        import durable
        from durable import Context

        @durable.function(once=True)
        def charge(order: str) -> str:
            return f"payment-of-{order}"

        @durable.workflow
        async def process_order(ctx: Context, order: str) -> str:
            return await ctx.call(charge, order)
    """,
    "shop/durability.py": DJANGO_STORE,
    "shop/wsgi.py": """
        import os
        from django.core.wsgi import get_wsgi_application

        os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
        application = get_wsgi_application()
        """
    + DJANGO_START,
    "shop/urls.py": """
        from django.http import JsonResponse
        from django.urls import path
        from orders import process_order
        from shop.durability import runtime

        def create(request, order):
            handle = runtime.submit(process_order, order, workflow_id=order)
            return JsonResponse({"result": handle.result(timeout=10)})

        urlpatterns = [path("orders/<order>", create)]
    """,
    "shop/settings.py": """
        SECRET_KEY = "for this test"
        DEBUG = True
        ROOT_URLCONF = "shop.urls"
        WSGI_APPLICATION = "shop.wsgi.application"
        INSTALLED_APPS = ["django.contrib.contenttypes"]
        DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"}}
    """,
    "manage.py": """
        import os, sys
        from django.core.management import execute_from_command_line

        os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
        execute_from_command_line(sys.argv)
    """,
}


def environment() -> dict[str, str]:
    path = os.pathsep.join([str(ROOT), os.environ.get("PYTHONPATH", "")])
    return {**os.environ, "PYTHONPATH": path, "PYTHONUNBUFFERED": "1"}


@contextmanager
def serving(folder: Path, *command: str) -> Iterator[str]:
    """Run a server on a port that the kernel chooses, and end it with a Ctrl-C. Yields its address."""
    server = subprocess.Popen(
        [sys.executable, *command], cwd=folder, env=environment(), process_group=0,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    )  # fmt: skip
    said = ""
    try:
        assert server.stdout is not None
        for line in server.stdout:
            said += line
            if found := re.search(r"http://127\.0\.0\.1:\d+", line):
                until(partial(accepts, found[0]), partial(str, said))  # uvicorn says so before its workers listen
                yield found[0]
                break
        if "gevent" in command:  # after Ctrl-C, gunicorn's gevent workers print tracebacks of their own
            server.terminate()
        else:
            os.killpg(server.pid, signal.SIGINT)
        said += server.communicate(timeout=PATIENCE_S)[0]
        assert server.returncode == 0, said
        assert "Traceback" not in said, said
    finally:
        if server.poll() is None:
            os.killpg(server.pid, signal.SIGKILL)
            server.communicate()


def post(url: str) -> str:
    with urllib.request.urlopen(urllib.request.Request(url, data=b""), timeout=PATIENCE_S) as answer:
        return str(answer.read().decode())


def post_all(urls: list[str]) -> list[str]:
    with ThreadPoolExecutor(len(urls)) as pool:
        return list(pool.map(post, urls))


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    """The book's Flask app."""
    pytest.importorskip("flask")
    (tmp_path / "orders.py").write_text(ORDERS, "utf8")
    (tmp_path / "app.py").write_text(FLASK_APP, "utf8")
    return tmp_path


def test_a_flask_app_takes_orders_in_many_threads_and_has_them_after_a_restart(shop: Path) -> None:
    command = "-m", "flask", "run", "--port", "0"
    with serving(shop, *command) as address:
        assert set(post_all([f"{address}/orders/{number}" for number in range(20)])) == {"accepted"}
    with serving(shop, *command) as address:
        assert set(post_all([f"{address}/orders/{number}/approval" for number in range(20)])) == {"approved"}
    with durable.open(shop / "orders.db") as orders:
        assert len(orders.list()) == 20
        assert {orders.handle(str(number)).journal()[0].name for number in range(20)} == {"charge"}


@pytest.mark.parametrize(
    ("app", "command"),
    [
        (FLASK_APP, "gunicorn -w 4 -b 127.0.0.1:0 app:app"),
        (FLASK_APP, "gunicorn -w 4 --threads 4 -b 127.0.0.1:0 app:app"),
        (FLASK_APP, "gunicorn -w 4 --preload -b 127.0.0.1:0 app:app"),
        (FLASK_APP, "gunicorn -w 4 -k gevent -b 127.0.0.1:0 app:app"),
        (FLASK_APP, "gunicorn -w 2 -k gevent --preload -b 127.0.0.1:0 app:app"),
        (FASTAPI_APP, "uvicorn --workers 4 --port PORT app:app"),
        (FASTAPI_APP, "gunicorn -w 4 -k uvicorn_worker.UvicornWorker -b 127.0.0.1:0 app:app"),
    ],
    ids=[
        "processes",
        "processes and threads",
        "forked after it was opened",
        "gevent",
        "gevent after import",
        "async",
        "async under gunicorn",
    ],
)
def test_an_app_with_many_processes_has_one_folder(app: str, command: str, shop: Path) -> None:
    server, *arguments = command.replace("PORT", str(free_port())).split()
    pytest.importorskip(server)
    (shop / "app.py").write_text(app, "utf8")
    (shop / "approve.py").write_text(SCRIPT, "utf8")
    with serving(shop, "-m", server, *arguments) as address:
        answers = post_all([f"{address}/orders/{number}" for number in range(20)])
        assert {answer.strip('"') for answer in answers} == {"accepted"}
        with durable.connect(shop / "orders.db") as orders:
            until(lambda: {order.status for order in orders.list()} == {Status.WAITING}, orders.list)
            subprocess.run([sys.executable, "approve.py"], cwd=shop, env=environment(), timeout=PATIENCE_S, check=True)
            until(lambda: all("ship" in steps(orders, number) for number in range(20)), lambda: steps(orders, 0))
        if "--preload" not in arguments:  # Ctrl-C makes a worker that is still starting print a traceback
            until(lambda: guests_of(shop / "orders.db") >= 3, partial(guests_of, shop / "orders.db"))


def test_the_fastapi_app_answers_as_its_page_shows(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("fastapi")
    monkeypatch.setenv("DURABLE_UI_TOKEN", token := "a-secret-of-this-test")
    (shop / "app.py").write_text(FASTAPI_APP, "utf8")
    exchanges = re.findall(r"^\$ curl (-X POST )?localhost:8000(.*)\n([^$`]*)", PAGE, re.MULTILINE)
    assert len(exchanges) == 5
    with serving(shop, "-m", "uvicorn", "app:app", "--port", str(free_port())) as address:
        for is_post, path, shown in exchanges:
            expected = shown.strip()
            if is_post:
                assert post(address + path) == expected
            else:
                wait_for_body(address + path, expected)
        assert get(f"{address}/orders/order-7/events", 5, {"Last-Event-ID": "1"}) == (200, "id: 2")
        assert get(f"{address}/orders/order-8")[0] == 404
        assert get(f"{address}/orders/order-8/events")[0] == 404
        with pytest.raises(urllib.error.HTTPError, match="404"):
            post(f"{address}/orders/order-8/approval")
        assert get(f"{address}/durable/")[0] == 401
        assert "order-7" in get(f"{address}/durable/", headers={"Authorization": f"Bearer {token}"})[1]


def wait_for_body(url: str, expected: str) -> None:
    """An order is RUNNING for a moment before it is WAITING."""
    until(lambda: get(url, len(expected))[1] == expected, lambda: get(url, len(expected)))


def test_the_events_tell_the_browser_of_a_restart(shop: Path) -> None:
    pytest.importorskip("fastapi")
    (shop / "app.py").write_text(FASTAPI_APP, "utf8")
    first_attempt_fails = '.emit("charging")\n    assert durable.current_call().attempt > 1'
    (shop / "orders.py").write_text(ORDERS.replace('.emit("charging")', first_attempt_fails), "utf8")
    expected = 'id: 1\ndata: "charging"\n\nevent: restart\ndata: 0\n\nid: 2\ndata: "charging"'
    with serving(shop, "-m", "uvicorn", "app:app", "--port", str(free_port()), "--timeout-graceful-shutdown", "1") as address:
        post(f"{address}/orders/order-7")
        assert get(f"{address}/orders/order-7/events", len(expected)) == (200, expected)


def get(url: str, length: int | None = None, headers: dict[str, str] | None = None) -> tuple[int, str]:
    """Return the status and the body, or its first ``length`` bytes: a stream has no end."""
    try:
        answer = urllib.request.urlopen(urllib.request.Request(url, headers=headers or {}), timeout=PATIENCE_S)
    except urllib.error.HTTPError as error:
        answer = error
    with answer:
        return answer.status, answer.read(length).decode()


def guests_of(folder: Path) -> int:
    """Count the established connections to the host's port."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    port = f":{read_host_file(folder).port:04X}"
    return sum(row[2].endswith(port) and row[3] == "01" for row in rows)


def accepts(address: str) -> bool:
    try:
        socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2]))).close()
    except ConnectionRefusedError:
        return False
    return True


def steps(orders: durable.Opening, number: int) -> list[str]:
    return [entry.name for entry in orders.handle(str(number)).journal()]


def until(condition: Callable[[], bool], seen: Callable[[], object]) -> None:
    ends = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < ends, seen()
        time.sleep(0.05)


def test_a_flask_app_that_does_not_start_the_store_itself_runs_under_the_reloader(shop: Path) -> None:
    (shop / "app.py").write_text(FLASK_APP.replace(".start()", ""), "utf8")
    with serving(shop, "-m", "flask", "run", "--port", "0", "--debug") as address:
        assert post(f"{address}/orders/7") == "accepted"


def test_a_django_project_takes_orders_and_its_other_commands_leave_the_folder_alone(tmp_path: Path) -> None:
    pytest.importorskip("django")
    (tmp_path / "shop").mkdir()
    for name, text in DJANGO.items():
        (tmp_path / name).write_text(re.sub("^ {8}", "", text, flags=re.MULTILINE), "utf8")
    migrate = [sys.executable, "manage.py", "migrate"]
    done = subprocess.run(migrate, cwd=tmp_path, env=environment(), capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert "Applying contenttypes" in done.stdout
    assert not (tmp_path / "orders.db").exists()
    with serving(tmp_path, "manage.py", "runserver", "127.0.0.1:0") as address:
        subprocess.run(migrate, cwd=tmp_path, env=environment(), capture_output=True, timeout=PATIENCE_S, check=True)
        answers = post_all([f"{address}/orders/{number}" for number in range(20)])
    assert answers == [f'{{"result": "payment-of-{number}"}}' for number in range(20)]


# --- new code, and other kinds of servers

THREAD_COUNT = """
import threading
app.post("/runtime-threads")(lambda: sum(thread.name == "durable" for thread in threading.enumerate()))
"""
PAYING = """
import time
import durable

@durable.function(once=True)
def pay(order: str) -> str:
    time.sleep(0.05)  # the bank
    return "old code"

@durable.workflow
async def process_order(ctx: durable.Context, order: str) -> str:
    return await ctx.call(pay, order)
"""


def edit(shop: Path) -> None:
    (shop / "orders.new").write_text(PAYING.replace("old code", "newer code"), "utf8")
    (shop / "orders.new").replace(shop / "orders.py")


@pytest.mark.parametrize("store", ["folder", "postgres"])
def test_a_stop_interrupts_no_payment_that_a_plain_route_has_submitted(shop: Path, store: str) -> None:
    pytest.importorskip("fastapi")
    where = str(shop / "orders.db") if store == "folder" else postgres_servers.Schema().url
    (shop / "app.py").write_text(FASTAPI_APP.replace('"orders.db"', repr(where)) + THREAD_COUNT, "utf8")
    (shop / "orders.py").write_text(
        PAYING.replace("time.sleep(0.05)", "open(order + '.begun', 'w').close(); time.sleep(1)"), "utf8"
    )
    with serving(shop, "-m", "uvicorn", "app:app", "--port", str(free_port())) as address:
        post_all([f"{address}/phone-orders/{number}" for number in range(10)])
        until(lambda: len(list(shop.glob("*.begun"))) == 10, lambda: list(shop.iterdir()))
        assert post(f"{address}/runtime-threads") == ("0" if store == "folder" else "1")  # the routes' client
        with durable.connect(where) as client:
            assert len(client.workers()) == 1
    with durable.open(where) as orders:
        assert [orders.handle(str(number)).journal()[0].output for number in range(10)] == ["old code"] * 10


def test_a_rolling_deploy_answers_every_request_and_interrupts_no_payment(shop: Path) -> None:
    (shop / "orders.py").write_text(PAYING, "utf8")
    numbers = count()
    results = list[str]()
    over = threading.Event()

    def customer() -> None:
        while not over.is_set():
            order = str(next(numbers))
            post(f"{address}/orders/{order}")
            results.append(orders.handle(order).result(PATIENCE_S))

    with (
        serving(shop, "-m", "gunicorn", "-w", "2", "-b", "127.0.0.1:0", "--pid", "master", "app:app") as address,
        durable.connect(shop / "orders.db", patience=PATIENCE_S) as orders,
        ThreadPoolExecutor(8) as pool,
    ):
        customers = [pool.submit(customer) for _ in range(8)]
        try:
            until(lambda: len(results) > 40, customers.copy)
            edit(shop)
            os.kill(int((shop / "master").read_text()), signal.SIGHUP)
            until(lambda: results.count("newer code") > 40, customers.copy)
        finally:
            over.set()
        for each in customers:
            each.result()


@contextmanager
def notebook(folder: Path) -> Iterator[Callable[[str], str]]:
    """Start a Jupyter kernel. Yields a function that runs a cell, and returns what it shows."""
    manager, client = pytest.importorskip("jupyter_client.manager").start_new_kernel(PATIENCE_S, cwd=folder, env=environment())

    def run(cell: str) -> str:
        messages: list[dict] = []
        reply = client.execute_interactive(cell, timeout=PATIENCE_S, output_hook=messages.append)
        assert reply["content"]["status"] == "ok", reply["content"]
        return "".join(each["content"]["data"]["text/plain"] for each in messages if each["msg_type"] == "execute_result")

    try:
        yield run
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)


def test_a_server_that_reloads_takes_the_folder_from_a_notebook_with_older_code(shop: Path) -> None:
    (shop / "orders.py").write_text(PAYING, "utf8")
    (shop / "app.py").write_text(FASTAPI_APP, "utf8")
    opening = "import durable, orders as code; runtime = await durable.open('orders.db'); runtime"
    with notebook(shop) as cell:
        assert "open" in cell(opening)
        assert "guest of" in cell(opening)
        with serving(shop, "-m", "uvicorn", "--reload", "--port", str(free_port()), "app:app") as address:
            post(f"{address}/orders/1")
            assert cell("await runtime.handle('1')") == "'old code'"
            assert "ipykernel" in cell("runtime.host")
            edit(shop)
            until(lambda: "pid" in (host := cell("runtime.host")) and "ipykernel" not in host, lambda: cell("runtime"))
            post(f"{address}/orders/2")
            assert cell("await runtime.handle('2')") == "'newer code'"
            cell("await runtime.submit('process_order', 'third', 'third')")
            assert "third" not in cell("import durable; orders = durable.connect('orders.db'); orders.list(status='FAILED')")
            assert "third" in cell("orders.list()")


CELERY_APP = """
    import durable
    from celery import Celery
    from orders import process_order

    app = Celery(broker="filesystem://")
    app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}
    app.conf.update(worker_prefetch_multiplier=0, worker_enable_remote_control=False)
    orders = durable.open("orders.db").start()

    @app.task(name="create")
    def create(order: str) -> str:
        return orders.submit(process_order, order, workflow_id=order).result(timeout=60)
"""


def test_the_forked_workers_of_celery_share_a_folder(shop: Path) -> None:
    pytest.importorskip("celery")
    (shop / "queue").mkdir()
    (shop / "orders.py").write_text(PAYING, "utf8")
    (shop / "app.py").write_text(textwrap.dedent(CELERY_APP), "utf8")
    fill = "import app; [app.create.delay(str(number)) for number in range(12)]"
    subprocess.run([sys.executable, "-c", fill], cwd=shop, env=environment(), timeout=PATIENCE_S, check=True)
    log = shop / "log"
    log.touch()
    command = [sys.executable, "-m", "celery", "-A", "app", "worker", "-c", "4", "--max-tasks-per-child=2", "-l", "info", "-f", log]
    with subprocess.Popen(command, cwd=shop, env=environment(), process_group=0) as worker:
        try:
            until(lambda: len(re.findall("succeeded in .* 'old code'", log.read_text())) == 12, log.read_text)
        finally:
            os.killpg(worker.pid, signal.SIGKILL)


QUITS_WHILE_IT_CLOSES = """
    import asyncio, os, signal, sys, threading, durable
    from durable.runtime.open_runtimes import THREAD_USERS

    @durable.function(once=True)
    async def pay() -> None:
        (thread,) = THREAD_USERS
        begun.set()
        await thread._end_requested.wait()
        os.kill(os.getpid(), signal.SIGQUIT)
        await asyncio.Event().wait()

    @durable.workflow
    async def order(ctx: durable.Context) -> None:
        await ctx.call(pay)

    signal.signal(signal.SIGQUIT, lambda *_: sys.exit(0))
    begun = threading.Event()
    orders = durable.open("memory:", durable.NodeConfig(drain=600)).start()
    orders.submit(order)
    begun.wait()
"""


def test_a_worker_that_is_told_to_quit_while_it_closes_ends_without_a_traceback() -> None:
    """After Ctrl-C, gunicorn also sends its workers SIGQUIT, whose handler calls `sys.exit`."""
    command = [sys.executable, "-c", textwrap.dedent(QUITS_WHILE_IT_CLOSES)]
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=PATIENCE_S, check=True)
    assert "Traceback" not in done.stderr


DROPPED_CONNECTIONS = """
import django, durable
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"}})
django.setup()

def query() -> int:
    with connection.cursor() as cursor:
        found = cursor.execute("select 7").fetchone()[0]
    connection.connection.close()  # the database drops it
    return found

@durable.function(retry=durable.RetryPolicy(max_attempts=1))
def plain() -> int:
    return query()

@durable.function(retry=durable.RetryPolicy(max_attempts=2, initial_delay=0.001))
async def awaiting() -> int:
    return await sync_to_async(query)()

@durable.workflow
async def order(ctx: durable.Context) -> list[int]:
    return [await ctx.call(each) for each in (plain, plain, awaiting, awaiting)]

with durable.open("memory:", durable.NodeConfig(max_threads=1)) as orders:
    print(orders.submit(order).result())
"""
GEVENT = """
from gevent import monkey; monkey.patch_all()
import asyncio, time, durable, gevent

@durable.function
def plain(n: int) -> bool:
    time.sleep(0.01)
    return asyncio._get_running_loop() is None

@durable.workflow
async def order(ctx: durable.Context, n: int) -> bool:
    time.sleep(0.001)  # other greenlets run meanwhile
    return await ctx.call(plain, n)

with durable.open("orders.db") as orders:
    requests = [gevent.spawn(lambda n: orders.submit(order, n).result(60), n) for n in range(20)]
    print({each.get() for each in requests})
"""


@pytest.mark.slow
@pytest.mark.parametrize("package", ["django", "gevent"])
def test_functions_work_with_the_third_party_package(package: str, tmp_path: Path) -> None:
    program, printed = (DROPPED_CONNECTIONS, "[7, 7, 7, 7]") if package == "django" else (GEVENT, "{True}")
    pytest.importorskip(package)
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, timeout=2 * PATIENCE_S)
    assert done.stdout.strip() == printed, done.stderr
