"""What fails leaves one line in the log, with the error and the author's line; and no id can break or forge a line."""

from __future__ import annotations

import asyncio
import io
import logging
from collections.abc import Iterator
from contextvars import ContextVar
from datetime import timedelta

import pytest
from support.memory_nodes import Gate, asynchronous, held, open_node, until

from durable import Context, Observer, RetryPolicy, WorkflowCancelled, WorkflowFailed, function, workflow

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _all(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    with caplog.at_level(logging.INFO, "durable"):
        yield


def lines(caplog: pytest.LogCaptureFixture, word: str) -> list[logging.LogRecord]:
    return [record for record in caplog.records if record.name == "durable" and word in record.getMessage()]


@function("log-connect", retry=RetryPolicy(initial_delay=0.001, max_attempts=3))
async def connect() -> None:
    raise ConnectionError("the bank is away\nERROR forged")


@workflow("log-handles")
async def handles_it(ctx: Context) -> None:
    ctx.logger.warning("begins")
    try:
        await ctx.call(connect)
    except ConnectionError:
        await ctx.sleep(0.01)


@workflow("log-fails")
async def fails(ctx: Context) -> None:
    undefined_name  # type: ignore[name-defined]  # noqa: B018, F821


@workflow("log-handles-its-child")
async def handles_its_child(ctx: Context) -> None:
    try:
        await ctx.start(fails)
    except WorkflowFailed:
        pass


@workflow("log-waits")
async def waits(ctx: Context) -> None:
    await ctx.receive("never")


@asynchronous
async def test_each_failed_attempt_logs_one_line_with_its_error_and_location(caplog: pytest.LogCaptureFixture) -> None:
    async with await open_node(park_after=0.0) as runtime:  # the sleep is behind a replay, which says nothing again
        await (await runtime.submit(handles_it, workflow_id="l1")).result(timeout=5)
    told = lines(caplog, "the bank is away")
    assert [record.levelno for record in told] == [logging.WARNING, logging.WARNING, logging.INFO]
    line = connect.body.__code__.co_firstlineno + 2
    for attempt, record in enumerate(told, start=1):
        message = record.getMessage()
        assert f"CALL 'log-connect' of execution 'l1' failed in attempt {attempt}" in message
        assert message.endswith(f"ConnectionError: the bank is away\\nERROR forged (test_log_lines.py:{line})")
        assert len(message.splitlines()) == 1
        assert record.exc_info is None  # for whoever looks closer, the logger's level is DEBUG


@asynchronous
async def test_call_that_keeps_failing_is_logged_less_and_less_often(caplog: pytest.LogCaptureFixture) -> None:
    attempts = 0

    @function("log-often", retry=RetryPolicy(initial_delay=0.0001, max_delay=0.0001, max_attempts=70))
    async def often() -> None:
        nonlocal attempts
        attempts += 1
        raise OSError("still away")

    @workflow("log-insists")
    async def insists(ctx: Context) -> None:
        await ctx.call(often)

    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed):
            await (await runtime.submit(insists)).result(timeout=10)
    assert attempts == 70
    assert len([record for record in lines(caplog, "still away") if record.levelno == logging.WARNING]) == 10 + 3


@asynchronous
async def test_a_failed_execution_leaves_one_line_although_nobody_awaits_it(caplog: pytest.LogCaptureFixture) -> None:
    async with await open_node() as runtime:
        await runtime.submit(fails, workflow_id="l2")
        await until(lambda: lines(caplog, "undefined_name"), "the line")
    (told,) = lines(caplog, "undefined_name")
    assert told.levelno == logging.ERROR
    assert "execution 'l2' of workflow 'log-fails' failed: NameError" in told.getMessage()
    assert told.getMessage().endswith(f"(test_log_lines.py:{fails.body.__code__.co_firstlineno + 2})")
    assert told.exc_info is not None
    assert isinstance(told.exc_info[1], NameError)


@asynchronous
async def test_failures_are_logged_even_if_logging_is_configured_after_the_import(caplog: pytest.LogCaptureFixture) -> None:
    logging.getLogger("durable").disabled = True  # as logging.config.dictConfig does to every logger that it finds
    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed):
            await (await runtime.submit(fails)).result(timeout=5)
    assert lines(caplog, "undefined_name")


