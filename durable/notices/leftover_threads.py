"""Keeps a function from running twice at once when its runtime is closed and opened again in one kernel.

Python cannot stop a thread. So when an interrupt closes a runtime, a long function runs on, and the next opening finds its call
without a result. The new attempt then looks for the thread that was left over:

======================================== ==========================================================================
the earlier thread                       the new attempt
======================================== ==========================================================================
runs the same code, and returns          waits for it, and takes its result
raises                                   waits for it, and then runs: closing the runtime may have caused the error
has used `current_call`                  the same: it may have seen ``cancelled``, and returned half a result
runs code that has been edited since     runs at once, since nobody wants the earlier result
======================================== ==========================================================================
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from durable.notices.code_digests import Digests, changed_names
from durable.workflows.call_context import Call, peek_cancelled

LOOK_S = 0.05
"""How often a waiting attempt checks whether it has been cancelled."""


@dataclass
class _Body:
    """One run of a function in a thread."""

    call: Call
    digests: Digests
    has_ended: threading.Event = field(default_factory=threading.Event)
    has_result: bool = False
    """Whether ``result`` is whole, and waits for the next attempt."""
    result: Any = None


_bodies: dict[tuple[str, int], _Body] = {}
"""The bodies that are running, or whose result was too late for their runtime, by idempotency key and attempt."""


def run_once(
    work: Callable[[], Any], call: Call, name: str, digests: Digests, is_closed: Callable[[], bool], tell: Callable[[str], None]
) -> Any:
    """Return the result of ``work()``, or that of the same attempt in a runtime that was closed. Call it in the function's thread.

    ``is_closed`` says whether this attempt's runtime has been closed, and ``tell`` prints a notice.
    """
    key = call.idempotency_key, call.attempt
    earlier = _bodies.get(key)
    if earlier is not None:
        is_edited = bool(changed_names(earlier.digests, digests))
        if not earlier.has_ended.is_set():
            tell(_edited(name) if is_edited else _waiting(name))
        while not is_edited and not call.cancelled and not earlier.has_ended.wait(LOOK_S):
            pass
        if call.cancelled:
            return None
        if earlier.has_result and not is_edited:
            _bodies.pop(key, None)
            return earlier.result
    body = _bodies[key] = _Body(call, digests)
    try:
        result = work()
        if peek_cancelled(call) and is_closed() and not call._is_known_to_body:
            body.result = result
            body.has_result = True
        return result
    finally:
        if not body.has_result and _bodies.get(key) is body:
            del _bodies[key]
        body.has_ended.set()


def _waiting(name: str) -> str:
    return f"{name} is still running from before, so this run waits for it. To stop it, restart the kernel."


def _edited(name: str) -> str:
    return f"The older code of {name} is still running beside the new. Its result is ignored; to stop it, restart the kernel."
