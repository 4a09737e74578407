"""The engine's keys and values as columns, and back, byte for byte.

Statuses and journals get real columns, so that people can query them. The other tables of `durable.journal.keys` stay keys and
values. If its columns would not give a row back exactly (it holds a failure or a NUL, or it is damaged), the whole row also goes
into the column ``rest``. One odd row therefore never fails the transaction that it shares with others.

In an encrypted schema, ``rest`` holds the whole row, sealed, and only ids, names of code, statuses and times get columns.

Rows travel as JSON, which msgspec writes and reads much faster than a driver adapts arrays.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from durable.journal import keys
from durable.journal.codec import CorruptRow, pack, unpack_row
from durable.journal.entries import Command, Completion, EntryType, Failure, Row, Start, Status, StatusRow
from durable.journal.failures import full_message
from durable.journal.values.bounds import is_deeper
from durable.postgres.encryption import PLAIN, Cipher
from durable.storage.queries import STATUS_ROW

IS_UNANSWERED = "num_nulls(answer) = 1"
"""For a request that is looked up by another column. ``answer is null`` would offer the planner the index of unanswered requests.
Stale statistics make that index look empty, and so free to scan for every id."""
LOAD = "select * from durable.load(%s::text[], %s)"
EXCERPT = "select * from durable.excerpt(%s::text[], %s::bigint, %s::int)"
TAILS = """
    select * from durable.excerpt(%(ids)s::text[], null, %(most)s::int)
    union all
    select 'rows', to_json(r)::text from unnest(%(ids)s::text[]) as asked, lateral (
        select workflow_id, durable.base64(key) as key, durable.base64(value) as value
        from durable.rows stored where workflow_id = asked and get_byte(key, 2) = ascii('r')
        order by stored.key desc limit %(most)s::int) r"""
"""The heads of some executions, with the last rows of their journals and of `keys.ATTEMPT`."""
KEYS = f"""
    with wanted as (
        select asked from unnest(%s::text[]) as asked
        where (select true from durable.requests
               where workflow_id = asked and workflow is not null and {IS_UNANSWERED} limit 1) is null)
    select found.* from wanted, lateral (
        select 'executions', to_json(e)::text from (
            select workflow_id, partition, workflow, status, created_at, updated_at, durable.base64(incarnation) as incarnation,
                   run, case when status is null or strpos(workflow, chr(65533)) > 0 then durable.base64(rest) end as rest
            from durable.executions where workflow_id = asked) e
        union all
        select 'journal', to_json(j)::text from (
            select workflow_id, durable.base64(incarnation) as incarnation, run, n, kind,
                   case n when 0 then durable.base64(rest) else '' end as rest,
                   case when n = 0 and workflow_id like '%%/%%:__' then left(value::text, 11) end as value
            from durable.journal where workflow_id = asked) j
        union all
        select 'rows', to_json(r)::text from (
            select workflow_id, durable.base64(key) as key,
                   case when substr(key, 3, 1) in ('k', 'p', 'v', 'x') then durable.base64(value) else '' end as value
            from durable.rows where workflow_id = asked) r
        union all
        select 'ids', asked
        offset 0) found"""
"""What a purge needs of the ids that have no queued submit: every key, the status without its result, and the start without its
input, unless that is sealed. Of a scheduled run's input, it has the date that `durable.client.past_runs.is_worth_remembering` looks
for. Each such id also gets a row of the source ``ids``."""
RANGES = "select * from durable.ranges(%s::bytea[], %s::bytea[])"

ANSWER = b"answer"
"""The place for which the answer to a request is sealed."""
_HIDDEN = "(encrypted)"
_NAMES_CODE = (None, EntryType.CALL, EntryType.CHILD, EntryType.PATCH)
"""The names of other operations may be data: a channel, or a key of the state."""
_ONLY_TIMES = (keys.CLOCK, keys.TOMBSTONE)
"""The tables whose values are never sealed, because queries read them."""
NOT_STORED = (*keys.BY_TIME, keys.GROUP)
"""The indexes of ``durable.executions`` take the place of these tables."""
_POSITION = struct.Struct(">8sII")
"""The end of a journal row's key: incarnation, run and row number."""
_UNREADABLE = (CorruptRow, ValueError)
_JSON_DEPTH_MAX = 1_000
"""Python 3.14 reads JSON that is deep enough to overflow the server's stack."""
_check_json = msgspec.json.Decoder(msgspec.Raw).decode


