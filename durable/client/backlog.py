"""The requests and messages that are recorded for an execution, but have not taken effect yet."""

from __future__ import annotations

import enum
from itertools import groupby

import msgspec

from durable.journal.entries import Mail
from durable.journal.values.summaries import summarized

MESSAGES_MAX = 20
"""A backlog has at most this many messages, the oldest ones."""
VALUE_CHARACTERS_MAX = 200
_REQUEST_NAMES = {"terminate": "a termination", "purge_one": "a deletion"}


class Receipt(enum.Enum):
    """Whether a step has received the message with a given key. A message that was set aside leaves no receipt."""

    UNREAD = "unread"
    RECEIVED = "received"


class Unread(msgspec.Struct, frozen=True, array_like=True):
    """A message that no step has received."""

    channel: str
    value: str
    """As JSON, which is cut if it is long."""

    @classmethod
    def of(cls, mail: Mail) -> Unread:
        value = summarized(mail.value_json.decode(errors="replace"))
        return cls(mail.channel, value if len(value) <= VALUE_CHARACTERS_MAX else f"{value[:VALUE_CHARACTERS_MAX]}…")


class Backlog(msgspec.Struct, frozen=True, array_like=True):
    messages: list[Unread] = []
    requests: list[str] = []
    """The tags of the other requests that wait for a worker of a database, such as "cancel", oldest first."""

    def requests_in_words(self) -> list[str]:
        return [_REQUEST_NAMES.get(tag, f"a {tag}") for tag, _ in groupby(self.requests)]

    def is_paused(self, is_paused_now: bool) -> bool:
        """Whether the execution is paused once these requests have been carried out."""
        return self._after(is_paused_now, on="pause", off="resume")

    def is_finished(self, is_finished_now: bool) -> bool:
        """Whether it has finished by then, if a retry among them is accepted."""
        return self._after(is_finished_now, on="terminate", off="retry")

    def _after(self, state_now: bool, on: str, off: str) -> bool:
        last_switch = next((tag for tag in reversed(self.requests) if tag in (on, off)), None)
        return state_now if last_switch is None else last_switch == on
