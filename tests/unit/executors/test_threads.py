"""The pool of threads is bounded, and says when its queue stands still."""

from __future__ import annotations

import asyncio
import contextvars
import threading
from typing import Any

import pytest
from support.memory_nodes import asynchronous, in_virtual_time, until

from durable.executors.stuck_queue_warning import STALL_S, StallWarning
from durable.executors.threads import ThreadPool


@asynchronous
async def test_threads_are_bounded_and_report_what_a_body_raises() -> None:
    pool = ThreadPool(2)
    go = threading.Event()
    at_once: list[int] = []
    answers: list[tuple[Any, BaseException | None]] = []
    running = 0
    lock = threading.Lock()

    def body() -> int:
        nonlocal running
        with lock:
            running += 1
            at_once.append(running)
        go.wait(10)
        with lock:
            running -= 1
        return 1

    def leaves() -> None:
        raise SystemExit(3)

    for _ in range(5):
        pool.submit(body, contextvars.copy_context(), lambda *answer: answers.append(answer))
    pool.submit(leaves, contextvars.copy_context(), lambda *answer: answers.append(answer))
    await until(lambda: len(at_once) == 2, "two bodies run")
    go.set()
    await until(lambda: len(answers) == 6, "all came back")
    assert max(at_once) <= 2
    assert sorted(repr(error) for _, error in answers) == ["None"] * 5 + ["SystemExit(3)"]
    pool.close()


@in_virtual_time
async def test_a_queue_that_moves_and_then_stands_still_is_reported_once(caplog: pytest.LogCaptureFixture) -> None:
    warning = StallWarning(lambda: 5, "{} wait".format)
    warning.note_added()
    warning.note_taken()
    await asyncio.sleep(1.5 * STALL_S)
    assert caplog.messages == []
    await asyncio.sleep(10 * STALL_S)
    assert caplog.messages == ["5 wait"]
