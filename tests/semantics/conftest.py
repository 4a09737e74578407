"""Every test of this folder runs four times:

- ``local``: as on one node.
- ``delayed``: with a log under which nothing can be read before it is durable.
- ``postgres``: with the log in a real database, which must give every row back byte for byte.
- ``near``: on a real worker that forgets rows as soon as it may. Reading any other row fails the test.
"""

from __future__ import annotations

from collections.abc import Iterator

import nodes
import pytest
from delayed import DelayedLog

from durable.world import IN_BROWSER


@pytest.fixture(autouse=True, params=["local", "delayed", *([] if IN_BROWSER else ["postgres", "near"])])
def _log(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    if request.param == "delayed":
        monkeypatch.setattr(nodes, "make_log", lambda store: DelayedLog(store, seed=len(request.node.name)))
    if request.param in ("local", "delayed"):
        yield
        return
    import databases

    databases.shared_server()
    from mirrored import Mirrors

    mirrors = Mirrors(monkeypatch)
    monkeypatch.setattr(nodes, "make_node", mirrors.with_log if request.param == "postgres" else mirrors.worker)
    yield
    mirrors.close()
