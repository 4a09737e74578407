"""Recycles Django's database connections around functions, as Django does around requests.

Django keeps a connection for each thread, and the threads of functions last. Without this, a connection that the database has
dropped would fail every later function in its thread. Nothing here imports Django: a program that has not done so pays a look-up.
"""

from __future__ import annotations

import logging
import sys
from typing import Any

log = logging.getLogger("durable")


def recycle_connections(*, only_failed: bool = False) -> None:
    """Close this thread's connections if they are broken, or older than ``CONN_MAX_AGE``."""
    if (connections := _django_connections()) is None:
        return
    try:
        for connection in connections.all(initialized_only=True):
            if connection.errors_occurred or not only_failed:
                connection.close_if_unusable_or_obsolete()
    except Exception as error:  # the function's own outcome matters more
        log.warning("a connection of Django could not be closed: %r", error)


def recycle_async_connections() -> None:
    """Close the broken connections of the thread in which Django runs the queries of all async functions, before its next query.

    Healthy ones stay open, because another function may be in the middle of using them.
    """
    if _django_connections() is not None:
        sys.modules["asgiref.sync"].SyncToAsync.single_thread_executor.submit(recycle_connections, only_failed=True)


def _django_connections() -> Any:
    """Return ``django.db.connections``, or None if this program has not set Django up."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None or not sys.modules["django.conf"].settings.configured:
        return None
    return connections
