"""OpenTelemetry: one trace for an execution, across retries, crashes and processes.

::

    durable.open("orders.db", durable.NodeConfig(observer=durable.otel.Tracing()))

    POST /orders                       your span
    └── submit process_order           its ``traceparent`` is recorded with the execution
        ├── charge                     one span for each attempt, in whichever process runs it
        │   └── POST bank              spans that the body makes
        ├── submit deliver             a child, with its own spans below
        └── finish process_order

No span covers a whole workflow, because it would stay open for days and be lost with its process. ``continue_as_new`` begins a new
trace that links to the old one, so that no trace grows for ever.

A span that the workflow's own code makes belongs to the same trace. If it begins during a replay, a parent-based sampler, which is
the default, drops it.
"""

from __future__ import annotations

from asyncio import CancelledError

from durable.journal.entries import Status
from durable.journal.failures import HIDDEN_TEXT, full_message
from durable.workflows.machine import INITIAL_CONTEXT_VARIABLES, running_machine
from durable.workflows.observer import ObservedCall, ObservedEnd, Observer

try:
    from opentelemetry.context import Context, attach
    from opentelemetry.trace import (
        INVALID_SPAN_CONTEXT,
        Link,
        NonRecordingSpan,
        Span,
        SpanContext,
        SpanKind,
        StatusCode,
        TraceFlags,
        TracerProvider,
        get_current_span,
        get_tracer,
        set_span_in_context,
    )
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError as missing:
    raise ImportError("tracing needs the package opentelemetry-api: run pip install '.[otel]' in the clone of durable") from missing

__all__ = ["Tracing"]

_W3C = TraceContextTextMapPropagator()


class Tracing(Observer):
    """An observer for `NodeConfig.observer` that makes an OpenTelemetry span for each submit, each attempt of a function, and each
    end of an execution. Spans hold names, ids and errors, but no inputs or results. If the store is encrypted, they hold only the
    class of an error.

    Args:
        tracer_provider: makes the spans; by default, the global provider.

    Edge cases:

    - No span covers a whole workflow, because it would be lost with its process.
    - ``continue_as_new`` begins a new trace that links to the old one.
    - A function with ``executor="process"`` gets a span for each attempt too. But its code runs in another process, where that span
      is not the current span.
    - A span that the workflow's own code makes becomes part of the execution's trace, unless it begins during a replay. A
      parent-based sampler, which is the default, then drops it, but ``always_on`` and ``traceidratio`` export it again. Do not keep
      such a span open while the workflow waits: the runtime may unload a waiting execution from memory, and that ends the span.
    - A process that is killed never reports the span of the attempt that it was running.
    """

    def __init__(self, tracer_provider: TracerProvider | None = None) -> None:
        self._tracer = get_tracer("durable", tracer_provider=tracer_provider)
        self._open: dict[ObservedCall, Span] = {}

    def submitted(self, workflow: str, workflow_id: str, parent_trace: str) -> str:
        parent = _context_of(parent_trace) if parent_trace else None
        with self._tracer.start_span(f"submit {workflow}", parent, SpanKind.PRODUCER, _about(workflow, workflow_id)) as span:
            return _trace_of(span)

    def continued(self, workflow: str, workflow_id: str, trace: str) -> str:
        links = [Link(get_current_span(_context_of(trace)).get_span_context())] if trace else []
        about = _about(workflow, workflow_id)
        with self._tracer.start_span(f"continue {workflow}", Context(), SpanKind.PRODUCER, about, links) as span:
            return _trace_of(span)

    def began(self, call: ObservedCall) -> None:
        about = _about(call.workflow, call.workflow_id) | {"durable.step": call.step, "durable.attempt": call.attempt}
        span = self._open[call] = self._tracer.start_span(call.function, _context_of(call.trace), SpanKind.CONSUMER, about)
        attach(set_span_in_context(span))  # no detach: the context belongs to this attempt, and ends with it

    def ended(self, call: ObservedCall, error: BaseException | None) -> None:
        with self._open.pop(call) as span:
            if isinstance(error, CancelledError):
                span.set_attribute("durable.cancelled", True)
            elif error is not None and call._is_encrypted:
                _mark_failed(span, _full_name(type(error)), HIDDEN_TEXT)
            elif error is not None:
                span.record_exception(error)
                _mark_failed(span, _full_name(type(error)), str(error))

    def finished(self, execution: ObservedEnd) -> None:
        about = _about(execution.workflow, execution.workflow_id) | {"durable.status": execution.status.value}
        with self._tracer.start_span(f"finish {execution.workflow}", _context_of(execution.trace), attributes=about) as span:
            if execution.status is Status.FAILED and execution.error is not None:
                message = HIDDEN_TEXT if execution._is_encrypted else full_message(execution.error)
                _mark_failed(span, execution.error.error_type, message)


class _SpanOfExecution(NonRecordingSpan):
    """The current span in the code of every workflow. It stands for the ``submit`` span of the execution that is running."""

    def get_span_context(self) -> SpanContext:
        submit = span_of_execution().get_span_context()
        machine = running_machine()
        if machine is None or not machine.is_replaying:
            return submit
        return SpanContext(submit.trace_id, submit.span_id, submit.is_remote, TraceFlags(TraceFlags.DEFAULT), submit.trace_state)


INITIAL_CONTEXT_VARIABLES.run(attach, set_span_in_context(_SpanOfExecution(INVALID_SPAN_CONTEXT), Context()))


def span_of_execution() -> Span:
    """Return the ``submit`` span of the workflow whose code is running. It is invalid if the execution has no trace."""
    machine = running_machine()
    return get_current_span(_context_of(machine.start.trace if machine else ""))


def _about(workflow: str, workflow_id: str) -> dict[str, str | int]:
    return {"durable.workflow": workflow, "durable.workflow_id": workflow_id}


def _full_name(error_class: type[BaseException]) -> str:
    """Name a class as the event of an exception does."""
    return f"{error_class.__module__}.{error_class.__qualname__}".removeprefix("builtins.")


def _mark_failed(span: Span, kind: str, message: str) -> None:
    span.set_attribute("error.type", kind)
    span.set_status(StatusCode.ERROR, message)


def _trace_of(span: Span) -> str:
    """Return the span's ``traceparent`` and, after a space, its ``tracestate``."""
    headers: dict[str, str] = {}
    _W3C.inject(headers, set_span_in_context(span))
    return f"{headers.get('traceparent', '')} {headers.get('tracestate', '')}".strip()


def _context_of(trace: str) -> Context:
    parent, _, state = trace.partition(" ")
    return _W3C.extract({"traceparent": parent, "tracestate": state})
