"""On every store, a command reports its outcome, and does no more than it was told."""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from support.deployments import KINDS, running, until
from support.memory_nodes import own_schedules
from support.ui_tabs import BANK, LEDGER, bill, loan, sell

import durable
from durable import Status
from durable.cli import main

Command = Callable[..., tuple[int, str]]
NEVER = "0 3 29 2 *"


@durable.workflow("outcomes-meeting")
async def meeting(ctx: durable.Context, at: datetime) -> str:
    return str(at.tzinfo)


@pytest.fixture
def store() -> str:
    return "folder"


@pytest.fixture
def address(store: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    own_schedules(monkeypatch)
    LEDGER.clear()
    with running(store, tmp_path) as where:
        yield where


@pytest.fixture
def orders(address: str) -> Iterator[durable.Opening]:
    with durable.connect(address) as client:
        yield client


@pytest.fixture
def command(store: str, address: str, capsys: pytest.CaptureFixture[str]) -> Command:
    def run(*arguments: str) -> tuple[int, str]:
        capsys.readouterr()
        code = main([*arguments, "--seeds" if store == "cluster" else "--store", address])
        return code, "".join(capsys.readouterr())

    return run


def waiting_loan(orders: durable.Opening) -> durable.BlockingHandle[list[bool]]:
    handle = orders.submit(loan, workflow_id="loan")
    until(handle.journal)
    return handle


def fail(orders: durable.Opening, order: str) -> durable.BlockingHandle[None]:
    BANK["is_up"] = False
    handle = orders.submit(sell, order, order)
    with suppress(durable.WorkflowFailed):
        handle.result(60)
    BANK["is_up"] = True
    return handle


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine may take longer to deliver a message than a command waits."""
    monkeypatch.setattr("durable.client.outcomes._PAUSES_S", [0.02] * 3000)


@pytest.mark.parametrize("store", KINDS)
def test_send_tells_received_set_aside_unread_and_repeated_apart(orders, command: Command, patient) -> None:
    waiting_loan(orders)
    code, said = command("send", "loan", "approval", '"yes"', "--key=k")
    assert code == 1
    assert "set aside" in said
    assert "bool" in said
    assert command("send", "loan", "approval", "true", "--key=k") == (0, "")
    assert "sent before" in command("send", "loan", "approval", "true", "--key=k")[1]
    code, said = command("send", "loan", "aproval", "true")
    assert code == 0
    assert "no step has received it" in said
    assert "true in channel 'aproval'" in command("show", "loan")[1]


@pytest.mark.parametrize("store", KINDS)
def test_key_counts_again_after_a_retry_from_the_start(orders, command: Command, patient) -> None:
    handle = waiting_loan(orders)
    command("send", "loan", "approval", "true", "--key=k")
    handle.terminate()
    handle.retry(from_start=True)
    until(handle.journal)
    assert command("send", "loan", "approval", "true", "--key=k") == (0, "")


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
def test_stop_of_a_failed_execution_fails(orders, command: Command, verb: str) -> None:
    fail(orders, "order")
    assert command(verb, "order") == (1, "durable: 'order' has already failed. Nothing was stopped.\n")


@pytest.mark.parametrize("verb", ["cancel", "terminate", "pause"])
def test_second_stop_has_nothing_to_do(orders, command: Command, verb: str) -> None:
    handle = waiting_loan(orders)
    assert command(verb, "loan") == (0, "")
    until(lambda: handle.status() in (Status.CANCELLED, Status.PAUSED))
    code, said = command(verb, "loan")
    assert code == 0
    assert "nothing to do" in said


def test_bulk_retry_names_its_count_and_its_filter(orders, command: Command) -> None:
    for order in "visa", "cash":
        fail(orders, order)
    _, said = command("retry", "--status=failed", "--text=visa", "--since=2h", "--workflow=tabs-sell")
    assert "1 failed execution of the workflow 'tabs-sell', with the text 'visa' in the id, input or error, in the last 2 h" in said


@pytest.mark.parametrize("option", ["text", "workflow"])
def test_empty_filter_retries_nothing(orders, command: Command, option: str) -> None:
    handle = fail(orders, "order")
    assert command("retry", "--status=failed", f"--{option}=")[0] == 2
    with pytest.raises(ValueError, match="a filter is empty"):
        orders.retry(**{option: ""})
    assert handle.status() is Status.FAILED


@pytest.mark.parametrize("option", ["--store", "--seeds"])
def test_empty_address_does_not_stand_for_the_default_store(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["purge", "--older-than=0", option, ""])
    assert "it is empty" in capsys.readouterr().err


def plan_of(orders: durable.Opening) -> dict:
    return json.loads(orders.handle("schedule:eu").metadata().input_json)["plan"]


@pytest.mark.parametrize("store", KINDS)
def test_change_of_a_schedule_keeps_what_it_omits(orders, command: Command) -> None:
    orders.schedule("eu", bill, "Europe", cron=NEVER, zone="Europe/Berlin", missed="none", overlap="allow")
    code, said = command("schedule", "eu", "tabs-bill", "--cron", "0 4 29 2 *")
    assert (code, said) == (0, "durable: the schedule keeps its input, --zone Europe/Berlin, --missed none, --overlap allow\n")
    orders.trigger("eu").result(60)
    assert LEDGER == ["Europe"]
    until(lambda: plan_of(orders)["times"]["cron"] == "0 4 29 2 *")
    plan = plan_of(orders)
    assert (plan["times"]["zone"], plan["missed"], plan["overlap"]) == ("Europe/Berlin", "none", "allow")


def test_new_input_keeps_the_zone(orders, command: Command) -> None:
    orders.schedule("eu", bill, "Europe", cron=NEVER, zone="Europe/Berlin")
    command("schedule", "eu", "tabs-bill", "--cron", NEVER, "--input", '"France"')
    orders.trigger("eu").result(60)
    assert LEDGER == ["France"]
    assert "Berlin" in orders.schedules()[0].when


def test_kept_input_keeps_its_zone(orders, command: Command) -> None:
    orders.schedule("eu", meeting, datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Berlin")), cron=NEVER)
    assert command("schedule", "eu", "outcomes-meeting", "--every=999d")[0] == 0
    assert orders.trigger("eu").result(60) == "Europe/Berlin"


def test_another_workflow_needs_an_input_of_its_own(orders, command: Command) -> None:
    orders.schedule("eu", sell, "Europe", cron=NEVER)
    code, said = command("schedule", "eu", "tabs-bill", "--cron", NEVER)
    assert code == 2
    assert "Give --input" in said


def test_schedule_that_is_ended_first_starts_from_the_defaults(orders, command: Command) -> None:
    orders.schedule("eu", bill, "Europe", cron=NEVER, zone="Europe/Berlin")
    command("schedule", "eu", "--end")
    assert command("schedule", "eu", "tabs-bill", "--cron", NEVER) == (0, "")
    orders.trigger("eu").result(60)
    assert LEDGER == ["everybody"]


def test_schedule_cannot_be_forked_even_by_force(orders) -> None:
    orders.schedule("eu", bill, "Europe", cron=NEVER)
    with pytest.raises(durable.WorkflowError, match="make another schedule"):
        orders.handle("schedule:eu").fork(0, force=True)


def test_schedule_without_an_input_follows_a_workflow_that_now_takes_its_time(orders, command: Command) -> None:
    @durable.workflow("outcomes-report")
    async def report(ctx: durable.Context) -> None:
        pass

    orders.schedule("eu", report, cron=NEVER)

    @durable.workflow("outcomes-report", version=2)
    async def dated_report(ctx: durable.Context, at: datetime) -> int:
        return at.year

    command("schedule", "eu", "outcomes-report", "--cron", NEVER)
    assert orders.trigger("eu").result(60) > 2000


@pytest.mark.parametrize(("answer", "code"), [("y\n", 0), ("\n", 1)])
def test_retry_in_a_terminal_asks_before_it_revives(orders, command: Command, monkeypatch, answer: str, code: int) -> None:
    handle = waiting_loan(orders)
    handle.terminate("fraud")
    terminal = io.StringIO(answer)
    terminal.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", terminal)
    exit_code, said = command("retry", "loan")
    assert exit_code == code
    assert "was terminated (fraud)" in said
    assert handle.status().finished == bool(code)
