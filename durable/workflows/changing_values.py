"""`Context.values_may_change`: the one exception to the rule that a replay makes each command with its recorded values."""

from __future__ import annotations

from contextlib import suppress
from contextvars import ContextVar

from durable.journal.entries import EntryType
from durable.workflows.saga_scopes import open_sagas

_IS_IN_BLOCK = ContextVar("durable_values_may_change", default=False)


class ValuesMayChange:
    """The block. It is a class, because `contextlib.contextmanager` fails when a frozen exception passes through it."""

    def __enter__(self) -> None:
        self._token = _IS_IN_BLOCK.set(True)

    def __exit__(self, *_: object) -> None:
        with suppress(ValueError):  # a dropped coroutine is closed outside its own context
            _IS_IN_BLOCK.reset(self._token)


def may_change(entry_type: EntryType) -> bool:
    """Whether the current task may make a recorded command of this type with other values."""
    if entry_type is EntryType.CALL:
        return _IS_IN_BLOCK.get() and not open_sagas()  # a compensation would get arguments that its step never had
    return _IS_IN_BLOCK.get() and entry_type is EntryType.SLEEP