def id_of(key: bytes) -> str:
    """Return the workflow id that a key belongs to. It is empty for a partition's clock, and for an emitted value: a stream may be
    long, and must not be loaded together with its execution."""
    table = key[2:3]
    if table == keys.TIMER:
        return keys.parse_timer(key)[1]
    if table == keys.LABEL:
        return keys.parse_search(key)[1]
    if table == keys.PURGE:
        return key.rpartition(b"\0")[2].decode()
    return "" if table in (keys.CLOCK, keys.STREAM) else keys.parse_id(key)


def whole_tables(partitions: Iterable[int], *tables: bytes) -> tuple[list[bytes], list[bytes]]:
    """Return the arguments of `RANGES` for these tables."""
    lows = [keys.table(partition, table) for partition in partitions for table in tables]
    return lows, [low[:2] + bytes([low[2] + 1]) for low in lows]


def text(value: str) -> str:
    """Replace NUL, which a text column cannot hold."""
    return value.replace("\0", "\N{REPLACEMENT CHARACTER}")


def request_place(workflow_id: str) -> bytes:
    """Return the place for which the body of a request is sealed."""
    return b"request " + workflow_id.encode()


def _json(data: bytes | None) -> str | None:
    """Return a value for a json column, or None if the database would refuse it."""
    if data is None or (len(data) > _JSON_DEPTH_MAX and is_deeper(data, _JSON_DEPTH_MAX)):
        return None
    try:
        _check_json(data)
        return data.decode()
    except (ValueError, RecursionError):
        return None


def _bytes(value: str | None) -> bytes | None:
    return None if value is None else value.encode()


def _moment(at_ms: int) -> int:
    """Return the nearest time that a timestamp can hold. An index converts these columns, and would refuse any other."""
    return max(-(10**14), min(at_ms, 10**15))


def _bigint(number: int) -> int:
    return number if number < 1 << 63 else 0


def _headline(error: Failure | None) -> str | None:
    return None if error is None else text(f"{error.error_type}: {full_message(error)}")


class _Execution(msgspec.Struct, gc=False):
    """A row of ``durable.executions``."""

    workflow_id: str
    partition: int
    workflow: str = ""
    status: Status | None = None
    created_at: int = 0
    updated_at: int = 0
    owner: str = ""
    output: str | None = None
    error: str | None = None
    retrying: str | None = None
    incarnation: bytes = b""
    run: int = 0
    paused: bool = False
    rest: bytes | None = None

    def fill(self, data: bytes) -> StatusRow:
        row = STATUS_ROW.unpack(data)
        self.workflow = text(row.workflow)
        self.status = row.status
        self.owner = text(row.owner)
        self.paused = row.paused
        self.created_at = _moment(row.created_at)
        self.updated_at = _moment(row.updated_at)
        self.incarnation = row.incarnation
        self.run = _bigint(row.run)
        self.output = _json(row.output_json)
        self.error = _headline(row.error)
        self.retrying = _headline(row.retrying)
        if self.packed() != data:
            self.rest = data
        return row

    def packed(self) -> bytes:
        if self.rest is not None or self.status is None:
            return self.rest or b""
        head = self.workflow, self.status, self.incarnation, self.run, self.created_at, self.updated_at, self.owner
        return pack(StatusRow(*head, _bytes(self.output), None, self.paused))

    def hide(self, sealed: bytes) -> None:
        self.output = None
        self.error = self.error and _HIDDEN
        self.retrying = self.retrying and _HIDDEN
        self.rest = sealed

    def write(self) -> tuple[bytes, bytes]:
        return keys.of(self.partition, keys.STATUS, self.workflow_id), self.packed()


class _Entry(msgspec.Struct, gc=False, omit_defaults=True):
    """A row of ``durable.journal``. For a start with a ``value``, ``rest`` holds everything but that input."""

    workflow_id: str
    incarnation: bytes
    run: int
    n: int
    kind: str
    sequence: int | None = None
    operation: EntryType | None = None
    name: str | None = None
    value: str | None = None
    error: str | None = None
    at: int | None = None
    place: str | None = None
    rest: bytes | None = None

    def fill(self, data: bytes) -> Row:
        row = unpack_row(data)
        self.at = _bigint(row.timestamp)
        if isinstance(row, Command):
            self.kind = "c"
            self.operation = row.entry_type
            self.name = text(row.name)
            self.place = text(row.where)
            self.value = _json(row.input_json)
        elif isinstance(row, Completion):
            self.kind = "d"
            self.sequence = _bigint(row.sequence_number)
            self.error = _headline(row.error)
            self.value = _json(row.output_json)
        else:
            self.kind = "s"
            self.name = text(row.workflow)
            self.rest = pack(replace(row, input_json=b""))
            self.value = _json(row.input_json)
        if self.packed() != data:
            self.rest = data
            if self.kind == "s":
                self.value = None
        return row

    def packed(self) -> bytes:
        value = _bytes(self.value)
        if self.rest is not None:
            if self.kind != "s" or value is None:
                return self.rest
            try:
                return pack(replace(unpack_row(self.rest), input_json=value))
            except _UNREADABLE:  # the engine reports the damage, and stops only this execution
                return self.rest
        if self.operation is not None:
            return pack(Command(self.operation, self.name or "", value or b"", self.at or 0, self.place or ""))
        return pack(Completion(self.sequence or 0, value, self.at or 0))

    def hide(self, sealed: bytes) -> None:
        self.value = None
        self.error = self.error and _HIDDEN
        self.rest = sealed
        if self.operation not in _NAMES_CODE:
            self.name = None

    def write(self) -> tuple[bytes, bytes]:
        prefix = keys.of(keys.partition_of(self.workflow_id), keys.JOURNAL, self.workflow_id)
        return prefix + _POSITION.pack(self.incarnation, self.run, self.n), self.packed()


