"""The unread messages of one execution.

A message is stored as a row from when it is accepted until a RECEIVE takes it. The batch that puts its value into the
journal also deletes that row, so it is received exactly once. The mailbox remembers the number of each sender's last
envelope. An envelope whose number is not higher is a duplicate, and one with an unknown ``previous`` reveals a gap.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterable, Iterator
from itertools import chain

from durable.journal import keys
from durable.journal.codec import pack
from durable.journal.entries import Envelope, Mail
from durable.ports import Write
from durable.storage.queries import NodeStorage

CACHED_UNREAD_MIN = 32
"""A parked execution's mailbox stays in memory if it has this many unread messages. A smaller one is quickly read again."""
CACHED_UNREAD_MAX = 1_000_000
"""The most unread messages in all those mailboxes together. Each takes about 40 bytes, because only its number is kept."""


class Mailbox:
    """Messages by channel, in order of arrival. Opened when the first message comes, or when somebody waits for one."""

    def __init__(self, workflow_id: str, incarnation: bytes, storage: NodeStorage) -> None:
        self.workflow_id = workflow_id
        self.incarnation = incarnation
        self._partition = keys.partition_of(workflow_id)
        self._storage = storage
        self._arrivals_by_channel: dict[str, deque[int]] = {}
        """The arrival numbers of each channel that has unread messages."""
        self._mail_cache: dict[int, Mail | None] = {}
        """Messages by arrival number, including all whose rows may not be durable yet. The others are read from the store.
        None means that the store has no such row."""
        self._last_number_cache: dict[bytes, int] = {}
        """The number of each sender's last envelope, by `sender_row_key`. The others are read from the store."""
        self._next_arrival = 0
        self.unread_count = 0
        for arrival_number, mail in storage.mail(workflow_id, incarnation):
            self._add(arrival_number, mail)

    def accept(self, mail: Mail) -> tuple[int, Write]:
        """Add a message. Returns its arrival number, and the write that stores it."""
        arrival_number = self._next_arrival
        self._add(arrival_number, mail)
        return arrival_number, (self._mail_key(arrival_number), pack(mail))

    def get(self, arrival_number: int) -> Mail | None:
        if arrival_number not in self._mail_cache:
            self._mail_cache[arrival_number] = self._storage.one_mail(self._mail_key(arrival_number))
        return self._mail_cache[arrival_number]

    def unread_with_submits(self) -> Iterator[tuple[int, Mail]]:
        """The unread messages that have a `Mail.submit`, with their arrival numbers, oldest first."""
        for arrival_number in sorted(chain.from_iterable(self._arrivals_by_channel.values())):
            mail = self.get(arrival_number)
            if mail is not None and mail.submit:
                yield arrival_number, mail

    def first_arrival(self, channel: str) -> int:
        """The arrival number of a channel's oldest message."""
        return self._arrivals_by_channel[channel][0]

    def oldest(self, channels: Iterable[str]) -> Mail | None:
        """The message that arrived first in any of these channels."""
        first_arrivals = [self._arrivals_by_channel[channel][0] for channel in channels if channel in self._arrivals_by_channel]
        return self.get(min(first_arrivals)) if first_arrivals else None

    def rewrite(self, arrival_number: int, mail: Mail) -> Write:
        """Replace an unread message with another one in its channel, and return the write that stores it."""
        self._mail_cache[arrival_number] = mail
        return self._mail_key(arrival_number), pack(mail)

    def remove(self, channel: str) -> Write:
        """Remove the oldest message of a channel, and return the write that deletes it."""
        arrival_number = self._arrivals_by_channel[channel].popleft()
        if not self._arrivals_by_channel[channel]:
            del self._arrivals_by_channel[channel]
        self._mail_cache.pop(arrival_number, None)
        self.unread_count -= 1
        return self._mail_key(arrival_number), None

    def shrink(self) -> None:
        """Forget all but the arrival numbers. Every write must be durable."""
        self._mail_cache = {}
        self._last_number_cache = {}

    # --- repetitions and gaps

    def last_number_from(self, sender_key: bytes) -> int:
        envelope_number = self._last_number_cache.get(sender_key)
        if envelope_number is None:
            envelope_number = self._storage.last_from_sender(sender_key)
            self._last_number_cache[sender_key] = envelope_number
        return envelope_number

    def record_last_number_from(self, sender_key: bytes, envelope_number: int) -> Write:
        self._last_number_cache[sender_key] = envelope_number
        return sender_key, keys.number(envelope_number, 8)

    # ---

    def _add(self, arrival_number: int, mail: Mail) -> None:
        self._arrivals_by_channel.setdefault(mail.channel, deque()).append(arrival_number)
        self._mail_cache[arrival_number] = mail
        self._next_arrival = max(self._next_arrival, arrival_number + 1)
        self.unread_count += 1

    def _mail_key(self, arrival_number: int) -> bytes:
        return keys.of(self._partition, keys.MAIL, self.workflow_id) + self.incarnation + keys.number(arrival_number, 8)


class Mailboxes:
    """Opens the mailboxes of one node. It keeps the long ones of parked executions, so that waking one need not read them all."""

    def __init__(self, storage: NodeStorage) -> None:
        self._storage = storage
        self._cached_mailboxes: OrderedDict[str, tuple[object, Mailbox]] = OrderedDict()
        """By workflow id, least recently used first. Each has the ownership in which it was kept, and is stale in any other."""
        self._cached_unread_count = 0

    def open(self, workflow_id: str, incarnation: bytes, ownership: object) -> Mailbox:
        cached_ownership, mailbox = self._pop_cached(workflow_id)
        if mailbox is None or cached_ownership is not ownership or mailbox.incarnation != incarnation:
            return Mailbox(workflow_id, incarnation, self._storage)
        return mailbox

    def keep(self, mailbox: Mailbox, ownership: object) -> None:
        """Its execution leaves memory, and all of its rows are durable."""
        if mailbox.unread_count >= CACHED_UNREAD_MIN:
            mailbox.shrink()
            self._cached_mailboxes[mailbox.workflow_id] = ownership, mailbox
            self._cached_unread_count += mailbox.unread_count
            while self._cached_unread_count > CACHED_UNREAD_MAX:
                least_recent_id = next(iter(self._cached_mailboxes))
                self._pop_cached(least_recent_id)

    def _pop_cached(self, workflow_id: str) -> tuple[object, Mailbox | None]:
        ownership, mailbox = self._cached_mailboxes.pop(workflow_id, (None, None))
        if mailbox is not None:
            self._cached_unread_count -= mailbox.unread_count
        return ownership, mailbox


def sender_row_key(envelope: Envelope) -> bytes:
    """Where the receiver of an envelope remembers the number of the last one from this sender."""
    prefix = keys.of(keys.partition_of(envelope.receiver), keys.SENDER, envelope.receiver)
    return prefix + keys.id_bytes(envelope.sender.workflow_id) + envelope.sender.incarnation
