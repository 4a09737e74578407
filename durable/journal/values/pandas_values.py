"""Frames and series of pandas, column by column, in a form that depends neither on its version nor on pyarrow.

The same line of code makes text of dtype ``object`` and nanoseconds in pandas 2, but ``str`` and microseconds in pandas 3. Such
choices go into a note (`durable.journal.values.marks`), so they come back, but do not make a replay diverge.
"""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import date, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd

from durable.journal.values import marks, registered_types, summaries
from durable.journal.values.registered_types import Hook
from durable.journal.values.sizes import Meter

_MISSING = {"None": None, "nan": np.nan, "<NA>": pd.NA, "NaT": pd.NaT}
_FROM_TEXT: dict[str, Any] = {"float": float, "Decimal": Decimal, "date": date.fromisoformat}
_MASKED = {"b": pd.arrays.BooleanArray, "i": pd.arrays.IntegerArray, "u": pd.arrays.IntegerArray, "f": pd.arrays.FloatingArray}
_OFFSETS = {name: getattr(pd.offsets, name) for name in pd.offsets.__all__}
_UNITS = ("ns", "us", "ms", "s")
_HEADER_BYTES = 100
"""A frame, a series and a single timestamp each take more than this for their marks and keys."""


def _cell(value: Any, where: str) -> Any:
    """A name, or an item of dtype ``object``. ``where`` names its place in an error."""
    value = value.item() if isinstance(value, np.integer | np.floating | np.bool_ | np.str_) else value
    if value is None or type(value) in (str, int, bool, bytes):
        return value
    if value is pd.NA or value is pd.NaT:
        return {"missing": str(value)}
    if type(value) in (float, Decimal, date):
        return {type(value).__name__: str(value)}
    if type(value) is pd.Timestamp:
        return {"timestamp": _column(pd.Series([value]), where)}
    if type(value) is dict:
        return {"dict": [[_cell(key, where), _cell(item, where)] for key, item in value.items()]}
    if type(value) in (tuple, list):
        return {type(value).__name__: [_cell(item, where) for item in value]}
    raise TypeError(f"{where} holds a {type(value).__qualname__}, which would not come back there; convert it to text or numbers")


def _read_cell(written: Any) -> Any:
    if type(written) is not dict:
        return written
    [(kind, inner)] = written.items()
    if kind == "timestamp":
        return _read_column(inner)[0]
    if kind == "dict":
        return {_read_cell(key): _read_cell(item) for key, item in inner}
    if kind in ("tuple", "list"):
        return (tuple if kind == "tuple" else list)(map(_read_cell, inner))
    return _MISSING[inner] if kind == "missing" else _FROM_TEXT[kind](inner)


def _zone(zone: Any) -> str | int:
    if str(zone) == "UTC" and not zone.utcoffset(None):
        return "UTC"
    if name := (zone.key if isinstance(zone, ZoneInfo) else getattr(zone, "zone", None)):  # the latter is of pytz
        return str(name)
    if (offset := zone.utcoffset(None)) is None:
        raise TypeError(f"the time zone {zone} would not come back; use one of zoneinfo")
    return int(offset.total_seconds())


def _times(times: Any) -> Any:
    """The same times in the coarsest unit that loses nothing."""
    for unit in _UNITS[_UNITS.index(np.datetime_data(times.dtype)[0]) + 1 :]:
        if not ((times.view("i8") % 1000 == 0) | np.isnat(times)).all():
            break
        times = times.astype(f"{times.dtype.kind}8[{unit}]")
    return times


def _column(values: Any, where: str) -> dict[str, Any]:
    """Write the items of a series or of a flat index."""
    dtype, array = values.dtype, values.array
    if isinstance(dtype, pd.CategoricalDtype):
        return {"categories": _index(dtype.categories, where), "ordered": bool(dtype.ordered), "codes": array.codes.astype("<i4")}
    if isinstance(dtype, pd.IntervalDtype):
        return {"left": _column(array.left, where), "right": _column(array.right, where), "closed": array.closed}
    if isinstance(dtype, pd.StringDtype):
        return {"text": array.to_numpy(object, na_value=None).tolist(), marks.AS: [dtype.storage, str(dtype.na_value)]}
    if type(array) in _MASKED.values():
        return {"masked": array.to_numpy(dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0)), "mask": array.isna()}
    if isinstance(dtype, pd.DatetimeTZDtype):
        return {"times": _times(array.tz_convert(None).to_numpy()), "zone": _zone(dtype.tz), marks.AS: [dtype.unit]}
    if not isinstance(dtype, np.dtype):
        raise TypeError(f"{where} has the dtype {dtype}, which would not come back; convert it with astype")
    items = values.to_numpy()
    if dtype.kind in "mM":
        return {"times": _times(items), "zone": None, marks.AS: [array.unit]}
    if dtype.kind != "O":
        return {"numbers": items}
    missing = pd.isna(items)
    blanks = {str(each) for each in items[missing]} or {"None"}
    if len(blanks) == 1 and blanks <= _MISSING.keys() and set(map(type, items[~missing])) <= {str}:
        return {"text": np.where(missing, np.array(None), items).tolist(), marks.AS: ["object", blanks.pop()]}
    return {"cells": [_cell(item, where) for item in items]}


