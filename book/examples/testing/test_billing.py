import asyncio
from unittest.mock import Mock

import pytest
from billing import charge, subscribe

import durable
from durable.testing import crash_everywhere, run


@pytest.fixture(autouse=True)
def bank(monkeypatch):
    """Replace the function's body with a fake. Its retry policy stays."""
    fake = Mock(return_value="paid")
    monkeypatch.setattr(charge, "body", fake)
    return fake


async def subscription(cancel_on_day=None):
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(subscribe, "ada")
        if cancel_on_day:
            await asyncio.sleep(cancel_on_day * 86_400)
            await handle.send("cancel")
        return await handle.result()


def test_a_customer_who_cancels_in_time_pays_nothing(bank):
    assert run(subscription(cancel_on_day=29)) == "cancelled"
    bank.assert_not_called()


def flaky(customer):
    if durable.current_call().attempt < 3:
        raise ConnectionError("the bank does not answer")
    return "paid"


def test_a_charge_that_fails_is_tried_again(bank):
    bank.side_effect = flaky
    assert run(subscription()) == "paid"
    assert bank.call_count == 3


def test_the_audit_runs_once_a_week():
    async def four_weeks():
        async with durable.open("memory:") as runtime:
            await asyncio.sleep(28 * 86_400)
            return await runtime.list(workflow="audit", status="COMPLETED")

    assert len(run(four_weeks())) == 4


def test_no_crash_changes_the_result(bank):
    bank.side_effect = flaky
    crash_everywhere(subscribe, "ada", reset=bank.reset_mock).check()
