"""A question is a message whose sender waits for a reply: ``handle.ask`` on one side, ``ctx.receive_question`` on the other.

The message carries a key. The reply is a REPLY entry with that key, so it is durable before the sender sees it, and a replay does
not give it again.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeVar

import msgspec
from msgspec.structs import replace

from durable.errors import EncodingError, QuestionRefused, WorkflowError
from durable.journal.codec import ValueType
from durable.journal.entries import Command, Completion, EntryType, Row
from durable.workflows import refusals
from durable.workflows.operation import plain_str

if TYPE_CHECKING:
    from durable.workflows.machine import WorkflowMachine

T = TypeVar("T")
M = TypeVar("M", "Asked", "Reply")


class Asked(msgspec.Struct, frozen=True, rename={"key": "$question"}):
    """A question as a message. An ordinary message counts as a question with an empty key, whose reply nobody reads."""

    key: str
    value: msgspec.Raw


class Reply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The input of a REPLY entry. ``refusal`` says why there is no answer."""

    key: str
    value: msgspec.Raw
    refusal: str = ""
    is_lost: bool = False
    """Whether the code did get the question, and its run ended without a reply. ``refusal`` then says that."""
    is_refused: bool = False
    """Whether the code has refused it. If neither flag is set, the question did not fit, and never reached the code."""

    @classmethod
    def of(cls, input_json: bytes) -> Reply:
        return _with_marks(msgspec.json.decode(input_json, type=cls), input_json)

    def error(self) -> WorkflowError:
        """Return the error that the asker gets for a ``refusal``."""
        if self.is_refused:
            return QuestionRefused(self.refusal)
        if self.is_lost:
            return WorkflowError(self.refusal)
        return EncodingError(self.refusal)


class AnyMessage(ValueType[Asked]):
    """Reads any message as a question. ``question_type`` is the type that the workflow expects for its value."""

    __slots__ = ("question_type",)

    def __init__(self, question_type: ValueType[Any]) -> None:
        super().__init__()
        self.question_type = question_type

    def decode(self, data: bytes, what: str = "", is_recorded: bool = False) -> Asked:
        return _decode_question(data)

    def path_of_undeclared_enum(self, data: bytes) -> None:
        """The workflow reads the question's value later."""

    def settle_classes(self, data: bytes, keep_subclasses: bool) -> bytes:
        value_json = bytes(_decode_question(data).value)
        return data.replace(value_json, self.question_type.settle_classes(value_json, keep_subclasses))


def _decode_question(message_json: bytes) -> Asked:
    try:
        return _with_marks(msgspec.json.decode(message_json, type=Asked), message_json)
    except msgspec.DecodeError:
        return Asked("", msgspec.Raw(message_json))


def _with_marks(message: M, message_json: bytes) -> M:
    """Give a value back the blanks around it, which msgspec leaves out. They may be its mark: see `built_ins`."""
    last_json = message_json.partition(b',"value":')[2].removesuffix(b"}")
    return replace(message, value=msgspec.Raw(last_json)) if last_json.strip() == bytes(message.value) else message


def key_of(value_json: bytes) -> str:
    """Return the key of a question, or "" for an ordinary message."""
    return _decode_question(value_json).key if value_json.startswith(b'{"$question":') else ""


def check_fits(value_json: bytes, result_type: ValueType[Any]) -> None:
    """Raise an error if a RECEIVE of this type cannot take a message."""
    if isinstance(result_type, AnyMessage):
        question = _decode_question(value_json)
        result_type.question_type.decode(bytes(question.value), "the question")
    elif key_of(value_json):
        raise EncodingError("the workflow waits for a message in this channel, and cannot reply to a question: use send")
    else:
        result_type.decode(value_json, "the message")


def refusal_reply(key: str, reason: str) -> bytes:
    """The reply to a question that was set aside."""
    return msgspec.json.encode(Reply(key, msgspec.Raw(b"null"), reason))


def lost_reply(key: str) -> bytes:
    """The reply to a question whose run has been replaced by a new one."""
    reason = "the run that had received the question ended without replying, and a new run has begun"
    return msgspec.json.encode(Reply(key, msgspec.Raw(b"null"), reason, is_lost=True))


def unanswered_keys(rows: Sequence[Row]) -> list[str]:
    """Return the keys of the questions that a journal has received, and has no reply to."""
    commands = [row for row in rows if type(row) is Command]
    replied_keys = {Reply.of(command.input_json).key for command in commands if command.entry_type is EntryType.REPLY}
    receive_numbers = {
        sequence_number for sequence_number, command in enumerate(commands) if command.entry_type is EntryType.RECEIVE
    }
    receive_answers = (row for row in rows if type(row) is Completion and row.sequence_number in receive_numbers)
    received_keys = (key_of(answer.output_json or b"") for answer in receive_answers)
    return [key for key in received_keys if key and key not in replied_keys]


class Question(Generic[T]):
    """A question that a workflow has received. ``value`` is what was asked."""

    def __init__(self, machine: WorkflowMachine, channel: str, key: str, value: T) -> None:
        self.value = value
        self._machine = machine
        self._channel = channel
        self._key = key
        self._has_replied = False
        if key:
            machine.open_questions[key] = None

    @refusals.recording("reply")
    def reply(self, value: Any = None) -> None:
        """Give the asker its answer, now or after further steps of this run. Raises `WorkflowError` the second time.

        Args:
            value: the answer.
        """
        value_json = self._machine.encode(value, "reply")
        self._send_reply(Reply(self._key, msgspec.Raw(value_json)), value)

    @refusals.recording("refuse")
    def refuse(self, reason: str = "") -> None:
        """Make the asker's ``ask`` raise `QuestionRefused` with this reason, in place of a reply. The workflow carries on.

        Args:
            reason: the text of the asker's error.
        """
        reason = plain_str("reason", reason) or f"the workflow has refused the question in channel {self._channel!r}"
        self._machine.encode(reason, "reason")  # raises if it is too large to record
        self._send_reply(Reply(self._key, msgspec.Raw(b"null"), reason, is_refused=True))

    def _send_reply(self, reply: Reply, value: Any = None) -> None:
        if self._has_replied:
            raise WorkflowError(f"this question in channel {self._channel!r} already has a reply")
        record_reply(self._machine, self._channel, reply, value)
        self._has_replied = True
        self._machine.open_questions.pop(self._key, None)

    def __repr__(self) -> str:
        return f"Question({self._channel!r}, {self.value!r})"


def record_reply(machine: WorkflowMachine, channel: str, reply: Reply, value: Any = None) -> None:
    machine.make_instant(EntryType.REPLY, channel, msgspec.json.encode(reply), value)