def _read_column(written: dict[str, Any]) -> Any:
    match written:
        case {"numbers": numbers}:
            return numbers
        case {"categories": categories, "ordered": ordered, "codes": codes}:
            return pd.Categorical.from_codes(codes, _read_index(categories), ordered)
        case {"left": left, "right": right, "closed": closed}:
            return pd.arrays.IntervalArray.from_arrays(_read_column(left), _read_column(right), closed)
        case {"masked": numbers, "mask": mask}:
            return _MASKED[numbers.dtype.kind](numbers, mask)
        case {"times": times, "zone": zone}:
            times = pd.array(times.astype(f"{times.dtype.kind}8[{written[marks.AS][0]}]"))
            zone = timezone(timedelta(seconds=zone)) if type(zone) is int else zone
            return times if zone is None else times.tz_localize("UTC").tz_convert(zone)
        case {"text": text}:
            storage, missing = written[marks.AS]
            if storage != "object":
                for each in storage, "python":  # this process may lack pyarrow, and pandas has the dtype ``str`` only since 2.3
                    with suppress(ImportError, TypeError, ValueError):
                        return pd.array(text, pd.StringDtype(each, np.nan) if missing == "nan" else pd.StringDtype(each))
            return np.fromiter((_MISSING[missing] if each is None else each for each in text), object, len(text))
    return np.fromiter(map(_read_cell, written["cells"]), object, len(written["cells"]))


def _index(index: Any, where: str = "an index") -> dict[str, Any]:
    if isinstance(index, pd.MultiIndex):
        return _levels(index)
    name = _cell(index.name, f"the name of {where}")
    if index.dtype == np.dtype("int64"):  # which operations give a `RangeIndex` depends on the version
        first, step = (int(index[0]) if len(index) else 0), (int(index[1]) - int(index[0]) if len(index) > 1 else 1)
        is_range = isinstance(index, pd.RangeIndex)
        stop = first + step * len(index)
        if is_range or index.empty or (step and int(index[-1]) + step == stop and (np.diff(index) == step).all()):
            return {"name": name, "range": [first, stop, step], marks.AS: ["range" if is_range else "int64"]}
    written = {"name": name, "items": _column(index, where)}
    if (freq := getattr(index, "freq", None)) is not None:  # by its class, because "H" has become "h", and "M" has become "ME"
        settings = {key: each for key, each in freq.kwds.items() if each != timedelta(0)}  # a business day has an offset of 0
        is_simple = all(type(each) in (int, type(None)) for each in settings.values())
        if freq.normalize or not is_simple or _OFFSETS.get(type(freq).__name__) is not type(freq):
            raise TypeError(f"the freq {freq} of its index would not come back; set it to None")
        written[marks.AS] = [type(freq).__name__, freq.n, json.dumps(settings)]
    return written


def _read_index(written: dict[str, Any]) -> Any:
    if "levels" in written:
        return _read_levels(written)
    name = _read_cell(written["name"])
    if "range" in written:
        index = pd.RangeIndex(*written["range"], name=name)
        return index if written[marks.AS] == ["range"] else pd.Index(index.to_numpy(), name=name)
    items = _read_column(written["items"])
    index = pd.Index(items, dtype=items.dtype, name=name, tupleize_cols=False)
    if marks.AS in written:
        kind, count, settings = written[marks.AS]
        with suppress(ValueError):  # a day in a zone has 24 hours only before pandas 3
            index = type(index)(index, freq=_OFFSETS[kind](count, **json.loads(settings)))
    return index


def _levels(index: Any) -> dict[str, Any]:
    """Write a `MultiIndex` as one flat index for each level.

    That alone would lose the dtype of a level with a missing label, and the order of a level, which decides that of ``unstack``.
    So the note has a word for each level, such as ``int64:3 0``: that dtype, and the first row of each label. Either may be empty.
    """
    levels, note = [], []
    for at, (level, codes) in enumerate(zip(index.levels, index.codes, strict=True)):
        labels, dtype = index.get_level_values(at), ""
        if level.dtype.kind in "biu" and labels.dtype != level.dtype:  # floats would round large integers
            labels, dtype = level.astype(object).take(codes, fill_value=np.nan), level.dtype.name
        used, rows = np.unique(codes, return_index=True)
        is_sorted = isinstance(level, pd.CategoricalIndex) or level.take(used[used >= 0]).is_monotonic_increasing
        levels.append(_index(labels))
        note.append(f"{dtype}:" + ("" if is_sorted else " ".join(map(str, rows[used >= 0]))))
    return {"levels": levels} if set(note) == {":"} else {"levels": levels, marks.AS: note}


