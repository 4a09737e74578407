"""Work that has to wait keeps its turn, and the command line says what it waits for."""

import threading

import pytest
from support.deployments import PATIENCE_S, until
from support.releases import withdraw

import durable
from durable import Context, Status
from durable.cli import main


def run_command(store, *words: str) -> None:
    assert main([*words, "--seeds" if store.kind == "cluster" else "--store", store.address]) == 0


@durable.workflow("waiting-import", limit=durable.Limit("importer", at_once=1))
async def limited_import(ctx: Context) -> None:
    await ctx.receive("done")


def test_the_journal_names_the_limit_of_a_queued_execution(store, capsys) -> None:
    until(store.client.submit(limited_import).journal)
    second = store.client.submit(limited_import)
    until(lambda: second.metadata().waits_for_limits)
    run_command(store, "journal", second.workflow_id)
    assert "waits for limit importer" in capsys.readouterr().out


def test_cancel_and_show_say_that_a_cancel_waits_for_the_code(deploy, capsys) -> None:
    async def order(ctx: Context) -> str:
        return await ctx.receive("paid", str)

    store = deploy()
    until(store.client.submit(durable.workflow("waiting-order")(order), workflow_id="order").journal)
    withdraw("waiting-order")
    store.restart()
    handle = store.client.handle("order")
    handle.send("paid", "in time")
    assert not handle.metadata().has_waiting_cancel
    run_command(store, "cancel", "order")
    assert "the cancel waits" in capsys.readouterr().err
    run_command(store, "show", "order")
    assert "waits for a process with matching code" in capsys.readouterr().out
    durable.workflow("waiting-order")(order)
    assert handle.result(PATIENCE_S) == "in time"


@pytest.mark.slow
def test_a_schedule_skips_while_a_thread_outlasts_its_run(store, caplog) -> None:
    may_end = threading.Event()

    @durable.function("waiting-export", timeout=0.2)
    def export() -> None:
        may_end.wait(PATIENCE_S)

    @durable.workflow("waiting-exports")
    async def exports(ctx: Context) -> None:
        await ctx.call(export)

    def runs(status: Status | None = None) -> list:
        return store.client.list(workflow="waiting-exports", status=status)

    try:
        store.client.schedule("exports", exports, every=1)
        until(lambda: runs(Status.FAILED))
        until(lambda: "no further run starts" in caplog.text or len(runs()) > 1)
        assert len(runs()) == 1
    finally:
        may_end.set()
    until(lambda: runs(Status.COMPLETED))
    store.client.schedule("exports", None)
