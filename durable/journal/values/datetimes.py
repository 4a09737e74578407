"""Dates and times that keep their zone.

msgspec writes 09:00 in Zurich as ``2026-03-28T09:00:00+01:00``: it keeps only the offset, which is different a day later. So the
name of the zone is written after it, as in RFC 9557: ``…+01:00[Europe/Zurich]``. The opening bracket is written as the escape
``\\u005b``, which msgspec never uses for a bracket in text. So the bytes alone show whether there is a zone to read. If no type is
declared for the value, the reader gets the text without the zone, which every parser of dates understands.

Decoding loses the escape. That matters in a model, where the times must be made before pydantic says which fields want one. So on
its way to a model, each zone carries a *tag*, which differs in each process and is never recorded.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, time, timedelta, timezone, tzinfo
from typing import Any

import msgspec

MARK = b"\\u005b"
_ZONE = re.compile(rb'(?<=\d)\\u005b([^"\]]*\])(?=")')
_WHOLE_TIME_OR_ZONE = re.compile(rb'(?<!\\)("(?:[\d-]{10}T)?\d\d:\d\d:\d\d[\d:.+-]*\\u005b[\w/+-]*\]")|' + _ZONE.pattern)
_TAG = f"zone-{id(MARK):x}{hash(__name__):x}:"
_TAG_BYTES = _TAG.encode()


def is_plain(moment: datetime | time) -> bool:
    """Whether msgspec's text for a date or time is complete: there is no zone, or its offset is in whole minutes and never
    changes."""
    zone = moment.tzinfo
    if zone is None or zone is UTC:
        return True
    if type(zone) is timezone:
        return not zone.utcoffset(None) % timedelta(minutes=1)
    return _zone_name(zone) in (None, "UTC")


def zone_of(moment: datetime | time) -> tuple[timedelta | None, str | None]:
    """Return what must come back of a zone: the offset, and the name if the offset may change."""
    offset = moment.utcoffset()
    zone_name = None if is_plain(moment) else _zone_name(moment.tzinfo)
    return offset, zone_name


def _zone_name(zone: tzinfo | None) -> str | None:
    from zoneinfo import ZoneInfo  # imported here, because it takes time and most programs need no zones

    return zone.key if isinstance(zone, ZoneInfo) else None


def to_json_form(moment: datetime | time) -> msgspec.Raw:
    """Return the JSON of a date or time with its zone.

    >>> from zoneinfo import ZoneInfo
    >>> bytes(to_json_form(datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Zurich"))))
    b'"2026-03-28T09:00:00+01:00\\\\u005bEurope/Zurich]"'
    """
    return msgspec.Raw(f'"{moment.isoformat()}'.encode() + MARK + f'{_zone_name(moment.tzinfo) or ""}]"'.encode())


def with_zoned_keys(json_form: dict[Any, Any], encode: Callable[[Any], bytes]) -> msgspec.Raw:
    """Return the JSON of a mapping that has dates or times among its keys, each with its zone."""
    encoded_pairs = []
    for key, item in json_form.items():
        if isinstance(key, datetime | time) and not is_plain(key):
            encoded_pairs.append(b"%b:%b" % (bytes(to_json_form(key)), encode(item)))
        else:
            encoded_pairs.append(encode({key: item})[1:-1])  # without the braces
    return msgspec.Raw(b"{%b}" % b",".join(encoded_pairs))


def without_zones(data: bytes) -> bytes:
    """Remove the names of zones from JSON. The offsets stay."""
    return _ZONE.sub(b"", data)


def has_mark(data: bytes) -> bool:
    return MARK[0] in data and MARK in data  # one byte is found ten times as fast as several


def escape_zones(data: bytes) -> bytes:
    """Respell whatever would be read as a zone in some JSON, so that it is ordinary text.

    A whole time as `to_json_form` writes it stays, because a workflow may read such a value as `msgspec.Raw`, and pass it on.
    """

    def respell(match: re.Match[bytes]) -> bytes:
        whole_time, zone_and_bracket = match.groups()
        return whole_time or b"[" + zone_and_bracket

    return _WHOLE_TIME_OR_ZONE.sub(respell, data)


def tag_zones(data: bytes) -> bytes:
    """Return JSON in which the zones can be told from text even after decoding."""
    return _ZONE.sub(rb"[%b\1" % _TAG_BYTES, data) if has_mark(data) else data


def has_tags(data: bytes) -> bool:
    return _TAG_BYTES in data


def remove_tags(data: bytes) -> bytes:
    return data.replace(_TAG_BYTES, b"")


def read(text: str) -> datetime | time | None:
    """Read a date or time that `to_json_form` wrote. Return None for any other text.

    The time on the wall clock is kept, even if the rules of its zone have changed in between. Raises `ValueError` for a zone that
    this machine does not know.
    """
    match = re.fullmatch(r"([0-9T:.+-]+)\[([\w/+-]*)\]", text)
    if match is None:
        return None
    iso_text, zone_name = match.groups()
    moment = datetime.fromisoformat(iso_text) if "T" in iso_text else time.fromisoformat(iso_text)
    if not zone_name:
        return moment
    from zoneinfo import ZoneInfo

    try:
        zone = ZoneInfo(zone_name)
    except KeyError as error:
        raise ValueError(f"this machine does not know the time zone {zone_name!r}") from error
    zoned_moment = moment.replace(tzinfo=zone)
    if isinstance(zoned_moment, datetime) and zoned_moment.utcoffset() != moment.utcoffset():
        second_occurrence = zoned_moment.replace(fold=1)  # an hour comes twice when the clocks go back
        return second_occurrence if second_occurrence.utcoffset() == moment.utcoffset() else zoned_moment
    return zoned_moment


def has_zone_lookalike(data: bytes) -> bool:
    """Whether some JSON has both a `MARK`, and text that differs from a time with a zone only in lacking it."""
    return has_mark(data) and re.search(rb'(?<!\\)"[0-9T:.+-]+\[[\w/+-]*\]"(?!:)', data) is not None


def read_tagged(json_value: Any) -> Any:
    """Read each date or time whose zone has a tag, anywhere in decoded JSON. Keys stay text."""
    if isinstance(json_value, str) and _TAG in json_value:
        text = json_value.replace(_TAG, "")
        return read(text) or text
    if isinstance(json_value, dict):
        return {key.replace(_TAG, ""): read_tagged(item) for key, item in json_value.items()}
    return [read_tagged(item) for item in json_value] if isinstance(json_value, list) else json_value
