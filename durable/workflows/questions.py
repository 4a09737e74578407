"""A question is a message whose sender waits for a reply: ``handle.ask`` on one side, ``ctx.receive_question`` on the other.

The message carries a key. The reply is a REPLY entry with that key, so it is durable before the sender sees it, and a replay does
not give it again.

Read next: `durable.workflows.lint`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Generic, TypeVar

import msgspec

from durable.errors import WorkflowError
from durable.journal.codec import ValueType
from durable.journal.entries import EntryType

if TYPE_CHECKING:
    from durable.workflows.machine import WorkflowMachine

T = TypeVar("T")


class Asked(msgspec.Struct, frozen=True, rename={"key": "$question"}):
    """A question as a message. An ordinary message counts as a question with an empty key, whose reply nobody reads."""

    key: str
    value: msgspec.Raw


class Reply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The input of a REPLY entry. ``refusal`` says why the question never reached the workflow's code."""

    key: str
    value: msgspec.Raw
    refusal: str = ""

    @classmethod
    def of(cls, input_json: bytes) -> Reply:
        return msgspec.json.decode(input_json, type=cls)


class _AnyMessage(ValueType[Asked]):
    def decode(self, data: bytes, what: str = "") -> Asked:
        try:
            return msgspec.json.decode(data, type=Asked)
        except msgspec.ValidationError:
            return Asked("", msgspec.Raw(data))


ASKED = _AnyMessage(Any)


class Question(Generic[T]):
    """A question that a workflow has received. ``value`` is what was asked."""

    def __init__(self, machine: WorkflowMachine, channel: str, key: str, value: T) -> None:
        self.value = value
        self._machine = machine
        self._channel = channel
        self._key = key
        self._replied = False

    def reply(self, value: Any = None) -> None:
        """Give the asker its answer, now or after further steps of this run. Raises `WorkflowError` the second time."""
        if self._replied:
            raise WorkflowError(f"this question in channel {self._channel!r} already has a reply")
        record(self._machine, self._channel, Reply(self._key, msgspec.Raw(self._machine.encode(value, "reply"))))
        self._replied = True

    def __repr__(self) -> str:
        return f"Question({self._channel!r}, {self.value!r})"


def record(machine: WorkflowMachine, channel: str, reply: Reply) -> None:
    machine.note(EntryType.REPLY, channel, msgspec.json.encode(reply))
