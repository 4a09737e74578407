"""The columns and indexes of pandas, in a form that does not depend on its version. Only Arrow dtypes need pyarrow.

The same line of code makes text of dtype ``object`` and nanoseconds in pandas 2, but ``str`` and microseconds in pandas 3. Such
choices go into a note (`durable.journal.values.marks`), so they come back, but do not make a replay diverge.

Each form of a column has keys of its own. A reader finds no keys that it knows in a later release's form, and so refuses it.
"""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd

from durable.journal.values import marks, registered_types
from durable.journal.values.cells import read_cell, write_cell

MISSING = {"None": None, "nan": np.nan, "<NA>": pd.NA, "NaT": pd.NaT}
_COLUMN_KEYS_BY_CLASS = {
    pd.Timestamp: "timestamp",
    pd.Timedelta: "Timedelta",
    pd.Period: "Period",
    pd.Interval: "Interval",
    datetime: "datetime",
    timedelta: "timedelta",
}
"""A cell of one of these classes is written as a column of one row, under this key."""
_MASKED_ARRAY_CLASSES = {
    "b": pd.arrays.BooleanArray,
    "i": pd.arrays.IntegerArray,
    "u": pd.arrays.IntegerArray,
    "f": pd.arrays.FloatingArray,
}
_OFFSETS = {name: getattr(pd.offsets, name) for name in pd.offsets.__all__}
_UNITS = ("ns", "us", "ms", "s")


def write_scalar(value: Any, location: str) -> dict[str, Any] | None:
    """Write one of the `cells` that need pandas. Returns None for any other value."""
    if value is pd.NA or value is pd.NaT:
        return {"missing": str(value)}
    if isinstance(value, np.dtype | pd.api.extensions.ExtensionDtype):  # as in ``frame.dtypes``
        empty_series = pd.Series([], dtype=value)
        return {"dtype": write_column(empty_series, location)} if empty_series.dtype == value else None
    if type(value) not in _COLUMN_KEYS_BY_CLASS:
        return None
    one_row_series = pd.Series([value])
    if one_row_series.dtype == object:
        raise TypeError(
            f"{location} holds {value!r}, which cannot be recorded there without losing its type; convert it to text or numbers"
        )
    return {_COLUMN_KEYS_BY_CLASS[type(value)]: write_column(one_row_series, location)}


def read_scalar(type_name: str, stored_form: Any) -> Any:
    if type_name == "missing":
        return MISSING[stored_form]
    column = read_column(stored_form)
    if type_name == "dtype":
        return column.dtype
    if type_name == "datetime":
        return column[0].to_pydatetime()
    if type_name == "timedelta":
        return column[0].to_pytimedelta()
    if type_name not in _COLUMN_KEYS_BY_CLASS.values():
        raise registered_types.MissingType("a later release has written it; upgrade durable in this process")
    return column[0]


def _write_zone(zone: Any) -> str | int:
    """Return the name of a zone, or else its offset in seconds."""
    if str(zone) == "UTC" and not zone.utcoffset(None):
        return "UTC"
    zone_name = zone.key if isinstance(zone, ZoneInfo) else getattr(zone, "zone", None)  # the latter is of pytz
    if zone_name:
        return str(zone_name)
    if (offset := zone.utcoffset(None)) is None:
        raise TypeError(f"the time zone {zone} would not come back; use one of zoneinfo")
    return int(offset.total_seconds())


def _in_coarsest_unit(times: Any) -> Any:
    """The same times in the coarsest unit that loses nothing."""
    current_unit, _ = np.datetime_data(times.dtype)
    coarser_units = _UNITS[_UNITS.index(current_unit) + 1 :]
    for unit in coarser_units:
        fits_next_unit = (times.view("i8") % 1000 == 0) | np.isnat(times)
        if not fits_next_unit.all():
            break
        times = times.astype(f"{times.dtype.kind}8[{unit}]")
    return times


