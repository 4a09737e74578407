"""The manual's recipe for payments, with the manual's own code: its table, its limits, and every repair in a row."""

import asyncio
import json
import re
import shutil
import subprocess
import sys
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path
from types import ModuleType, SimpleNamespace

import pytest
from support import postgres_servers
from support.deployments import until
from support.memory_nodes import in_virtual_time, own_schedules

import durable
from durable.cli import main
from durable.testing import run

BOOK = Path(__file__).parents[2] / "book"
DAY = 86_400


def page(name):
    return (BOOK / f"chapters/{name}.md").read_text("utf8")


@pytest.fixture
def load(own_registrations, monkeypatch):
    own_schedules(monkeypatch)

    def load(*names, edit=lambda source: source):
        for name in names:
            monkeypatch.setitem(sys.modules, name, ModuleType(name))
            exec(edit((BOOK / f"examples/billing/{name}.py").read_text("utf8")), vars(sys.modules[name]))
        return SimpleNamespace(**{name: sys.modules[name] for name in names})

    return load


def paid(bank):
    return Counter(charge.payment for charge in bank.ledger if charge.status == "paid")


# --- the table


class Situations:
    """Each method ends with a customer who owes one payment, and returns its name."""

    def __init__(self, program, folder):
        self.bank = program.bank
        self.folder = folder
        self.has_stock = True
        charge = program.payments.charge
        self.charge = charge

        @durable.workflow("once-pay")
        async def pay(ctx: durable.Context, payment: str) -> None:
            await ctx.call(charge, payment, 900)

        @durable.workflow("once-account")
        async def account(ctx: durable.Context, in_child: bool) -> None:
            payment = await ctx.receive("buy", str)
            await (ctx.start(pay, payment) if in_child else ctx.call(charge, payment, 900))

        @durable.workflow("once-order")
        async def order(ctx: durable.Context, refunds: bool) -> None:
            async with ctx.saga() as saga:
                await (saga.call(charge, "lamp", 900, undo=program.payments.refund) if refunds else ctx.call(charge, "lamp", 900))
                if not await ctx.side_effect("stock", lambda: self.has_stock, bool):
                    raise LookupError("out of stock")

        self.pay = pay
        self.account = account
        self.order = order

    def use(self, work, store="live", seed=0):
        async def opened():
            async with durable.open(self.folder / store) as runtime:
                await work(runtime)
                await asyncio.sleep(60)

        run(opened(), seed=seed)

    def restore(self, before, live, restored):
        self.use(before, seed=1)
        shutil.copytree(self.folder / "live", self.folder / "restored")
        self.use(live, seed=2)
        self.use(restored, "restored", seed=3)

    def purchases(self, second, *, in_child=False, meanwhile=lambda: None):
        async def buy_again(runtime):
            meanwhile()
            await runtime.handle("ada").send("buy", second)

        self.restore(
            lambda runtime: runtime.submit(self.account, in_child, "ada"),
            lambda runtime: runtime.handle("ada").send("buy", "lamp"),
            buy_again,
        )
        return second

    def lost_answer(self):
        take = self.bank.charge

        async def take_and_hang_up(*arguments, **keywords):
            self.bank.charge = take
            await take(*arguments, **keywords)
            raise ConnectionError("the answer is lost")

        self.bank.charge = take_and_hang_up
        self.use(lambda runtime: runtime.submit(self.pay, "lamp"))
        return "lamp"

    def scheduled_run(self):
        def night(runtime):
            return asyncio.sleep(DAY)

        self.restore(lambda runtime: runtime.schedule("night", self.pay, "lamp", cron="30 2 * * *"), night, night)
        return "lamp"

    def second_submit(self):
        def submit(runtime):
            return runtime.submit(self.pay, "lamp", "order-7")

        self.restore(lambda runtime: asyncio.sleep(0), submit, submit)
        return "lamp"

    def trigger(self):
        async def work(runtime):
            await runtime.schedule("night", self.pay, "lamp", cron="30 2 * * *")
            await asyncio.sleep(DAY / 2)
            await runtime.purge(0)
            await asyncio.sleep(7200)
            await runtime.trigger("night", at=datetime(2025, 1, 1, 2, 30, tzinfo=UTC))

        self.use(work)
        return "lamp"

    def repair(self, way, *, refunds):
        async def work(runtime):
            self.has_stock = False
            handle = await runtime.submit(self.order, refunds)
            await asyncio.sleep(60)
            self.has_stock = True
            await (handle.fork(0) if way == "fork" else handle.retry(from_start=True))

        self.use(work)
        return "lamp"

    def decline(self):
        async def work(runtime):
            self.bank.world["card_works"] = False
            await runtime.submit(self.pay, "lamp")
            await asyncio.sleep(DAY)
            self.bank.world["card_works"] = True
            await runtime.submit(self.pay, "lamp")

        self.use(work)
        return "lamp"


