"""The observer, and the traces that `durable.otel` makes with it. No test touches OpenTelemetry's global provider."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import get_current_span
from support.child_processes import child
from support.deployments import KINDS, running
from support.memory_nodes import asynchronous, until

import durable
from durable import Context, NodeConfig, RetryPolicy
from durable.otel import Tracing


class Spans:
    def __init__(self) -> None:
        provider = TracerProvider(shutdown_on_exit=False)
        exporter = InMemorySpanExporter()
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        self.tracing = Tracing(provider)
        self.all = exporter.get_finished_spans
        self.inside = provider.get_tracer("test").start_as_current_span

    def tree(self, parent: int | None = None, indent: str = "") -> list[str]:
        lines = []
        for span in self.all():
            if (span.parent and span.parent.span_id) == parent:
                lines += [indent + span.name + "!" * (not span.status.is_ok), *self.tree(span.context.span_id, indent + " ")]
        return lines


@durable.function(retry=RetryPolicy(max_attempts=2, initial_delay=0.001))
def seen_in_thread() -> str:
    if durable.current_call().attempt == 1:
        raise ConnectionError("reset")
    return getattr(get_current_span(), "name", "")


@durable.function
async def seen_on_loop(seconds: float = 0) -> str:
    await asyncio.sleep(seconds)
    return getattr(get_current_span(), "name", "")


@durable.workflow
async def seen_child(ctx: Context, seconds: float) -> str:
    return await ctx.call(seen_on_loop, seconds)


@durable.workflow
async def seen_order(ctx: Context) -> list[str]:
    return [await ctx.call(seen_in_thread), await ctx.start(seen_child, 0)]


@durable.workflow
async def seen_twice(ctx: Context, again: bool) -> None:
    if again:
        ctx.continue_as_new(False)
    raise KeyError("revenue")


@pytest.mark.parametrize("store", KINDS)
def test_a_trace_leads_from_a_clients_request_into_every_body(store: str, tmp_path: Path) -> None:
    spans = Spans()
    with running(store, tmp_path, NodeConfig(observer=spans.tracing)) as where, spans.inside("request"):
        with durable.connect(where, observer=spans.tracing, patience=60) as orders:
            handle = orders.submit(seen_order)
            assert handle.result(60) == ["seen_in_thread", "seen_on_loop"]
        assert get_current_span().name == "request"
    assert spans.tree() == [
        "request",
        " submit seen_order",
        "  seen_in_thread!",
        "  seen_in_thread",
        "  submit seen_child",
        "   seen_on_loop",
        "   finish seen_child",
        "  finish seen_order",
    ]


def test_the_host_begins_a_trace_if_none_comes_and_a_new_run_links_to_the_old(tmp_path: Path) -> None:
    spans = Spans()
    with spans.inside("start-up"), durable.open(tmp_path, NodeConfig(observer=spans.tracing)), durable.connect(tmp_path) as orders:
        handle = orders.submit(seen_twice, True)
        with pytest.raises(durable.WorkflowFailed):
            handle.result(60)
    assert spans.tree() == ["submit seen_twice", "continue seen_twice", " finish seen_twice!", "start-up"]
    first, second, *_ = spans.all()
    assert [link.context.span_id for link in second.links] == [first.context.span_id]


class Declined(Exception):
    pass


@durable.function
async def seen_declined() -> None:
    raise Declined


@durable.workflow
async def seen_failing(ctx: Context) -> None:
    await ctx.call(seen_declined)


def test_a_span_names_the_class_of_its_error_with_the_module() -> None:
    spans = Spans()
    with durable.open("memory:", NodeConfig(observer=spans.tracing)) as orders, pytest.raises(durable.WorkflowFailed):
        orders.submit(seen_failing).result(60)
    assert [span.attributes["error.type"] for span in spans.all() if not span.status.is_ok] == [f"{__name__}.Declined"] * 2


KILLED = """
    import sys, durable
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

    @durable.function
    def step(name: str) -> None:
        if name == sys.argv[2]:
            print("stuck", flush=True)
            input()

    @durable.workflow
    async def order(ctx: durable.Context) -> None:
        await ctx.call(step, "charge")
        await ctx.call(step, "ship")

    provider = TracerProvider()
    line = lambda span: f"{span.context.trace_id} {span.name} {span.attributes.get('durable.step')}\\n"
    provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=line)))
    with durable.open(sys.argv[1], durable.NodeConfig(observer=durable.otel.Tracing(provider))) as orders:
        (orders.submit(order, workflow_id="o") if sys.argv[2] else orders.handle("o")).result(60)
"""


def test_one_trace_survives_a_sigkill_and_the_replay_adds_nothing(tmp_path: Path) -> None:
    with child(KILLED, tmp_path, "ship") as first:
        lines = list(iter(first.line, "stuck"))
    with child(KILLED, tmp_path, "") as second:
        lines += [second.line(), second.line()]
    traces, names = zip(*(line.split(" ", 1) for line in lines), strict=True)
    assert len(set(traces)) == 1
    assert names == ("submit order None", "step 0", "step 1", "finish order None")


@asynchronous
async def test_a_cancelled_attempt_ends_its_span_without_an_error() -> None:
    spans = Spans()
    async with durable.open("memory:", NodeConfig(observer=spans.tracing)) as orders:
        handle = await orders.submit(seen_child, 3600)
        await until(lambda: spans.tracing._open)
        await handle.cancel()
    assert spans.tree() == ["submit seen_child", " seen_on_loop", " finish seen_child"]


def test_a_broken_observer_is_logged_once_and_harms_nobody(caplog: pytest.LogCaptureFixture) -> None:
    class Broken(durable.Observer):
        submitted = began = ended = finished = lambda *_: 1 / 0

    with durable.open("memory:", NodeConfig(observer=[Broken(), Spans().tracing])) as orders:
        assert orders.submit(seen_order).result(60) == ["seen_in_thread", "seen_on_loop"]
    assert sum(message.startswith("Broken.began") for message in caplog.messages) == 1


def test_a_class_is_not_an_observer() -> None:
    with pytest.raises(TypeError, match="an instance of"):
        NodeConfig(observer=Tracing)
