"""The items of dtype ``object``, in an array of NumPy or a column of pandas. Each is written with the name of its type."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from decimal import Decimal
from types import ModuleType
from typing import Any
from uuid import UUID

import numpy as np

from durable.journal.values import registered_types, sets
from durable.journal.values.built_ins import IdText

_AS_TEXT = (float, complex, Decimal, UUID, date)
_FROM_TEXT: dict[str, Any] = {cls.__name__: getattr(cls, "fromisoformat", cls) for cls in (*_AS_TEXT, time)}
_COLLECTIONS: dict[str, Any] = {cls.__name__: cls for cls in (tuple, list, set, frozenset)}


def write_cell(value: Any, location: str) -> Any:
    """Write an item or a label. Raises `TypeError`, naming ``location``, if it would come back changed."""
    if isinstance(value, np.integer | np.inexact | np.bool_ | np.str_):
        value = value.item()
    elif type(value) is IdText:
        value = str(value)
    value_class = type(value)
    if value is None or value_class in (str, int, bool, bytes):
        return value
    if value_class in _AS_TEXT or (value_class is time and value.tzinfo is None):
        return {value_class.__name__: str(value)}
    if value_class is dict:
        return {"dict": [[write_cell(key, location), write_cell(item, location)] for key, item in value.items()]}
    if value_class in (tuple, list):
        return {value_class.__name__: [write_cell(item, location) for item in value]}
    if value_class in (set, frozenset):
        return {value_class.__name__: sorted((write_cell(item, location) for item in value), key=_sort_key)}
    if value_class in (np.datetime64, np.timedelta64):
        return {"scalar": np.asarray(value)}
    if _may_be_for_pandas(value_class):
        try:
            stored_form = _pandas_columns().write_scalar(value, location)
        except registered_types.MissingType as error:
            raise TypeError(str(error)) from error
        if stored_form is not None:
            return stored_form
    if registered_types.hook_of(value_class) is not None:  # such as an embedding; its own hook writes it
        return value
    raise TypeError(
        f"{location} holds a {value_class.__qualname__}, which cannot be recorded there without losing its type; "
        "convert it to text or numbers"
    )


def read_cell(stored_form: Any) -> Any:
    if type(stored_form) is not dict:
        return stored_form
    [(type_name, content)] = stored_form.items()
    if type_name in _FROM_TEXT:
        return _FROM_TEXT[type_name](content)
    if type_name == "dict":
        return {read_cell(key): read_cell(item) for key, item in content}
    if type_name in _COLLECTIONS:
        return _COLLECTIONS[type_name](map(read_cell, content))
    if type_name == "scalar":
        return content[()]  # the only item of an array without dimensions
    return _pandas_columns().read_scalar(type_name, content)


def _sort_key(cell_form: Any) -> bytes:
    return sets.sort_key(registered_types.to_json_form(cell_form))


def _may_be_for_pandas(cls: type) -> bool:
    if cls in (datetime, timedelta) or issubclass(cls, np.dtype):
        return True
    package, _, _ = cls.__module__.partition(".")
    return package == "pandas"


def _pandas_columns() -> ModuleType:
    """Import the module only when it is needed, because a program may have NumPy without pandas."""
    try:
        from durable.journal.values import pandas_columns
    except ImportError as error:
        raise registered_types.MissingType(f"a time or a dtype among the objects of an array needs pandas ({error})") from error
    return pandas_columns