SITUATIONS = [
    ("The answer is lost", Situations.lost_answer),
    ("A restore repeats a step", lambda shop: shop.purchases("lamp")),
    ("After a restore, that step", lambda shop: shop.purchases("sofa")),
    ("A restore repeats a child", lambda shop: shop.purchases("lamp", in_child=True)),
    ("A restore repeats a child", Situations.scheduled_run),
    ("A restore repeats a child", Situations.second_submit),
    ("`trigger` repeats", Situations.trigger),
    ("A fork", lambda shop: shop.repair("fork", refunds=False)),
    ("A fork", lambda shop: shop.repair("from the start", refunds=False)),
    ("The same, after a refund", lambda shop: shop.repair("fork", refunds=True)),
    ("The same, after a refund", lambda shop: shop.repair("from the start", refunds=True)),
    ("A declined card", Situations.decline),
    ("A step is repeated", lambda shop: shop.purchases("lamp", meanwhile=shop.bank.charges_by_key.clear)),
]
KEYS = {"The call's key": lambda payment: durable.current_call().idempotency_key, "The name as the key": lambda payment: payment}


def table():
    header, _, *rows = [line.strip("| ").split(" | ") for line in page("charging-once").splitlines() if line.startswith("|")]
    return {situation: dict(zip(header[1:], cells, strict=True)) for situation, *cells in rows}


def test_every_row_of_the_table_is_tried():
    assert all(row.startswith(tuple(beginning for beginning, _ in SITUATIONS)) for row in table())


@pytest.mark.parametrize("way", [*KEYS, "Ask first"])
@pytest.mark.parametrize(("beginning", "situation"), SITUATIONS, ids=[beginning for beginning, _ in SITUATIONS])
def test_the_table_says_what_each_way_survives(load, tmp_path, beginning, situation, way):
    shop = Situations(load("bank", "payments"), tmp_path)

    async def charge_without_asking(payment, cents):
        await shop.bank.charge(payment, cents, key=KEYS[way](payment))

    if way in KEYS:
        shop.charge.body = charge_without_asking
    payment = situation(shop)
    [cells] = [cells for row, cells in table().items() if row.startswith(beginning)]
    assert ["**not paid**", "paid once", "**paid twice**"][paid(shop.bank)[payment]] == cells[way]


# --- the limits


@in_virtual_time
async def test_two_executions_that_pay_one_invoice_at_once_share_a_key(load, tmp_path):
    shop = Situations(load("bank", "payments"), tmp_path)
    async with durable.open("memory:") as runtime:
        await asyncio.gather(*await runtime.submit_many(shop.pay, {"a": "lamp", "b": "lamp"}))
    assert paid(shop.bank) == {"lamp": 1}


@in_virtual_time
async def test_the_refund_outlasts_an_outage_of_two_hours(load):
    program = load("bank", "payments")
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(program.payments.order, 7)
        await asyncio.sleep(60)
        program.bank.world["bank_is_up"] = False
        await handle.cancel()
        await asyncio.sleep(2 * 3600)
        program.bank.world["bank_is_up"] = True
        with pytest.raises(durable.WorkflowCancelled):
            await handle
    assert [charge.status for charge in program.bank.ledger] == ["refunded"]


