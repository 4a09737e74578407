"""Code keeps the `decimal` context under which it was defined.

It cannot inherit that of its caller: after a crash it runs in another process, which must compute the same amounts.
"""

from __future__ import annotations

import contextvars
import decimal
from typing import Any

_USUAL_SETTINGS = {
    "prec": 28,
    "rounding": decimal.ROUND_HALF_EVEN,
    "Emin": -999_999,
    "Emax": 999_999,
    "capitals": 1,
    "clamp": 0,
    "traps": ["DivisionByZero", "InvalidOperation", "Overflow"],
}
"""Those with which Python starts. A program may have changed `decimal.DefaultContext` since."""


def changed_here() -> dict[str, Any]:
    """Return the settings of the caller's context that the program has changed, as plain values."""
    # In a copy, because `getcontext` would give the thread its context now, before the program has changed `DefaultContext`.
    context = contextvars.copy_context().run(decimal.getcontext)
    settings = {name: getattr(context, name) for name in _USUAL_SETTINGS}
    settings["traps"] = sorted(signal.__name__ for signal, is_trapped in context.traps.items() if is_trapped)
    return {name: setting for name, setting in settings.items() if setting != _USUAL_SETTINGS[name]}


def apply(settings: dict[str, Any]) -> None:
    """Give the caller a context with these settings. It takes any others from `decimal.DefaultContext`, as a new thread does."""
    if "traps" in settings:
        settings = settings | {"traps": [getattr(decimal, name) for name in settings["traps"]]}
    decimal.setcontext(decimal.Context(**settings))
