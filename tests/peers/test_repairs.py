"""A retry repairs the same things on every store, although a parent and its children live on different workers."""

import pytest
from support.billing import ALERT, SERVICES, family, invoice, sale
from support.deployments import PATIENCE_S, until

import durable
from durable import Status, WorkflowError, WorkflowFailed

KEYRING = durable.Keyring({1: bytes(range(32))})


@pytest.fixture(params=[None, KEYRING], ids=["plain", "encrypted"])
def client(request, deploy):
    SERVICES.__init__()
    return deploy(durable.NodeConfig(keyring=request.param)).client


def failure_ids(client):
    return [each.workflow_id for each in client.latest(50, status="failed")]


def test_despite_reaches_children_on_other_workers(client):
    SERVICES.broken.add("charge")
    handle = client.submit(family, [("invoice", "")] * 8, "night")
    with pytest.raises(WorkflowFailed, match="no answer to charge"):
        handle.result(PATIENCE_S)
    SERVICES.broken.clear()
    with pytest.raises(WorkflowError, match=f"--despite {ALERT}"):
        handle.retry()
    assert "no answer to charge" in handle.metadata().error.message
    assert client.retry(workflow=invoice.name, despite=ALERT) == ["night"]
    assert handle.result(PATIENCE_S) == ["shipped"] * 8
    for number in range(8):
        assert SERVICES.done(f"night/{number}") == ["charge", "alert", "ship"]


def test_failed_rollbacks_are_listed_and_finished_however_their_runs_have_ended(client):
    SERVICES.broken.update(["ship", "refund"])
    completed = client.submit(sale, "goes on", "sale")
    cancelled = client.submit(family, [("sale", "waits")] * 8, "night")
    until(lambda: SERVICES.done("night").count("charge") == 8)
    cancelled.cancel()
    until(lambda: len(failure_ids(client)) == 9 and cancelled.status() is Status.CANCELLED)
    SERVICES.broken.clear()
    SERVICES.requests.clear()
    cancelled.retry()
    assert not client.retry(text="'sale' of the workflow", detached=True).refused
    until(lambda: len(SERVICES.requests) == 9 and not failure_ids(client))
    assert SERVICES.requests == ["refund"] * 9
    assert cancelled.status() is Status.CANCELLED
    assert completed.result(PATIENCE_S) == "not available"