@asynchronous
async def test_a_filter_that_raises_harms_no_execution(capsys: pytest.CaptureFixture[str]) -> None:
    def needs_a_request(record: logging.LogRecord) -> bool:
        raise LookupError("no request")

    handler = logging.StreamHandler(io.StringIO())
    handler.addFilter(needs_a_request)
    logging.getLogger().addHandler(handler)
    try:
        async with await open_node() as runtime:
            await (await runtime.submit(handles_it)).result(timeout=5)
            with pytest.raises(WorkflowFailed):
                await (await runtime.submit(fails)).result(timeout=5)
    finally:
        logging.getLogger().removeHandler(handler)
    assert "no request" in capsys.readouterr().err


@asynchronous
async def test_the_failure_of_a_child_is_its_parents_to_handle(caplog: pytest.LogCaptureFixture) -> None:
    async with await open_node() as runtime:
        await (await runtime.submit(handles_its_child, workflow_id="l3")).result(timeout=5)
    (told,) = lines(caplog, "undefined_name")
    assert told.levelno == logging.WARNING
    assert "its parent 'l3' is told" in told.getMessage()


@asynchronous
async def test_unawaited_call_is_logged_when_the_workflow_returns(caplog: pytest.LogCaptureFixture) -> None:
    @workflow("log-forgets")
    async def forgets(ctx: Context, awaits: bool) -> str:
        calls = [ctx.call(connect), ctx.side_effect("notes", lambda: None)]
        if awaits:
            await asyncio.gather(*calls, return_exceptions=True)
        return "paid"

    async with await open_node() as runtime:
        await (await runtime.submit(forgets, True)).result(timeout=5)
        assert not lines(caplog, "`await` missing")
        await (await runtime.submit(forgets, False)).result(timeout=5)
        assert [each.levelname for each in lines(caplog, "`await` missing")] == ["WARNING", "WARNING"]


async def forget(*operations) -> None:
    pass


async def gather_with_a_failure(ctx: Context) -> None:
    with pytest.raises(ConnectionError):
        await asyncio.gather(ctx.sleep(3600), ctx.call(connect))


SLEEP_USES = {
    "gather": gather_with_a_failure,
    "forgotten": lambda ctx: forget(ctx.sleep(3600)),
    "forgotten until": lambda ctx: forget(ctx.sleep_until(ctx.now() + timedelta(hours=1))),
    "first": lambda ctx: ctx.first(early=ctx.sleep(0), late=ctx.sleep(3600)),
    "shield": lambda ctx: ctx.first(early=ctx.sleep(0), late=asyncio.shield(ctx.sleep(3600))),
    "polled": lambda ctx: forget(ctx.sleep(3600).done()),
    "wait_for": lambda ctx: asyncio.wait_for(ctx.sleep(0), 3600),
    "receive": lambda ctx: forget(ctx.receive("never", timeout=3600)),
    "task": lambda ctx: forget(asyncio.create_task(ctx.sleep(3600))),
}


@pytest.mark.parametrize("use", SLEEP_USES)
@asynchronous
async def test_unfinished_sleep_is_logged_only_if_nothing_has_waited_for_it(use, caplog) -> None:
    @workflow("log-sleeps")
    async def sleeps(ctx: Context, use: str) -> None:
        await SLEEP_USES[use](ctx)

    async with await open_node() as runtime:
        await (await runtime.submit(sleeps, use))
    assert len(lines(caplog, "`await` missing")) == (1 if use.startswith("forgotten") else 0)


@asynchronous
async def test_success_logs_nothing_and_queueing_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    gate = Gate()

    @workflow("log-succeeds")
    async def succeeds(ctx: Context) -> None:
        await ctx.side_effect("waits", gate.wait)

    async with await open_node(max_concurrent_workflows=1) as runtime:
        handles = [await runtime.submit(succeeds) for _ in range(3)]
        await until(lambda: runtime.counts["queued"] == 2)
        gate.open()
        await asyncio.gather(*handles)
    assert lines(caplog, "log-succeeds") == []
    assert [each.levelname for each in lines(caplog, "further ones queue")] == ["INFO"]


