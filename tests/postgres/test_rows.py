"""Any row goes into the columns of a real database and comes back as the same bytes."""

from __future__ import annotations

import json

from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from support.postgres_servers import Schema

from durable.journal import keys
from durable.journal.codec import pack
from durable.journal.entries import Command, Completion, EntryType, Failure, Start, Status, StatusRow

texts = st.text(st.sampled_from("a\0\"'\\%{},\n\x1fé𝄞"), max_size=6)
ids = texts.map(lambda text: text.replace("\0", "") or "NULL")
numbers = st.integers(-(2**63), 2**64 - 1)
odd = st.sampled_from([b"", b" 1 ", b"null", b'"\\u0000"', b'"\\ud800"', b'{"a":1, "a":2}', b"1e999", b"NaN", b'"\xff"', b'"\0"'])
values = odd | st.binary(max_size=6) | st.lists(texts, max_size=2).map(lambda value: json.dumps(value).encode())
failures = st.none() | st.builds(Failure, texts, texts, texts)
eight = st.binary(min_size=8, max_size=8)
entries = st.one_of(
    st.builds(Start, texts, numbers, values, numbers, texts, eight),
    st.builds(Command, st.sampled_from(EntryType), texts, values, numbers, texts),
    st.builds(Completion, numbers, st.none() | values, numbers, failures),
)
statuses = st.builds(
    StatusRow, texts, st.sampled_from(Status), eight, numbers, numbers, numbers, texts, st.none() | values, failures, st.booleans()
)


def key(table: bytes, workflow_id: str, tail: bytes = b"") -> bytes:
    return keys.of(keys.partition_of(workflow_id), table, workflow_id) + tail


def whole_or_damaged(rows: st.SearchStrategy[object]) -> st.SearchStrategy[bytes]:
    return rows.map(pack) | rows.map(lambda row: pack(row)[:-1]) | texts.map(pack) | st.binary(max_size=8)


writes = st.one_of(
    st.tuples(st.builds(key, st.just(keys.JOURNAL), ids, st.binary(min_size=16, max_size=16)), whole_or_damaged(entries)),
    st.tuples(st.builds(key, st.just(keys.STATUS), ids), whole_or_damaged(statuses)),
    st.tuples(st.builds(key, st.sampled_from([keys.MAIL, keys.REQUEST, keys.OUTBOX]), ids, st.binary()), st.binary()),
    st.tuples(st.builds(keys.purge, st.just(7), texts, ids) | ids.map(lambda each: keys.timer(7, 1, each, 0, 0)), st.binary()),
)


@settings(max_examples=80, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.lists(writes, min_size=5, max_size=20).map(dict))
@example({key(keys.REQUEST, "longer than an index takes", "".join(str(7**n) for n in range(300)).encode()): b""})
@example({key(keys.JOURNAL, "deep", bytes(16)): pack(Completion(0, b"[" * 100_000 + b"]" * 100_000, 0))})
def test_any_row_comes_back_as_the_same_bytes(db: Schema, written: dict[bytes, bytes]) -> None:
    db.fill(written)
    assert db.rows() == written
