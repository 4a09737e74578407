"""Decides what becomes of a submit: it starts an execution, repeats the submit that did, or is refused.

A submit with ``again``, ``send`` or ``key`` has further outcomes: see `durable.engine.messages.id_reuse`.
"""

from __future__ import annotations

import operator
import sys
from itertools import takewhile

from msgspec.structs import replace

from durable.client.requests import Submit
from durable.engine.core.state import NodeState
from durable.engine.executions import creation, purging, store_requirements
from durable.errors import EncodingError, MailRefused, Overloaded, WorkflowAlreadyExists
from durable.journal.entries import Start, Terms
from durable.journal.equivalence import are_equivalent
from durable.journal.values import built_ins, marks, optional_fields, summaries
from durable.workflows.registry import REGISTRY, SCHEDULE_WORKFLOW

RESERVED_S = 2.0
"""How long a place is kept for a submit that does not come."""


def accept(engine: NodeState, request: Submit) -> None:
    """Start the execution, unless this submit has done so before."""
    workflow_id = request.workflow_id
    existing_start = creation.start_of(engine, workflow_id)
    if existing_start is not None:
        check_same(request, existing_start, hides_values=engine.storage.keyring is not None)
        return
    was_purged = purging.has_tombstone(engine, workflow_id)
    if was_purged and purging.is_purged(engine, workflow_id):
        raise recently_purged_error(workflow_id)
    request = resolve(engine, request)
    check_can_start(engine, request)
    creation.create(engine, start_for(engine, request), workflow_id, is_unused=not was_purged)


def resolve(engine: NodeState, request: Submit) -> Submit:
    """Do the checks that a caller without the workflow's code could not. Raises `NotRegistered` or `EncodingError`."""
    if request.version is not None:
        return request
    module = request.module
    version = None
    if request.planned_version:
        module, version, input_json = REGISTRY.for_new_run(request.workflow, module, request.planned_version, request.input_json)
        request = replace(request, input_json=input_json)
    definition = REGISTRY.workflow(request.workflow, module, version)
    submitted_json = None if request.is_default else request.input_json
    input_json = definition.checked_input(submitted_json, engine.config.value_bytes_max)
    return replace(request, version=definition.version, module=definition.module, input_json=input_json)


def check_can_start(engine: NodeState, request: Submit) -> None:
    """Raises `NotAllowedHere` or `Overloaded`."""
    store_requirements.check(engine, request.workflow, request.module, request.version)
    _check_room(engine.pending_count(), engine.config.max_pending)


def _check_room(pending_count: int, max_pending: int) -> None:
    if pending_count >= max_pending:
        raise Overloaded(
            f"{pending_count:,} executions are accepted and not finished, and max_pending is {max_pending:,}. Nothing was "
            "accepted: submit again later."
        )


def start_for(engine: NodeState, request: Submit) -> Start:
    """Return the first row for a submit that has been through `resolve`."""
    assert request.version is not None
    start = creation.new_start(
        engine,
        request.workflow,
        request.version,
        request.input_json,
        request.workflow_id,
        module=request.module,
        trace=request.trace,
    )
    options = request.options
    if options is not None and 0 < options.accepted_ms < start.timestamp and request.workflow in REGISTRY.limited:
        start = replace(start, timestamp=options.accepted_ms)  # which is its rank in the limit's queue
    if request.delay_ms or request.at_ms:
        begins_at_ms = start.timestamp + request.delay_ms if request.delay_ms else request.at_ms
        start = replace(start, begins_at=begins_at_ms)
    if options is not None and (options.labels or options.timeout_ms):
        counts_from_ms = max(options.accepted_ms or start.timestamp, start.begins_at)
        start = replace(start, terms=Terms(options.labels, options.timeout_ms).counted_from(counts_from_ms))
    return start


def recently_purged_error(workflow_id: str) -> WorkflowAlreadyExists:
    return WorkflowAlreadyExists(
        f"{workflow_id!r} has finished and was purged less than an hour ago: a submit that is repeated must not run it again. "
        "Nothing was started; use another id."
    )


def already_finished_error(workflow_id: str) -> MailRefused:
    return MailRefused(f"{workflow_id!r} has finished, so the message was not accepted. To run it again, pass again=True.")


def check_same(request: Submit, existing_start: Start, *, hides_values: bool) -> None:
    """Raise `WorkflowAlreadyExists` unless a submit may be given the execution that has its id."""
    if problem := describe_difference(request, existing_start, hides_values):
        raise WorkflowAlreadyExists(f"{request.workflow_id!r} {problem}. Nothing was started; use another id.")