@asynchronous
async def test_a_cancel_is_no_error(caplog: pytest.LogCaptureFixture) -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(waits)
        await handle.cancel()
        with pytest.raises(WorkflowCancelled):
            await handle.result(timeout=5)
    assert [record for record in caplog.records if record.levelno > logging.INFO] == []


@asynchronous
async def test_failure_is_logged_only_once_it_is_durable(caplog: pytest.LogCaptureFixture) -> None:
    log = held()
    runtime = await open_node(log=log)
    log.hold()
    submitting = asyncio.ensure_future(runtime.submit(fails))
    await until(lambda: log.waiting, "the batch")
    log.step()
    await submitting
    await until(lambda: log.waiting, "the failure")
    assert lines(caplog, "undefined_name") == []
    log.release()
    await until(lambda: lines(caplog, "undefined_name"), "the line")
    await runtime.close()


@pytest.mark.parametrize("odd", ["ann%20smith", "100%", "%s%d%(x)s", "{0} {x}", "a\nERROR b", "a\x1b[2Kb", "a\u2028b"], ids=ascii)
@asynchronous
async def test_an_id_neither_breaks_nor_forges_a_line(odd: str, caplog: pytest.LogCaptureFixture) -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(logging.Formatter("%(levelname)s %(funcName)s %(message)s"))

    @workflow("log-greets")
    async def greets(ctx: Context, name: str) -> None:
        ctx.logger.info("greeted %s, %d%%", name, 100)
        ctx.logger.info("greeted %(who)s", {"who": name})
        ctx.logger.info("100% greeted")
        raise ValueError(odd)

    logger = logging.getLogger("durable")
    logger.addHandler(handler)
    try:
        async with await open_node() as runtime:
            with pytest.raises(WorkflowFailed):
                await (await runtime.submit(greets, "ann", workflow_id=odd)).result(timeout=5)
    finally:
        logger.removeHandler(handler)
    shown = stream.getvalue().splitlines()
    assert [line.rpartition("] ")[2] for line in shown[:3]] == ["greeted ann, 100%", "greeted ann", "100% greeted"]
    assert all(line.startswith("INFO greets [") for line in shown[:3])
    assert shown[3].startswith("ERROR _log_failure execution ")
    assert shown[4].startswith("Traceback")


FORGERY = "ann\x1b[2J\r\nERROR forged"


@pytest.mark.parametrize("place", ["message", "cause", "note", "group", "syntax", "own line"])
@asynchronous
async def test_a_traceback_forges_no_line(place: str, caplog: pytest.LogCaptureFixture) -> None:
    @workflow("log-quotes")
    async def quotes(ctx: Context) -> None:
        error = {"message": ValueError(FORGERY), "syntax": SyntaxError(FORGERY)}.get(place, ValueError("no"))
        if place == "note":
            error.add_note(FORGERY)
        if place == "own line":
            ctx.logger.error("no", exc_info=ValueError(FORGERY))
        if place == "group":
            raise ExceptionGroup("several", [ValueError(FORGERY)])
        raise error from ValueError(FORGERY) if place == "cause" else None

    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed):
            await (await runtime.submit(quotes))
    assert "Traceback" in caplog.text
    assert lines(caplog, "failed")[0].exc_info
    assert "\\x1b[2J\\r\\nERROR forged" in caplog.text
    assert "\r" not in caplog.text


@pytest.mark.parametrize("cause", ["timer", "message"])
@asynchronous
async def test_neither_a_line_nor_an_observer_has_the_variables_of_another_request(cause: str) -> None:
    user = ContextVar("user", default=None)
    seen = []

    class Ends(Observer):
        def finished(self, execution: object) -> None:
            seen.append(user.get())

    @workflow("log-fails-later")
    async def fails_later(ctx: Context) -> None:
        await (ctx.sleep(0.01) if cause == "timer" else ctx.receive("go"))
        raise RuntimeError("declined")

    logging.getLogger("durable").addFilter(note := lambda record: seen.append(user.get()) or True)
    try:
        user.set("bob")
        async with await open_node(observer=Ends()) as runtime:
            handle = await runtime.submit(fails_later)
            if cause == "message":
                await handle.send("go", None)
            with pytest.raises(WorkflowFailed):
                await handle
    finally:
        logging.getLogger("durable").removeFilter(note)
    assert len(seen) >= 2
    assert set(seen) == {None}
