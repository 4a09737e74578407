"""Keeps the marks of encoding 2 from processes of an earlier release, which would take them for data.

A client encodes its values before it knows who will read them. So whatever passes a request on to a store that has not been
upgraded calls `downgraded` first, and so does whatever answers an earlier client. A request that arrives with marks therefore
proves that the store has been upgraded.
"""

from __future__ import annotations

from typing import Any, TypeVar, cast

import msgspec
from msgspec.structs import replace

from durable.client.requests import Declare, Fork, Post, ReportCall, Request
from durable.errors import EncodingError
from durable.journal.values import marks

T = TypeVar("T")
NOT_UPGRADED = (
    "the value needs encoding 2, as an array does, and an earlier release of durable may still work on this store. Nothing was "
    "recorded; upgrade every process, and on PostgreSQL run `durable migrate`."
)
_OF_RUNS = (Fork, Post, ReportCall)
"""Their values come from a run, which has marks only if its store was upgraded."""


def may_have_marks(packed: bytes) -> bool:
    """Whether any JSON in some msgpack may have marks."""
    return b"u0024durable." in packed


def is_affected(request: Request[Any]) -> bool:
    """Whether `downgraded` may change or refuse a request."""
    try:
        return not isinstance(request, _OF_RUNS) and may_have_marks(msgspec.msgpack.encode(request))
    except (TypeError, UnicodeEncodeError, OverflowError):  # it is refused on its way
        return False


def downgraded(value: T, refusal: str = NOT_UPGRADED) -> T:
    """Return a request or an answer without notes. Raises `EncodingError` if it has marks that cannot be left out."""
    return cast(T, _downgraded(value, "", refusal))


def _downgraded(value: Any, name: str, refusal: str) -> Any:
    if isinstance(value, bytes):
        if (data := marks.as_encoding_1(value)) is None:
            raise EncodingError(refusal)
        return data
    if isinstance(value, str):
        return _downgraded(value.encode(), name, refusal).decode() if name.endswith("_json") else value
    if isinstance(value, Declare) and value.plan_json is not None:  # the plan holds its input as text
        return replace(value, plan_json=msgspec.json.encode(_downgraded(msgspec.json.decode(value.plan_json), name, refusal)))
    if isinstance(value, msgspec.Struct):
        return replace(value, **{each: _downgraded(getattr(value, each), each, refusal) for each in value.__struct_fields__})
    if isinstance(value, dict):
        return {key: _downgraded(item, str(key), refusal) for key, item in value.items()}
    if isinstance(value, list) or type(value) is tuple:
        items = [_downgraded(item, "", refusal) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return value
