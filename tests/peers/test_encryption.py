"""With a keyring, every store runs the same workflows, and holds none of their values in plain text."""

import asyncio
import logging
import traceback
from pathlib import Path

import pydantic
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support.deployments import PATIENCE_S
from support.postgres_servers import wait_for

import durable
from durable.otel import Tracing

SECRET = "4111-1111-1111-1111"
KEYRING = durable.Keyring({1: bytes(range(32))})


@durable.function("peers-sealed-charge")
async def charge(card: str) -> str:
    await durable.current_call().emit(card)
    return card


@durable.workflow("peers-sealed-order")
async def order(ctx: durable.Context, card: str) -> str:
    return await ctx.call(charge, card)


def stored(store) -> bytes:
    if store.kind == "folder":
        return b"".join(path.read_bytes() for path in Path(store.address).glob("*.log"))
    if store.kind == "cluster":
        return b"".join(key + value for disk in store.disks for key, value in disk.scan(b""))
    tables = [store.schema.sql(f"select * from durable.{table}") for table in ("executions", "journal", "rows", "requests")]
    return repr(tables).encode()


@pytest.mark.feature("encryption at rest")
def test_no_value_is_stored_in_plain_text(deploy):
    store = deploy(durable.NodeConfig(keyring=KEYRING))
    handle = store.client.submit(order, SECRET, "order-7")
    assert handle.result(PATIENCE_S) == SECRET
    assert [item.value for item in handle.stream()] == [SECRET]
    with pytest.raises(durable.WorkflowAlreadyExists, match=r"another input\. Nothing"):
        store.client.submit(order, "another", "order-7")
    assert b"order-7" in stored(store)
    assert SECRET.encode() not in stored(store)


class Card(pydantic.BaseModel):
    number: str
    expires: str


@durable.function("peers-sealed-decline", retry=durable.RetryPolicy(max_attempts=2, initial_delay=0.01))
async def decline(card: str) -> None:
    raise LookupError(card) from ValueError(card)


@durable.function("peers-sealed-look-up", retry=durable.RetryPolicy(max_attempts=1))
async def look_up(card: str) -> Card:
    return {"number": card}


@durable.workflow("peers-sealed-failing")
async def failing(ctx: durable.Context, card: str) -> None:
    await ctx.receive("card", Card)
    unawaited = asyncio.ensure_future(ctx.call(decline, card))
    while not unawaited.done():
        await ctx.sleep(0.01)
    await ctx.call(look_up, card)


@pytest.mark.feature("encryption at rest")
def test_no_log_line_or_trace_quotes_a_value(deploy, caplog):
    caplog.set_level(logging.DEBUG, "durable")
    spans = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    store = deploy(durable.NodeConfig(keyring=KEYRING, observer=Tracing(provider)))
    handle = store.client.submit(failing, SECRET)
    handle.send("card", {"number": SECRET})
    handle.send("card", Card(number="1", expires="2030-01"))
    with pytest.raises(durable.WorkflowFailed, match="expires: Field required") as failure:
        handle.result(PATIENCE_S)
    assert SECRET not in "".join(traceback.format_exception(failure.value))
    for line in ("set aside", "LookupError: (encrypted) (test_encryption.py:", "never awaited", "EncodingError: (encrypted)"):
        wait_for(lambda line=line: line in caplog.text, line)
    assert SECRET not in caplog.text
    exported = "".join(span.to_json() for span in spans.get_finished_spans())
    assert "LookupError" in exported
    assert SECRET not in exported


@pytest.mark.feature("encryption at rest")
def test_divergence_is_logged_without_the_arguments(deploy, caplog):
    suffixes = iter(range(99))

    @durable.workflow("peers-sealed-changing")
    async def changing(ctx: durable.Context, card: str) -> None:
        await ctx.call(charge, f"{card} {next(suffixes)}")
        await ctx.receive("never")

    handle = deploy(durable.NodeConfig(keyring=KEYRING)).client.submit(changing, SECRET)
    wait_for(lambda: len(handle.journal()) == 2, "the receive")
    handle.pause()
    handle.resume()
    wait_for(lambda: "`durable show` says why" in caplog.text, "the divergence")
    assert SECRET in handle.metadata().error.message
    assert SECRET not in caplog.text