def describe_difference(request: Submit, existing_start: Start, hides_values: bool) -> str:
    """Say how the execution that has an id differs from the one that is asked for. Empty if the request is a repeat."""
    workflow = request.workflow
    if existing_start.workflow != workflow:
        return f"is an execution of workflow {existing_start.workflow!r}, not of {workflow!r}"
    if REGISTRY.are_two(workflow, existing_start.module, request.module):
        return (
            f"is an execution of the workflow {workflow!r} from the module {existing_start.module!r}, not from {request.module!r}"
        )
    if request.options is not None and request.options.again:
        if existing_start.parent is not None:  # the parent may yet ask for its result, or have it retried
            return f"is a child of {existing_start.parent.workflow_id!r}, so its id cannot be used again"
        return "is a schedule" if workflow == SCHEDULE_WORKFLOW else ""
    input_json = None if request.is_default else request.input_json  # the caller may not know the default
    if input_json is None and (definition := REGISTRY.workflows.get(workflow)) is not None:
        input_json = definition.encode_input() if definition.has_default else b"null"
    if existing_start.run > 0 or input_json is None or existing_start.input_json == input_json:
        return ""
    if not _is_same_input(existing_start, input_json):
        return "was started with another input" + ("" if hides_values else f" ({_contrast(existing_start.input_json, input_json)})")
    if _have_other_notes(existing_start.input_json, input_json):
        return "was started with the same values, but in an input with other set fields or of another class"
    return ""


def _contrast(existing_json: bytes, input_json: bytes) -> str:
    """Show two inputs around their first difference, as in ``0, not 0.0``."""
    texts = [summaries.summarized(marks.public_json(data)) for data in (existing_json, input_json)]
    common_length = sum(takewhile(bool, map(operator.eq, *texts)))
    start = max(0, common_length - 40)
    end = start + 80
    existing_text, input_text = (("…" if start else "") + text[start:end] + ("…" if text[end:] else "") for text in texts)
    return existing_text if existing_text == input_text else f"{existing_text}, not {input_text}"


def _have_other_notes(existing_json: bytes, input_json: bytes) -> bool:
    """Whether equal inputs differ in their classes or their set fields. A field that only one of them has does not count."""
    if optional_fields.are_same_but_for_unset(existing_json, input_json, compare_set_fields=True):
        existing_json = marks.without_unset(existing_json)
    return marks.have_conflicting_notes(existing_json, input_json)


def _is_same_input(existing_start: Start, input_json: bytes) -> bool:
    """Whether an execution was given the same input, with other notes, in another spelling, or in an older encoding."""
    if marks.are_same(existing_start.input_json, input_json):
        return True
    definition = REGISTRY.workflows.get(existing_start.workflow)
    if definition is None:
        return False
    input_json = built_ins.only_decimals(input_json)  # an older execution may hold the same input as plain JSON
    try:
        submitted_input = definition.decode_input(input_json)
        if existing_start.encoding >= 2:
            return are_equivalent(existing_start.input_json, input_json, submitted_input, existing_start.encoding)
        if existing_start.encoding == 1:
            input_json = definition.encode_input(submitted_input, sys.maxsize, encoding=1)
            return are_equivalent(existing_start.input_json, input_json, submitted_input, encoding=1)
        return bool(definition.decode_input(existing_start.input_json) == submitted_input)
    except (EncodingError, ValueError):  # an array cannot be compared with `==`
        return False


class Places:
    """The places within ``max_pending`` that a node has promised to submits that are on their way."""

    def __init__(self, engine: NodeState) -> None:
        self._engine = engine
        self._expiry_by_id: dict[str, float] = {}
        """When each promise ends, by workflow id."""

    def reserve(self, workflow_id: str) -> str:
        """Answer a `durable.client.requests.Reserve`."""
        engine = self._engine
        now_s = self._engine.loop.time()
        self._expiry_by_id = {
            reserved_id: expires_at
            for reserved_id, expires_at in self._expiry_by_id.items()
            if expires_at > now_s and reserved_id != workflow_id
        }
        if workflow_id not in engine.live:
            try:
                _check_room(engine.pending_count(len(self._expiry_by_id)), engine.config.max_pending)
            except Overloaded as error:
                return str(error)
            self._expiry_by_id[workflow_id] = now_s + RESERVED_S
        return ""

    def release(self, workflow_id: str) -> None:
        """The submit has come."""
        self._expiry_by_id.pop(workflow_id, None)
