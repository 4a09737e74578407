"""The lists show an outage while it lasts, and find what their chips and labels promise."""

import asyncio

import pytest
from support.memory_nodes import in_virtual_time
from support.ui_incidents import patient
from support.ui_tabs import BANK, Tab, bill, fail, loan

import durable


@durable.workflow("lists-raises")
async def raises(ctx: durable.Context, name: str) -> None:
    raise type(name, (Exception,), {})


@in_virtual_time
async def test_front_page_warns_of_a_failing_step_while_it_fails() -> None:
    async with durable.open("memory:") as runtime:
        BANK["is_up"] = False
        await runtime.submit(patient, workflow_id="stuck")
        await runtime.submit(loan, workflow_id="healthy")
        await asyncio.sleep(5)
        tab = await Tab(runtime).open("/")
        assert tab.text("#outage") == "Retrying now: 1 execution with a failing step ConnectionError 1"
        await tab.follow("ConnectionError")
        assert tab.text("a.id") == "stuck"
        assert "retrying after ConnectionError the bank is down" in tab.text("td.gave")
        BANK["is_up"] = True
        await asyncio.sleep(5)
        assert (await tab.open("/?tab=retrying")).text("#outage") == ""
        assert tab.text(".nothing") == "No step is being retried."


@in_virtual_time
async def test_every_error_gets_a_chip() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit_many(raises, {f"order-{number}": f"Error{number}" for number in range(12)})
        await asyncio.sleep(60)
        assert len((await Tab(runtime).open("/")).page.select(".kinds a")) == 12


@in_virtual_time
async def test_chip_finds_its_failures_behind_many_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("durable.engine.executions.time_index.MISSES_MAX", 2)
    async with durable.open("memory:") as runtime:
        await fail(runtime, "bank")
        await asyncio.sleep(60)
        await fail(runtime, *(f"declined-{number}" for number in range(10)))
        assert (await (await Tab(runtime).open("/")).follow("ConnectionError")).text("a.id") == "bank"


@pytest.mark.parametrize(("typed", "found"), [("customer=ada ", "ada"), (" customer = ada", "ada"), ("customer=bob ", "spaced")])
@in_virtual_time
async def test_spaces_around_a_label_count_only_if_it_has_them(typed: str, found: str) -> None:
    async with durable.open("memory:") as runtime:
        for workflow_id, customer in ("ada", "ada"), ("bob", "bob"), ("spaced", "bob "):
            await runtime.submit(bill, workflow_id=workflow_id, labels={"customer": customer})
        assert (await (await Tab(runtime).open("/?tab=all")).press("Filter", label=typed)).text("a.id") == found