@in_virtual_time
async def test_a_charge_that_arrives_after_its_refund_stands_until_the_refund_is_called_again(load):
    program = load("bank", "payments")
    take = program.bank.charge
    in_the_network = []

    async def stuck_in_a_proxy(*arguments, **keywords):
        in_the_network.append(lambda: take(*arguments, **keywords))
        await asyncio.sleep(DAY)

    program.bank.charge = stuck_in_a_proxy
    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.WorkflowFailed):
            await (await runtime.submit(program.payments.order, 7))
    for request in in_the_network:
        await request()
    assert paid(program.bank) == {"order-7": 1}
    await program.payments.refund("order-7")
    assert not paid(program.bank)


@in_virtual_time
async def test_a_pending_charge_is_not_made_again(load, tmp_path):
    shop = Situations(load("bank", "payments"), tmp_path)
    await shop.charge("lamp", 900)
    shop.bank.ledger[0].status = "pending"
    await shop.charge("lamp", 900)
    assert len(shop.bank.ledger) == 1


@pytest.mark.parametrize(("stop", "status"), [("cancel", "refunded"), ("terminate", "paid")])
@in_virtual_time
async def test_only_terminate_stops_the_repeat_of_a_delivered_order_without_a_refund(load, stop, status):
    program = load("bank", "payments")
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(program.payments.order, 7, "first", send=("delivered", None)))
        repeat = await runtime.submit(program.payments.order, 7)
        await asyncio.sleep(60)
        await getattr(repeat, stop)()
        await asyncio.sleep(60)
    assert [charge.status for charge in program.bank.ledger] == [status]


def test_a_key_begins_with_the_incarnation_that_the_command_shows(load, tmp_path, capsys):
    shop = Situations(load("bank", "payments"), tmp_path)
    keys = []

    async def note_key(payment, cents):
        keys.append(durable.current_call().idempotency_key)

    shop.charge.body = note_key
    shop.use(lambda runtime: runtime.submit(shop.pay, "lamp", "order-7"))
    assert main(["show", "order-7", "--json", "--store", str(tmp_path / "live")]) == 0
    [incarnation] = re.findall(r'"incarnation": "(\w+)"', capsys.readouterr().out)
    assert keys == [f"order-7:{incarnation}:0:0"]


# --- every repair in a row


class Folder:
    def __init__(self, tmp_path):
        self.address = str(tmp_path / "orders.db")
        self._backup = tmp_path / "backup.db"

    def back_up(self):
        shutil.copytree(self.address, self._backup)

    def restore(self):
        shutil.rmtree(self.address)
        shutil.copytree(self._backup, self.address)


class Database:
    def __init__(self, tmp_path):
        self._schema = postgres_servers.Schema()
        self.address = self._schema.url
        self._dump = tmp_path / "shop.dump"

    def _run(self, program, *arguments):
        subprocess.run([postgres_servers.programs() / program, f"--dbname={self._schema.server.url}", *arguments], check=True)

    def back_up(self):
        self._run("pg_dump", "--format=custom", f"--file={self._dump}", f"--schema={self._schema.name}")

    def restore(self):
        self._schema.server.connection.execute(f"drop schema {self._schema.name} cascade")
        self._run("pg_restore", "--single-transaction", self._dump)
        self._schema.sql("delete from durable.workers")


def night(day):
    return datetime(2025, 1, day, 2, 30, tzinfo=UTC)


