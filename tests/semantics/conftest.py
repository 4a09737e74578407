"""Every test of this folder runs three times:

- ``local``: as on one node.
- ``delayed``: with a log under which nothing can be read before it is durable.
- ``postgres``: on a real worker, whose database must give every row back byte for byte. The worker forgets rows as soon as it may,
  and reading one that is not near fails the test.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from support import memory_nodes
from support.delayed_log import DelayedLog

from durable.world import IN_BROWSER

LOGS = ["local", pytest.param("delayed", marks=pytest.mark.slow), *([] if IN_BROWSER else ["postgres"])]


@pytest.fixture(autouse=True, params=LOGS)
def _log(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    if request.param == "delayed":
        monkeypatch.setattr(memory_nodes, "make_log", lambda store: DelayedLog(store, seed=len(request.node.name)))
    if request.param != "postgres":
        yield
        return
    from support import postgres_servers

    postgres_servers.shared_server()
    from support.postgres_mirror import Mirrors

    mirrors = Mirrors(monkeypatch)
    monkeypatch.setattr(memory_nodes, "make_node", mirrors.worker)
    monkeypatch.setattr(memory_nodes, "PATIENCE_S", 180.0)
    yield
    mirrors.close()
