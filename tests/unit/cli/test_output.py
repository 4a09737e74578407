"""What the command line prints and reads: nothing is cut without a word, text stays text, and durations have units."""

from __future__ import annotations

import contextlib
import json
import logging
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import pytest
from support import skip_marks

import durable
from durable import Context
from durable.cli import main
from durable.notebook import read_journal

HOSTILE = "x\x1b[2J\x9b1A\nFORGED"
LONG_ID = "tenant-" + "7" * 150
Command = Callable[..., tuple[int, str, str]]


@durable.function("output-refuse")
async def refuse(name: str) -> None:
    raise ValueError(f"no such customer: {name}")


@durable.workflow("output-order")
async def order(ctx: Context, name: str) -> None:
    await ctx.call(refuse, name)


@durable.workflow("output-approval")
async def approval(ctx: Context) -> Decimal:
    amount: Decimal = await ctx.receive("amount", Decimal, timeout=14 * 86_400)
    return amount


@durable.workflow("output-pay")
async def pay(ctx: Context, amounts: tuple[Decimal, float]) -> str:
    return f"{amounts[0]} {amounts[1]!r}"


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "store"


@pytest.fixture
def orders(store: Path, caplog: pytest.LogCaptureFixture) -> Iterator[durable.Opening]:
    caplog.set_level(logging.CRITICAL, "durable")
    with durable.open(store, durable.NodeConfig(park_after=0.0)) as orders:
        for workflow_id in (LONG_ID, f"order-{HOSTILE}"):
            with contextlib.suppress(durable.WorkflowFailed):
                orders.submit(order, HOSTILE + "y" * 100, workflow_id).result()
        yield orders


@pytest.fixture
def command(orders: durable.Opening, store: Path, capsys: pytest.CaptureFixture[str]) -> Command:
    def run(*arguments: str) -> tuple[int, str, str]:
        try:
            code = main([*arguments, "--store", str(store)])
        except SystemExit as ended:
            code = int(ended.code or 0)
        return code, *capsys.readouterr()

    return run