def write_column(column: Any, location: str) -> dict[str, Any]:
    """Write the items of a series or of a flat index."""
    dtype = column.dtype
    array = column.array
    if isinstance(dtype, pd.CategoricalDtype):
        return {
            "categories": write_index(dtype.categories, location),
            "ordered": bool(dtype.ordered),
            "codes": array.codes.astype("<i4"),
        }
    if isinstance(dtype, pd.IntervalDtype):
        return {"left": write_column(array.left, location), "right": write_column(array.right, location), "closed": array.closed}
    if isinstance(dtype, pd.StringDtype):
        return {"text": array.to_numpy(object, na_value=None).tolist(), marks.AS: [dtype.storage, str(dtype.na_value)]}
    if type(array) in _MASKED_ARRAY_CLASSES.values():
        return {"masked": array.to_numpy(dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0)), "mask": array.isna()}
    if isinstance(dtype, pd.DatetimeTZDtype):
        return {
            "times": _in_coarsest_unit(array.tz_convert(None).to_numpy()),
            "zone": _write_zone(dtype.tz),
            marks.AS: [dtype.unit],
        }
    if not isinstance(dtype, np.dtype):
        return _write_extension(array, location)
    items = column.to_numpy()
    if dtype.kind in "mM":
        return {"times": _in_coarsest_unit(items), "zone": None, marks.AS: [array.unit]}
    if dtype.kind != "O":
        return {"numbers": items}
    missing_mask = pd.isna(items)
    missing_names = {str(item) for item in items[missing_mask]} or {"None"}
    has_one_missing_value = len(missing_names) == 1 and missing_names <= MISSING.keys()
    if has_one_missing_value and set(map(type, items[~missing_mask])) <= {str}:
        return {"text": np.where(missing_mask, np.array(None), items).tolist(), marks.AS: ["object", missing_names.pop()]}
    return {"cells": [write_cell(item, location) for item in items]}


def _write_extension(array: Any, location: str) -> dict[str, Any]:
    dtype = array.dtype
    if isinstance(dtype, pd.PeriodDtype):
        return {"ordinals": array.asi8, "freq": _write_freq(array.freq)}
    if isinstance(dtype, pd.SparseDtype):
        items = pd.Series(np.asarray(array, dtype.subtype), dtype=dtype.subtype)
        return {"dense": write_column(items, location), "fill": write_cell(dtype.fill_value, location)}
    if isinstance(dtype, pd.ArrowDtype):
        from durable.journal.values import arrow_arrays

        return {"arrow": arrow_arrays.write(array, location)}
    raise TypeError(f"{location} has the dtype {dtype}, which would not come back; convert it with astype")


def _read_arrow(stored_form: dict[str, Any]) -> Any:
    try:
        from durable.journal.values import arrow_arrays
    except ImportError as error:
        raise registered_types.MissingType(f"a column with an Arrow dtype needs pyarrow ({error})") from error
    return pd.arrays.ArrowExtensionArray(arrow_arrays.read(stored_form))


def _write_freq(freq: Any) -> list[Any]:
    """Write a frequency by its class, because its text depends on the version: "H" has become "h", and "M" has become "ME"."""
    settings = {key: setting for key, setting in freq.kwds.items() if setting != timedelta(0)}  # a business day has an offset of 0
    is_simple = all(type(setting) in (int, type(None)) for setting in settings.values())
    if freq.normalize or not is_simple or _OFFSETS.get(type(freq).__name__) is not type(freq):
        raise TypeError(f"the freq {freq} of its index would not come back; set it to None")
    return [type(freq).__name__, freq.n, json.dumps(settings)]


def _read_freq(stored_form: list[Any]) -> Any:
    class_name, multiple, settings_json = stored_form
    return _OFFSETS[class_name](multiple, **json.loads(settings_json))


def read_column(stored_form: dict[str, Any]) -> Any:
    match stored_form:
        case {"ordinals": ordinals, "freq": freq}:
            return pd.arrays.PeriodArray(ordinals, dtype=pd.PeriodDtype(_read_freq(freq)))
        case {"dense": dense, "fill": fill}:
            items = np.asarray(read_column(dense))
            return pd.arrays.SparseArray(items, dtype=pd.SparseDtype(items.dtype, read_cell(fill)))
        case {"arrow": arrow}:
            return _read_arrow(arrow)
        case {"numbers": numbers}:
            return numbers
        case {"categories": categories, "ordered": ordered, "codes": codes}:
            return pd.Categorical.from_codes(codes, read_index(categories), ordered)
        case {"left": left, "right": right, "closed": closed}:
            return pd.arrays.IntervalArray.from_arrays(read_column(left), read_column(right), closed)
        case {"masked": numbers, "mask": mask}:
            return _MASKED_ARRAY_CLASSES[numbers.dtype.kind](numbers, mask)
        case {"times": times, "zone": zone}:
            unit = stored_form[marks.AS][0]
            times = pd.array(times.astype(f"{times.dtype.kind}8[{unit}]"))
            zone = timezone(timedelta(seconds=zone)) if type(zone) is int else zone
            return times if zone is None else times.tz_localize("UTC").tz_convert(zone)
        case {"text": texts}:
            noted_storage, missing_name = stored_form[marks.AS]
            return _read_text_column(texts, noted_storage, missing_name)
    cell_forms = stored_form["cells"]
    return np.fromiter(map(read_cell, cell_forms), object, len(cell_forms))