def _read_levels(written: dict[str, Any]) -> Any:
    index = pd.MultiIndex.from_arrays([_read_index(level) for level in written["levels"]])
    levels, codes = list(index.levels), list(index.codes)
    for at, word in enumerate(written.get(marks.AS, ())):
        dtype, _, rows = word.partition(":")
        if dtype:
            levels[at] = levels[at].astype(dtype)
        if rows:
            order = codes[at][[int(row) for row in rows.split()]]
            levels[at], codes[at] = levels[at].take(order), pd.Index(order).get_indexer(codes[at])
    return pd.MultiIndex(levels, codes, names=index.names)


def _axis(value: Any) -> dict[str, Any]:
    if value.attrs or not value.flags.allows_duplicate_labels:
        raise TypeError("its attrs and flags would not come back; clear them")
    return _index(value.index)


def _write_series(series: Any) -> Any:
    return {"name": _cell(series.name, "its name"), "index": _axis(series), "items": _column(series, "it")}


def _read_series(written: Any) -> Any:
    items = _read_column(written["items"])
    return pd.Series(items, _read_index(written["index"]), items.dtype, _read_cell(written["name"]), copy=False)


def _write_frame(frame: Any) -> Any:
    items = [_column(each, f"its column {name!r}") for name, each in frame.items()]
    return {"columns": _index(frame.columns), "index": _axis(frame), "items": items}


def _read_frame(written: Any) -> Any:
    index = _read_index(written["index"])
    columns = {at: pd.Series(items, dtype=items.dtype, copy=False) for at, items in enumerate(map(_read_column, written["items"]))}
    frame = pd.DataFrame(columns, index=pd.RangeIndex(len(index)))
    frame.index, frame.columns = index, _read_index(written["columns"])
    return frame


def _measure(value: Any, meter: Meter) -> None:
    meter.add(_HEADER_BYTES)
    columns = (column for _, column in value.items()) if value.ndim > 1 else [value]
    for column in columns:
        _measure_column(column, meter)
    for axis in value.axes:
        _measure_index(axis, meter)


def _measure_index(index: Any, meter: Meter) -> None:
    for level in range(index.nlevels):
        labels = index.get_level_values(level)
        may_be_range = labels.dtype == np.dtype("int64") and (labels.is_monotonic_increasing or labels.is_monotonic_decreasing)
        if not may_be_range:
            _measure_column(labels, meter)


def _measure_column(values: Any, meter: Meter) -> None:
    """An item of a numeric dtype takes four thirds of its size."""
    dtype = values.dtype
    if isinstance(dtype, pd.CategoricalDtype):
        meter.add(5 * len(values))
        _measure_index(dtype.categories, meter)
    elif dtype.kind in "biufcmM":
        meter.add(len(values) * getattr(dtype, "itemsize", 1) * 4 // 3)
    elif isinstance(dtype, pd.StringDtype) or dtype == np.dtype(object):
        _measure_cells(values, meter)
    else:
        meter.add(2 * len(values))


def _measure_cells(cells: Any, meter: Meter) -> None:
    """Count what `_cell` makes of each item, which for a number or a time is far more than its text."""
    meter.add(2 * len(cells))
    for cell in cells:
        if isinstance(cell, str | bytes):
            meter.add(len(cell))
        elif type(cell) in (list, tuple, dict):
            meter.add(0 if type(cell) is tuple else len('{"list":}'))  # the pairs of a dictionary come here as tuples
            _measure_cells(cell.items() if type(cell) is dict else cell, meter)
        elif type(cell) is pd.Timestamp:
            meter.add(_HEADER_BYTES)
        elif isinstance(cell, float | np.floating | Decimal | date) and str(cell) not in _MISSING:
            meter.add(len('{"date":}') + len(str(cell)))


def _summary(value: Any) -> str:
    return summaries.of_table(
        len(value), list(value.columns) if value.ndim > 1 else [value.dtype if value.name is None else value.name]
    )


registered_types.add(Hook(pd.Series, "pandas.Series", _write_series, _read_series, _measure, _summary))
registered_types.add(Hook(pd.DataFrame, "pandas.DataFrame", _write_frame, _read_frame, _measure, _summary))