@pytest.mark.parametrize("kind", [Folder, pytest.param(Database, marks=pytest.mark.slow)])
def test_the_manuals_repairs_in_a_row_leave_each_invoice_paid_once_or_refunded_once(load, tmp_path, capsys, kind):
    """The outages last in real time here, so the policies give up at once."""
    program = load("bank", "payments", "nightly", edit=lambda source: re.sub(r"deadline=[\d_]+", "max_attempts=1", source))
    bank = program.bank
    store = kind(tmp_path)

    def command(*arguments):
        capsys.readouterr()
        code = main([*arguments, "--json", "--store", store.address])
        return code, json.loads(capsys.readouterr().out)

    def bill(runtime, *days):
        for day in days:
            runtime.trigger("billing", at=night(day)).result(60)
        settle(runtime, days)

    def settle(runtime, days):
        invoices = {f"{customer}-2025-01-{day:02}" for customer in ("ada", "bob") for day in days}
        until(lambda: invoices <= {one.workflow_id for one in runtime.list(workflow="collect") if one.status.finished})

    def order(runtime, number):
        handle = runtime.submit(program.payments.order, number, f"order-{number}", labels={"customer": "cleo"})
        until(lambda: len(handle.journal()) > 1)
        return handle

    with durable.open(store.address) as runtime:
        until(runtime.schedules)
        runtime.handle("schedule:billing").pause()  # the nights of this test are past ones
        bill(runtime, 1)
        lost_parcel = order(runtime, 7)

        bank.world["bank_is_up"] = False
        bill(runtime, 2, 3)
        lost_parcel.cancel()
        with pytest.raises(durable.WorkflowFailed, match="SagaRollbackFailed"):
            lost_parcel.result(60)
        bank.world["bank_is_up"] = True

        _, failures = command("latest", "--status", "failed", "--text", "SagaRollbackFailed")
        assert [one["workflow_id"] for one in failures] == ["order-7"]
        code, outcome = command("retry", "--status", "failed")
        assert (code, outcome["retried"], len(outcome["refused"])) == (1, ["order-7"], 4)
        with pytest.raises(durable.WorkflowCancelled):
            lost_parcel.result(60)
        code, outcome = command("retry", "--status", "failed", "--detached")
        assert (code, len(outcome["retried"])) == (0, 4)
        settle(runtime, [2, 3])
        order(runtime, 8)

    store.back_up()
    with durable.open(store.address) as runtime:
        bill(runtime, 4, 5)
        order(runtime, 9)
    store.restore()

    with durable.open(store.address) as runtime:
        for handle in runtime.backfill("billing", since=night(1), until=night(6)):
            handle.result(60)
        settle(runtime, range(1, 7))
        orders = [runtime.handle("order-8"), order(runtime, 9), order(runtime, 10)]
        code, outcome = command("cancel", "--label", "customer=cleo", "--yes")
        assert (code, sorted(outcome["cancelled"])) == (0, ["order-10", "order-8", "order-9"])
        until(lambda: all(handle.status() is durable.Status.CANCELLED for handle in orders))

    invoices = [(f"{customer}-2025-01-{day:02}", "paid") for customer in ("ada", "bob") for day in range(1, 7)]
    refunds = [(f"order-{number}", "refunded") for number in (7, 8, 9, 10)]
    assert sorted((charge.payment, charge.status) for charge in bank.ledger) == sorted(invoices + refunds)


@pytest.mark.slow
def test_the_manuals_statement_deletes_only_the_old_results_of_another_database(own_registrations):
    db = postgres_servers.Schema()

    @durable.transaction("once-card", database=db.url)
    def read_card(connection, card: str) -> str:
        return card

    @durable.workflow("once-reads-card")
    async def reads_card(ctx: durable.Context, card: str) -> None:
        await ctx.call(read_card, card)

    with durable.open("memory:") as runtime:
        runtime.submit(reads_card, "old").result(60)
        db.sql("update durable.outputs set at = at - interval '91 days'")
        runtime.submit(reads_card, "new").result(60)
        runtime.purge(0)
    assert db.sql("select output from durable.outputs order by at") == [("old",), ("new",)]
    [statement] = re.findall(r"```sql\n(delete .*)\n```", page("transactions"))
    db.sql(statement)
    assert db.sql("select output from durable.outputs") == [("new",)]