def _read_text_column(texts: list[str | None], noted_storage: str, missing_name: str) -> Any:
    """``missing_name`` is the key in `MISSING` of the value that each None stands for."""
    if noted_storage != "object":
        for storage in (noted_storage, "python"):  # this process may lack pyarrow, and pandas has the dtype ``str`` only since 2.3
            with suppress(ImportError, TypeError, ValueError):
                dtype = pd.StringDtype(storage, np.nan) if missing_name == "nan" else pd.StringDtype(storage)
                return pd.array(texts, dtype)
    items = (MISSING[missing_name] if text is None else text for text in texts)
    return np.fromiter(items, object, len(texts))


def write_index(index: Any, location: str = "an index") -> dict[str, Any]:
    if isinstance(index, pd.MultiIndex):
        return _write_multi_index(index)
    name = write_cell(index.name, f"the name of {location}")
    if index.dtype == np.dtype("int64"):  # which operations give a `RangeIndex` depends on the version
        start = int(index[0]) if len(index) else 0
        step = int(index[1]) - int(index[0]) if len(index) > 1 else 1
        stop = start + step * len(index)
        is_range_index = isinstance(index, pd.RangeIndex)
        if is_range_index or index.empty or _is_evenly_spaced(index, stop, step):
            return {"name": name, "range": [start, stop, step], marks.AS: ["range" if is_range_index else "int64"]}
    stored_form = {"name": name, "items": write_column(index, location)}
    freq = getattr(index, "freq", None)
    if freq is not None and not isinstance(index, pd.PeriodIndex):  # a period's frequency is a part of its dtype
        stored_form[marks.AS] = _write_freq(freq)
    return stored_form


def _is_evenly_spaced(index: Any, stop: int, step: int) -> bool:
    """Whether an index of integers counts in steps of ``step``, and ends one step before ``stop``."""
    return step != 0 and int(index[-1]) + step == stop and bool((np.diff(index) == step).all())


def read_index(stored_form: dict[str, Any]) -> Any:
    if "levels" in stored_form:
        return _read_multi_index(stored_form)
    name = read_cell(stored_form["name"])
    if "range" in stored_form:
        index = pd.RangeIndex(*stored_form["range"], name=name)
        return index if stored_form[marks.AS] == ["range"] else pd.Index(index.to_numpy(), name=name)
    items = read_column(stored_form["items"])
    index = pd.Index(items, dtype=items.dtype, name=name, tupleize_cols=False)
    if marks.AS in stored_form:
        with suppress(ValueError):  # a day in a zone has 24 hours only before pandas 3
            index = type(index)(index, freq=_read_freq(stored_form[marks.AS]))
    return index


def _write_multi_index(index: Any) -> dict[str, Any]:
    """Write a `MultiIndex` as one flat index for each level.

    That alone would lose the dtype of a level with a missing label, and the order of a level, which decides that of ``unstack``.
    So the note has a word for each level, such as ``int64:3 0``: that dtype, and the first row of each label. Either may be empty.
    """
    level_forms = []
    note = []
    for level_number, (level, codes) in enumerate(zip(index.levels, index.codes, strict=True)):
        labels = index.get_level_values(level_number)
        dtype_name = ""
        if level.dtype.kind in "biu" and labels.dtype != level.dtype:  # floats would round large integers
            labels = level.astype(object).take(codes, fill_value=np.nan)
            dtype_name = level.dtype.name
        used_codes, first_rows = np.unique(codes, return_index=True)
        is_label = used_codes >= 0  # a missing label has the code -1
        is_sorted = isinstance(level, pd.CategoricalIndex) or level.take(used_codes[is_label]).is_monotonic_increasing
        level_forms.append(write_index(labels))
        rows_text = "" if is_sorted else " ".join(map(str, first_rows[is_label]))
        note.append(f"{dtype_name}:{rows_text}")
    is_note_empty = set(note) == {":"}
    return {"levels": level_forms} if is_note_empty else {"levels": level_forms, marks.AS: note}


def _read_multi_index(stored_form: dict[str, Any]) -> Any:
    index = pd.MultiIndex.from_arrays([read_index(level_form) for level_form in stored_form["levels"]])
    levels = list(index.levels)
    codes = list(index.codes)
    for level_number, note_word in enumerate(stored_form.get(marks.AS, ())):
        dtype_name, _, rows_text = note_word.partition(":")
        if dtype_name:
            levels[level_number] = levels[level_number].astype(dtype_name)
        if rows_text:
            first_rows = [int(row) for row in rows_text.split()]
            code_order = codes[level_number][first_rows]
            # ``dropna=False`` makes a missing label a part of its level, and `from_arrays` does not.
            code_order = code_order[code_order >= 0]
            levels[level_number] = levels[level_number].take(code_order)
            codes[level_number] = pd.Index(code_order).get_indexer(codes[level_number])
    return pd.MultiIndex(levels, codes, names=index.names)
