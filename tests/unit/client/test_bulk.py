"""A bulk action reports what became of each request, even if the answer comes after the client's patience has run out."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest
from support.memory_nodes import in_virtual_time
from support.ui_tabs import fail, loan

import durable
from durable import OutcomeUnknown
from durable.client.base import Client
from durable.client.requests import Cancel, Request, Retry
from durable.display.object_reprs import show
from durable.errors import ClusterError, StoreClosed, WorkflowError, WorkflowNotFound

LATE = OutcomeUnknown("no answer in time")


class LateDesk:
    """Carries out each retry and cancel, but raises an execution's next error instead of answering, as long as it has one."""

    def __init__(self, runtime: Any, **errors: list[Exception]) -> None:
        self.client = Client(self, runtime._entropy, runtime._value_bytes_max)
        self.asked = Counter[str]()
        self._desk = runtime._desk
        self._errors = errors

    async def ask(self, request: Request[Any]) -> Any:
        answer = await self._desk.ask(request)
        if isinstance(request, Retry | Cancel):
            self.asked[request.workflow_id] += 1
            if errors := self._errors.get(request.workflow_id):
                raise errors.pop(0)
        return answer


@in_virtual_time
async def test_retry_counts_every_execution_while_answers_keep_coming() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a", "b", "c")
        retried = await LateDesk(runtime, a=[LATE], b=[LATE] * 2, c=[LATE] * 3).client.retry()
    assert sorted(retried) == ["a", "b", "c"]
    assert retried.refused == {}


@in_virtual_time
async def test_cancel_counts_an_execution_whose_answer_was_late() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(loan, workflow_id="a")
        assert await LateDesk(runtime, a=[LATE]).client.cancel(workflow=loan.name) == ["a"]


@in_virtual_time
async def test_retry_gives_up_after_a_round_without_an_answer() -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a", "b")
        desk = LateDesk(runtime, b=[LATE] * 10)
        retried = await desk.client.retry()
    assert desk.asked == {"a": 1, "b": 2}
    assert retried.refused == {"b": LATE}
    assert "outcome unknown" in str(show(retried))


@pytest.mark.parametrize("error", [ClusterError("nothing was done"), StoreClosed("closed"), WorkflowNotFound("purged since")])
@in_virtual_time
async def test_repeat_that_cannot_tell_leaves_the_outcome_unknown(error: Exception) -> None:
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a")
        assert (await LateDesk(runtime, a=[LATE, error]).client.retry()).refused == {"a": LATE}


@in_virtual_time
async def test_refusal_that_comes_late_is_reported_as_a_refusal() -> None:
    refusal = WorkflowError("it has reacted to the failure")
    async with durable.open("memory:") as runtime:
        await fail(runtime, "a")
        assert (await LateDesk(runtime, a=[LATE, refusal]).client.retry()).refused == {"a": refusal}
