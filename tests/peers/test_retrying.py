"""An outage can be found while it lasts: by a search, in the commands, in a notebook, in the metrics and in SQL."""

import json
import os

import pytest
from support.deployments import until

import durable
from durable import Context, Keyring, NodeConfig, RetryPolicy, Status, prometheus
from durable.cli import main

HOURLY = RetryPolicy(initial_delay=3_600, max_delay=3_600)
PARKING = NodeConfig(park_after=0)
ERROR = "ConnectionError: certificate expired"


def refund() -> None:
    raise ConnectionError("certificate expired")


durable.function("outage-thread", retry=HOURLY)(refund)
durable.function("outage-process", retry=HOURLY, executor="process")(refund)
durable.function("outage-routed", retry=HOURLY, on="outage-bank")(refund)


@durable.workflow("outage-order")
async def order(ctx: Context, function: str) -> None:
    if function:
        await ctx.call(function)
    await ctx.receive("archive")


def begin_outage(store, function="outage-thread"):
    """Start one order whose call fails, between two that only wait."""
    for workflow_id, name in ("before", ""), ("failing", function), ("after", ""):
        store.client.submit(order, name, workflow_id=workflow_id, labels={"shop": "main"})
    until(lambda: store.client.handle("failing").metadata().retrying)
    until(lambda: len(store.client.list(status="WAITING")) == 3)


def ids(executions):
    return [execution.workflow_id for execution in executions]


def gauge(store):
    lines = store.run(prometheus.exposition).decode().splitlines()
    [count] = [line.split()[1] for line in lines if line.startswith("durable_retrying_executions")]
    return float(count)


def command(store, capsys, *arguments):
    assert main([*arguments, "--seeds" if store.kind == "cluster" else "--store", store.address]) == 0
    return capsys.readouterr().out


def check_commands(store, capsys):
    assert ERROR in command(store, capsys, "show", "failing")
    assert "retrying after ConnectionError" in command(store, capsys, "latest")
    [listed] = json.loads(command(store, capsys, "latest", "--status", "retrying", "--json"))
    assert listed["error"] is None
    assert "certificate expired" in listed["retrying"]


def test_an_outage_is_found_everywhere_also_after_a_restart(deploy, capsys):
    store = deploy(PARKING)
    begin_outage(store)
    store.restart()
    for filters in {}, {"workflow": order.name}, {"labels": {"shop": "main"}}, {"text": "expired"}, {"since": 3_600}:
        assert ids(store.client.latest(1, status="retrying", **filters)) == ["failing"]
    assert store.client.latest(status="retrying", workflow="another") == []
    assert store.client.latest(status="retrying", labels={"shop": "outlet"}) == []
    assert store.client.latest(status="failed") == []
    found = store.client.latest(text="certificate")
    assert ids(found) == ["failing"]
    assert "retrying after ConnectionError" in found._repr_mimebundle_()["text/html"]
    assert "certificate expired" in found[0]._repr_mimebundle_()["text/html"]
    assert gauge(store) == 1
    check_commands(store, capsys)
    if store.kind != "cluster":
        store.stop()
        check_commands(store, capsys)


def test_a_bulk_cancel_takes_only_the_executions_that_are_retrying(deploy):
    store = deploy(PARKING)
    begin_outage(store)
    assert store.client.cancel(workflow=order.name, status="retrying") == ["failing"]
    until(lambda: store.client.handle("failing").status() is Status.CANCELLED)
    assert store.client.latest(status="retrying") == []
    assert gauge(store) == 0


@pytest.mark.parametrize("function", ["outage-process", "outage-routed"])
def test_a_call_that_fails_in_another_process_is_found(deploy, function):
    store = deploy(NodeConfig(park_after=0, serves=["outage-bank"]), PARKING)
    handles = [store.client.submit(order, function) for _ in range(4)]
    until(lambda: len(store.client.latest(status="retrying")) == len(handles))


@pytest.mark.slow
@pytest.mark.parametrize("deploy", ["postgres"], indirect=True)
@pytest.mark.parametrize("is_encrypted", [False, True])
def test_the_view_has_a_column_of_its_own(deploy, is_encrypted):
    store = deploy(NodeConfig(park_after=0, keyring=Keyring({1: os.urandom(32)}) if is_encrypted else None))
    begin_outage(store)
    query = "select workflow_id, error, retrying from durable.workflows where retrying is not null"
    assert store.schema.sql(query) == [("failing", None, "(encrypted)" if is_encrypted else ERROR)]
    assert ids(store.client.latest(status="retrying", text="certificate")) == ["failing"]
    assert gauge(store) == 1
    is_in_the_clear = store.schema.one("select bool_or(position('certificate' in rest) > 0) from durable.executions")
    assert is_in_the_clear is not is_encrypted
    store.client.handle("failing").terminate()
    assert store.schema.sql(query) == []


def test_filters_that_take_no_such_group_refuse_it(tmp_path, capsys):
    with durable.open(tmp_path) as runtime:
        with pytest.raises(ValueError, match=r"call latest\(status='retrying'\)"):
            runtime.list(status="retrying")
        with pytest.raises(ValueError, match="only FAILED and CANCELLED"):
            runtime.retry(status="retrying")
    with pytest.raises(SystemExit):
        main(["list", "--status", "retrying", "--store", str(tmp_path)])
    assert "durable latest --status retrying" in capsys.readouterr().err