@pytest.fixture(params=["a pipe", "a terminal", "a terminal without rich"])
def target(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> str:
    if request.param != "a pipe":
        monkeypatch.setattr(type(sys.stdout), "isatty", lambda _: True, raising=False)
        monkeypatch.setenv("COLUMNS", "400")
        monkeypatch.setenv("TERM", "dumb")  # so that rich adds no codes of its own
        monkeypatch.setenv("LINES", "50")
    if request.param != "a terminal":
        monkeypatch.setitem(sys.modules, "rich", None)
    return str(request.param)


@pytest.mark.slow
def test_text_stays_text_in_every_command(command: Command, target: str) -> None:
    hostile = f"order-{HOSTILE}"
    submit = "submit", "output-order", "--input", json.dumps(HOSTILE), "--id", f"new-{HOSTILE}"
    for arguments in (
        ["list"], ["list", "--json"], ["latest"], ["show", hostile], ["journal", hostile], ["export", hostile],
        submit, [*submit, "--wait"], ["retry", "--status", "failed", "--text", "order-"], ["purge", "--older-than=0"],
    ):  # fmt: skip
        said = "".join(command(*arguments)[1:])
        assert "FORGED" in said, arguments
        assert all(line.isprintable() and not line.strip().startswith("FORGED") for line in said.split("\n")), arguments


@pytest.mark.slow
def test_ids_are_never_shortened_and_values_only_with_a_notice(command: Command, target: str) -> None:
    assert LONG_ID in command("list")[1]
    assert LONG_ID in command("latest")[1]
    for arguments in (["latest"], ["journal", LONG_ID]):
        out = command(*arguments)[1]
        assert ("y" * 100 in out) == (target == "a pipe")
        assert ("are shortened" in out) == (target != "a pipe")


def test_a_listing_says_when_its_limit_leaves_executions_out(command: Command, orders: durable.Opening) -> None:
    for number in range(99):
        orders.submit(approval, workflow_id=f"a-{number}")
    for listing in ("list", "latest"):
        for cut in ([], ["--json"], ["--limit", "100"]):
            assert "a higher --limit" in command(listing, *cut)[2]
        assert command(listing, "--limit", "101")[::2] == (0, "")


def test_journal_command_prints_the_same_table_as_the_notebook(command: Command, orders: durable.Opening, store: Path) -> None:
    handle = orders.submit(approval, workflow_id="a")
    next(entry for entry in handle.follow() if entry.sequence_number == 1)
    handle.send("amount", "7")
    handle.result()
    _, *lines = command("journal", "a")[1].splitlines()
    assert lines[2].split()[:8] == ["1", "SLEEP", "timeout", "14", "d", "·", "not", "needed"]
    assert [line.split()[:-1] for line in lines] == [line.split() for line in str(read_journal(store, "a")).splitlines()]


def test_a_number_keeps_all_its_digits(command: Command, orders: durable.Opening) -> None:
    for typed in ("1.123456789012345678", "42.10", "12345678901234567890.5"):
        assert command("submit", "output-pay", "--input", f"[{typed}, 1e-1]", "--wait")[1] == f'"{typed} 0.1"\n'
        handle = orders.submit(approval)
        assert command("send", handle.workflow_id, "amount", typed)[0] == 0
        assert str(handle.result()) == typed
    assert command("submit", "output-pay", "--input", "[1, 1e999]")[0] == 2


def test_durations_have_units_and_are_never_negative(command: Command, orders: durable.Opening) -> None:
    for wrong in ("-30", "-1d", "nan", "inf", "30x", ""):
        code, _, said = command("purge", f"--older-than={wrong}")
        assert code == 2
        assert "is not a duration" in said
    assert command("purge", "--older-than", "30d") == (0, "", "")
    assert "required: --older-than" in command("purge")[2]
    assert orders.totals().all == 2
    assert command("submit", "output-approval", "--id", "later", "--delay", "3d")[0] == 0
    later = orders.handle("later").metadata()
    assert later.begins_at == later.created_at + 3 * 86_400_000
    begins = datetime.fromtimestamp(later.begins_at / 1000, UTC)
    assert f"begins {begins:%Y-%m-%d %H:%M:%S}" in " ".join(command("show", "later")[1].split())
    assert "begins" not in command("show", LONG_ID)[1]


def test_forget_and_purge_do_not_warn_that_no_program_is_running(store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with durable.open(store) as runtime:
        for workflow_id in ("a", "b"):
            runtime.submit(pay, (Decimal(1), 1.0), workflow_id).result()
        runtime.submit(approval, workflow_id="c")
    for arguments, out, waits in (
        (["forget", "a"], "", False),
        (["purge", "--older-than=0"], "b\n", False),
        (["pause", "c"], "", True),
    ):
        assert main([*arguments, "--store", str(store)]) == 0
        said = capsys.readouterr()
        assert said.out == out
        assert ("recorded. Nobody runs" in said.err) == waits


def test_retry_names_the_diverged_executions_and_says_when_nothing_matches(command: Command, orders: durable.Opening) -> None:
    step = "before"

    @durable.workflow("output-edited")
    async def edited(ctx: Context) -> None:
        ctx.state[step] = 1
        await ctx.receive("go")

    handle = orders.submit(edited, workflow_id="edited")
    recorded = handle.rows_after()
    while recorded.status is not durable.Status.WAITING:
        recorded = handle.rows_after(recorded.position)
    step = "after"
    handle.send("go")
    with pytest.raises(durable.NonDeterminismError):
        handle.result()
    code, out, said = command("retry", "--status", "failed", "--workflow", "output-edited")
    assert code == 1
    assert out == ""
    assert "'edited' has diverged" in said
    assert command("retry", "--status", "cancelled") == (0, "", "durable: no execution matches, so nothing was retried\n")


@skip_marks.posix
def test_ctrl_c_ends_a_wait_without_a_traceback(orders: durable.Opening, store: Path) -> None:
    begin = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler); import durable.cli as c; exit(c.main())"
    arguments = [sys.executable, "-c", begin, "submit", "output-approval", "--wait", "--store", str(store)]
    with subprocess.Popen(arguments, stderr=subprocess.PIPE, text=True) as waiting:
        assert waiting.stderr is not None
        workflow_id = next(line for line in waiting.stderr if "waiting for" in line).split()[-1]
        waiting.send_signal(signal.SIGINT)
        said = waiting.stderr.read()
    assert waiting.returncode == 130
    assert "Traceback" not in said
    assert f"{workflow_id} continues" in said
    assert not orders.handle(workflow_id).status().finished
