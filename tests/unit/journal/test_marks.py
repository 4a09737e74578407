"""Marks and data are never mistaken for each other."""

from collections import deque
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest

from durable import EncodingError
from durable.journal.codec import ANY, SUMMARIES, encode_value, is_type_missing, value_type

AT = datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Zurich"))
AT_TEXT = "2026-03-28T09:00:00+01:00[Europe/Zurich]"


class Release(pydantic.BaseModel):
    at: datetime
    name: str = ""
    detail: Any = None


@dataclass
class Webhook:
    body: msgspec.Raw


@pytest.mark.parametrize("text", ["1.2[beta]", "12[3]", "09:00[]", AT_TEXT])
@pytest.mark.parametrize(
    ("hint", "wrap", "unwrap"),
    [
        (Release | None, lambda item: item, lambda item: item),
        (Release | int, lambda item: item, lambda item: item),
        (deque[Release], lambda item: [item], deque.pop),
        (dict[int, Release], lambda item: {7: item}, lambda items: items[7]),
        (dict[datetime, Release], lambda item: {AT: item}, lambda items: items[AT]),
    ],
)
def test_text_beside_a_zoned_time_stays_text_in_a_model(hint, wrap, unwrap, text):
    message_json = encode_value(wrap({"at": AT, "name": text, "detail": [text]}))
    release = unwrap(value_type(hint).decode(message_json))
    assert release.at.tzinfo == AT.tzinfo
    assert release.name == text
    assert release.detail == [text]


def test_zoned_time_that_is_read_as_text_shows_no_tag():
    hint = tuple[str, Any, Release | str, dict[str, Release]]
    *texts, releases = value_type(hint).decode(encode_value([AT, AT, AT, {AT: {"at": AT, "detail": {AT: 1}}}], encoding=2))
    assert texts == [AT_TEXT] * 3
    assert releases[AT_TEXT].detail == {AT_TEXT: 1}


@pytest.mark.parametrize("wrap", [lambda raw: raw, lambda raw: [raw] * 40, lambda raw: [raw, {1}], Webhook])
@pytest.mark.parametrize(
    "body",
    [
        rb'{"\u0024durable.type":"bytes","value":"AA=="}',
        rb'{"cents":1,"\u0024durable.class":["shop:Gift","Order"]}',
        rb'{"\u0024durable.future":1}',
        rb'["line 1\u005b2]","1\\u005b2]"]',
    ],
)
def test_raw_json_stays_data(body, wrap):
    value = wrap(msgspec.Raw(body))
    assert ANY.decode(encode_value(value)) == msgspec.json.decode(msgspec.json.encode(value))


def test_zoned_time_that_is_passed_on_as_raw_json_keeps_its_zone():
    webhook = value_type(Webhook).decode(encode_value({"body": {"at": AT}}))
    assert value_type(Release).decode(encode_value(webhook.body)).at.tzinfo == AT.tzinfo


def test_array_that_is_read_as_raw_json_is_the_same_in_every_process():
    np = pytest.importorskip("numpy")
    webhook = value_type(Webhook).decode(encode_value({"body": np.arange(2)}))
    assert bytes(webhook.body).startswith(b'{"$durable.type":"numpy.ndarray",')


@pytest.mark.parametrize("hint", [Any, dict[str, int], Release])
def test_unknown_mark_is_refused_but_can_be_shown(hint):
    data = rb'{"cents":1,"\u0024durable.future":2}'
    with pytest.raises(EncodingError, match="upgrade durable") as refusal:
        value_type(hint).decode(data)
    assert is_type_missing(refusal.value)
    assert SUMMARIES.decode(data) == {"cents": 1, "$durable.future": 2}


def test_array_without_data_is_refused():
    pytest.importorskip("numpy")
    with pytest.raises(EncodingError, match="not binary"):
        ANY.decode(rb'{"\u0024durable.type":"numpy.ndarray","value":{"dtype":"<i8","shape":[4],"data":null}}')
