"""Behaviours that the suites of Temporal, DBOS, Restate, AWS and Absurd test. Here each runs on all three stores::

def test_it(store):                      # shared by the tests of a file: choose ids that no other test has
    assert store.client.submit(double, 21).result(60) == 42
    store.run(lambda client: client.totals())        # the same with an async client

def test_it(deploy):                     # a deployment of its own, to configure, stop or restart
store = deploy(NodeConfig(max_pending=1))
"""

from contextlib import ExitStack

import pytest
from support.deployments import KINDS, deployed

STORES = [pytest.param(kind, marks=[] if kind == "folder" else [pytest.mark.slow]) for kind in KINDS]


@pytest.fixture(scope="module", params=STORES)
def store(request, tmp_path_factory):
    with deployed(request.param, tmp_path_factory.mktemp("store")) as deployment:
        yield deployment


@pytest.fixture(params=STORES)
def deploy(request, tmp_path_factory):
    with ExitStack() as stack:
        yield lambda *configs: stack.enter_context(deployed(request.param, tmp_path_factory.mktemp("store"), *configs))
