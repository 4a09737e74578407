"""Prints a line for each span of an order. Kill it, and run it again with --approve."""

import logging
import sys

from musicshop import Order, sell
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

import durable


def line(span):
    return f"trace {span.context.trace_id >> 104:06x}  {span.name:<12} {span.status.description or 'ok'}\n"


logging.disable(logging.WARNING)
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=line)))
trace.set_tracer_provider(provider)

config = durable.NodeConfig(observer=durable.otel.Tracing())
with durable.open("orders.db", config) as runtime:
    if "--approve" in sys.argv:
        runtime.handle("order-1").send("approval", True)
    else:
        runtime.submit(sell, Order("piano", 4200, "slow"), "order-1")
    runtime.handle("order-1").result()
