r"""What people are shown of a recorded value: no notes, and a few words in place of an array, a frame or a digest.

It imports neither numpy nor the user's code, so the command line and the web UI can show any journal.
"""

from __future__ import annotations

import re
from typing import Any

import msgspec

from durable.journal.values import built_ins, datetimes, marks
from durable.journal.values.registered_types import DEFAULT_PREFIX

_NAMES_MAX = 8
_decode = msgspec.json.Decoder(float_hook=msgspec.Raw).decode
"""Leaves each number as it was written."""
_match_leading_summary = re.compile(rb'\{"\\u0024durable\.type":"([\w.]+)","\\u0024durable\.summary":(\[[^\]]*\])').match
_replace_marks = re.compile(
    r"""u0024durable\.(?: type\\*":\\*"bytes\\*",\\*"value\\*":\\*"[^"]*"      # the binary data of an array
                        | \w+\.of                                               # the wrapper that takes a note
                        | (?: type\\*":\\*"[^"]*" | [\w.]+\\*":\[[^\]]*\] )     # a type's name, or a note
                          (?:,\\*"value)? )""",
    re.VERBOSE,
).sub
"""The quotes are escaped where a schedule's input or the key of a mapping holds JSON as text."""


def searchable(json_text: str) -> str:
    """Return recorded JSON without the words that the encoding has added to it. The result is only text to search."""
    json_text = _without_built_in_marks(json_text)
    if "\\u00" not in json_text:
        return json_text
    return _replace_marks("", json_text).replace(datetimes.MARK.decode(), "[")


def _without_built_in_marks(json_text: str) -> str:
    return built_ins.without_marks(json_text.encode()).decode() if "\\u00" in json_text or "\t" in json_text else json_text


def summarized(json_text: str) -> str:
    r"""Return recorded JSON as JSON for people to read.

    >>> summarized(r'[{"\u0024durable.type":"numpy.ndarray","\u0024durable.summary":["2x3 float64"],"value":null},1.50]')
    '["<numpy.ndarray 2x3 float64>",1.50]'
    """
    json_text = _without_built_in_marks(json_text)
    has_marked_input = "\\" in json_text and '"input_json"' in json_text  # see `_summarize_field`
    if "\\u0024durable." not in json_text and not has_marked_input:
        return json_text
    try:
        data = marks.remove_notes(marks.NOTES, marks.to_loaded(json_text.encode()))
        summary = msgspec.json.encode(_summarize(_decode(data)))
        return marks.escape_marks(marks.to_stored(summary)).decode()  # it may hold the marks of a later release
    except (ValueError, LookupError, TypeError, RecursionError):  # a message that was set aside may hold anything
        return json_text


def _summarize(json_value: Any) -> Any:
    """Return decoded JSON in which a short text stands for each digest, array, frame and the like."""
    if type(json_value) is list:
        return [_summarize(item) for item in json_value]
    if type(json_value) is not dict:
        return json_value
    if marks.DIGEST in json_value:
        return f"<{json_value['bytes']:,} bytes: {json_value[marks.SUMMARY][0]}>"
    if (type_name := json_value.get(marks.TYPE)) is None:
        return {_summarize_key(key): _summarize_field(key, item) for key, item in json_value.items()}
    if type_name == "bytes":
        base64_digits = json_value["value"].rstrip("=")
        return f"<{len(base64_digits) * 3 // 4:,} bytes>"
    if type_name == marks.NON_FINITE:
        return f"<{json_value['value'][0]}>"
    if marks.SUMMARY not in json_value:
        return {type_name: _summarize(json_value["value"])}
    return f"<{type_name.removeprefix(DEFAULT_PREFIX)} {json_value[marks.SUMMARY][0]}>"


def _summarize_field(key: str, json_value: Any) -> Any:
    """A schedule holds the JSON of its workflow's input as text."""
    return summarized(json_value) if key == "input_json" and type(json_value) is str else _summarize(json_value)


def _summarize_key(key: str) -> str:
    """A key that is neither text nor a number is JSON itself, and may hold a value of a registered type."""
    if marks.TYPE not in key:
        return key
    return summarized(marks.to_stored(key.encode()).decode())


def preview(data: bytes, length_max: int) -> str:
    """Return the first characters of the summary of some stored JSON."""
    if match := _match_leading_summary(data):  # saves decoding megabytes
        type_name, note_json = match.groups()
        summary = msgspec.json.decode(note_json)[0]
        return f"{type_name.decode()} {summary}"[:length_max]
    bytes_needed = 4 * length_max  # a character takes at most four
    text = summarized(data.decode() if marks.has_marks(data) else data[:bytes_needed].decode(errors="ignore"))
    return text if len(text) <= length_max else text[: length_max - 1] + "…"


def of_table(row_count: int, column_names: list[Any]) -> str:
    """The summary of a frame.

    >>> of_table(1200, ["day", "sales"])
    '1,200 rows of day, sales'
    """
    shown_names = ", ".join(str(name)[:40] for name in column_names[:_NAMES_MAX]) or "no columns"
    summary = f"{row_count:,} rows of {shown_names}"
    hidden_count = len(column_names) - _NAMES_MAX
    return f"{summary} and {hidden_count:,} more" if hidden_count > 0 else summary
