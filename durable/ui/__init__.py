"""A web UI for the people who run workflows: what has failed, what is waiting, and the buttons to do something about it.

::

    durable ui orders.db                                              # beside the program that runs the workflows
    app.mount("/durable", durable.ui.app(orders, allow=is_admin))     # or inside your own ASGI application

The server renders plain HTML, and every button is a form. One small script keeps the page up to date; all else works without it.
The web UI only asks a runtime, so it is the same for a folder, a cluster and PostgreSQL.

================  ==========================================================
module            what it knows
================  ==========================================================
`access_control`  who may come in
`data_source`     how the store is asked
`routes`          what each address reads or does
`forms`           how a form says what its page showed, and what is ticked
`actions`         what the buttons of one execution do
`answers`         the forms that send a message
`bulk_retries`    how many failures are counted, and then retried
`notices`         how an outcome is reported
`markup`          how text becomes HTML, and the frame around every page
`formatting`      how times, errors, values and waits are put into words
`filters`         which executions a list shows
`chart`           the failures by hour and by error
`lists`           the lists of executions, schedules and versions
`queues`          the tabs of limits and workers
`detail`          one execution, with its buttons
`steps`           its steps, which are also its timeline
`stream`          the last values that its functions have emitted
================  ==========================================================
"""

from __future__ import annotations

from durable.client.base import Client
from durable.opening import Opening

try:
    import markupsafe  # noqa: F401
    from starlette.types import ASGIApp
except ImportError as missing:
    raise ImportError(f"the web UI needs the package {missing.name}: run pip install '.[ui]' in the clone of durable") from missing

from durable.ui.access_control import Allow, Guard
from durable.ui.data_source import Runtime
from durable.ui.routes import Routes

__all__ = ["app"]


def app(
    orders: Client | Opening,
    *,
    allow: Allow | None = None,
    token: str | None = None,
    metrics_token: str | None = None,
    name: str = "",
) -> ASGIApp:
    """Return the web UI as an ASGI application. It shows every input and result, so you must restrict access with either ``allow``
    or ``token``.

    Args:
        orders: the result of `durable.open` or `durable.connect`; or a runtime, node or client on the server's event loop.
        allow: a function, plain or async, that gets each Starlette ``Request`` and returns whether to answer it. Only POST requests
            change anything.
        token: a secret of 16 characters or more. A browser presents it once as ``?token=...``, a program as a bearer token.
        metrics_token: a second secret of 16 characters or more, for Prometheus. Sent as a bearer token, it gives access to
            ``/metrics``, and to nothing else.
        name: what the web UI calls the store.

    Edge cases:

    - All text is escaped, the browser is told to run no inline script, and a page from another origin cannot trigger the UI's
      actions (cross-site request forgery). Apart from updating itself, the web UI works without JavaScript.
    - A list of executions reads only the newest rows of the store's index. A search reads further back, in a series of short
      requests. A count that is still being computed is shown as dots. The chart reads up to 1,500 failures, and shades the
      hours that it has not fully counted. The warning of failing steps counts up to 200 executions.
    - After a refused form, a reload or Back shows the refusal again, and sends nothing. The script keeps it in the browser's
      history for that, with the text that was typed. Without JavaScript, the browser offers to send the form again.
    - The page of one execution reads its whole journal, and shows a hundred steps at a time. If it has finished, and its
      journal has at most 200 KB, its owner replays that journal, to tell which retries and forks it would refuse.
      For a longer journal, the page offers a plain retry, and ``despite`` takes the command line.
    - Two forms that reach different server processes at the same moment may both be reported as done. A retry, a fork or an answer
      still happens once, but *Run now* can then start two runs.
    - A journal does not record that the workflow stopped waiting for a step. The web UI can infer this for ``receive(timeout=…)``
      and ``ctx.first``. Any other step that the workflow has stopped waiting for may be shown as in progress until the execution
      ends.
    """
    if not isinstance(orders, Client | Opening):
        raise TypeError(f"the web UI takes the result of durable.open or durable.connect, not a {type(orders).__name__}")
    return Guard(Routes(Runtime(orders), name).app, allow, token, metrics_token)