class _Other(msgspec.Struct, gc=False):
    """A row of ``durable.rows``."""

    workflow_id: str
    key: bytes
    value: bytes

    def write(self) -> tuple[bytes, bytes]:
        return self.key, self.value


class Queued(msgspec.Struct, gc=False):
    """A submit in ``durable.requests``. It has an ``answer`` only if a worker refused it."""

    id: int
    workflow_id: str
    body: bytes
    answer: bytes | None
    at: int


_DECODERS: dict[str, msgspec.json.Decoder[Any]] = {
    "executions": msgspec.json.Decoder(_Execution),
    "journal": msgspec.json.Decoder(_Entry),
    "rows": msgspec.json.Decoder(_Other),
    "requests": msgspec.json.Decoder(Queued),
}


def encode(writes: Mapping[bytes, bytes | None], cipher: Cipher = PLAIN) -> list[str | None]:
    """Return the last six arguments of ``durable.append``: the new rows of each table, then its deleted rows."""
    new: tuple[list[Any], ...] = ([], [], [])
    old: tuple[list[Any], ...] = ([], [], [])
    row: _Execution | _Entry
    rewritten: set[str] = set()
    is_sealed = cipher.is_on
    for key, data in writes.items():
        executions, journal, others = old if data is None else new
        table = key[2:3]
        if table == keys.JOURNAL:
            incarnation, run, number = _POSITION.unpack(key[-_POSITION.size :])
            journal.append(row := _Entry(keys.parse_id(key), incarnation, run, number, "?"))
        elif table == keys.STATUS:
            executions.append(row := _Execution(keys.parse_id(key), key[1]))
        else:
            if table not in NOT_STORED and not (is_sealed and table == keys.LABEL):
                if is_sealed and data and table not in _ONLY_TIMES:
                    data = cipher.seal(key, data)
                others.append(_Other(id_of(key), key, data or b""))
                if table == keys.REQUEST and key.endswith(keys.UPGRADED):
                    rewritten.add(id_of(key))
            continue
        if data is not None:
            try:
                if type(filled := row.fill(data)) is Start and filled.retries:
                    rewritten.add(row.workflow_id)
            except _UNREADABLE:
                row.rest = data
            if is_sealed:
                row.hide(cipher.seal(key, data))
    if rewritten:  # only a retry or a new start overwrites journal rows, so all other inserts are spared the check for a conflict
        old[1].extend(entry for entry in new[1] if entry.workflow_id in rewritten)
    return [msgspec.json.encode(rows).decode() if rows else None for rows in (*new, *old)]


def decode(loaded: Iterable[tuple[str, str]], cipher: Cipher = PLAIN) -> tuple[list[tuple[bytes, bytes]], dict[str, Queued]]:
    """Turn the result of `LOAD` into keys and values, plus the submit that counts for each id: the first one that is still
    waiting, or else the first one that was refused.
    """
    writes = []
    submits = []
    for source, columns in loaded:
        try:
            row = _DECODERS[source].decode(columns)
        except msgspec.ValidationError:  # edited by hand: the engine gets an empty row, and stops only that execution
            found = msgspec.json.decode(columns)
            position = ("workflow_id", "partition") if source == "executions" else ("workflow_id", "incarnation", "run", "n")
            row = msgspec.convert({name: found[name] for name in position} | {"kind": "?", "rest": ""}, _DECODERS[source].type)
        if isinstance(row, Queued):
            row.body = cipher.open(request_place(row.workflow_id), row.body)
            row.answer = row.answer and cipher.open(ANSWER, row.answer)
            submits.append(row)
        else:
            key, value = row.write()
            writes.append((key, cipher.open(key, value)))
    submits.sort(key=lambda each: (each.answer is not None, each.id), reverse=True)
    return writes, {each.workflow_id: each for each in submits}
