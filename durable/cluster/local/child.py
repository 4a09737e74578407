"""The program in each process of a `LocalCluster`: one `ClusterNode`, controlled through a pipe.

**How it works.** Orders arrive on standard input and reports leave on standard output, one JSON object per line. The first
line gives the configuration, the app and the store. The node reports every change in its member list and its partitions at
once, so the parent never has to poll.

=======  =============================  =============================================================
order    arguments                      the node
=======  =============================  =============================================================
join     ``seeds``                      contacts the seeds, and answers once it is admitted
cut      ``peers``, ``deaf``, ``mute``  cuts itself off from exactly these peers (`FaultyTransport.cut`)
disturb  ``loss``, ``delay_s``, ...     sends as if over a bad network (`FaultyTransport.faults`)
stop                                    hands over its work, answers and exits, but stays a voter
leave                                   leaves the cluster for good, answers and exits
trace    ``on``                         describes itself and reports `trace_events`, or stops
view                                    answers with its `NodeView`
submit   a workflow's name, ...         submits the workflow, and answers with the id
result   ``workflow_id``                waits for the result, and answers with it in JSON
=======  =============================  =============================================================

**Environment.** ``CLUSTER_NODE_ID`` holds the node's name, so a function's body can tell where it is running.

**Exit.** When the parent ends for any reason, the pipe closes and the child exits. A stopped child (SIGSTOP) would not
notice, so on Linux the kernel is also asked to kill it.
"""

from __future__ import annotations

import asyncio
import os
import threading
from functools import cache
from typing import IO, Any

import msgspec

from durable.address import NodeAddress
from durable.cluster.admin import seal_of
from durable.cluster.config import ClusterConfig
from durable.cluster.local.app_loader import unpack_app
from durable.cluster.local.faulty_transport import FaultyTransport
from durable.cluster.local.printing import passing_on_prints
from durable.cluster.local.tracer import Tracer
from durable.cluster.node import ClusterNode
from durable.errors import DurableError
from durable.journal.codec import encode_value
from durable.net.transports.sockets import SocketTransport
from durable.os_compat import die_with_parent, take_stdin
from durable.storage import open_store
from durable.storage.environment_keys import environment_keyring
from durable.storage.queries import NodeStorage
from durable.workflows.registry import REGISTRY
from durable.world import begin_later


class Orders(msgspec.Struct):
    """The first line of input. ``config`` holds the fields of a `ClusterConfig`."""

    config: dict[str, Any]
    store: str | None = None
    app: dict[str, str] = {}
    trace: bool = False


def main() -> None:
    """Read the configuration, and run until told otherwise."""
    die_with_parent(os.getppid())
    _report_pipe()  # before the app is imported, which may print
    asyncio.run(_Child(take_stdin()).run())


class _Child:
    def __init__(self, order_pipe: IO[bytes]) -> None:
        self._order_pipe = order_pipe
        self._setup = msgspec.json.decode(order_pipe.readline(), type=Orders)
        self._config = ClusterConfig(**self._setup.config)
        seal = seal_of(self._config.secrets, self._config.cluster_name)
        self._transport = FaultyTransport(SocketTransport(self._config.bind_address, seal, self._config.advertise_address))
        self._node: ClusterNode | None = None
        self._tracer: Tracer | None = None
        self._tasks: list[asyncio.Task[None]] = []

    async def run(self) -> None:
        try:
            unpack_app(self._setup.app)
            node = self._node = self._make_node()
            address = await node.start()
        except (OSError, DurableError, ValueError) as error:
            _report(error=str(error))
            return
        with passing_on_prints(lambda line: _report(printed=line)):
            await self._serve(node, address)

    async def _serve(self, node: ClusterNode, address: NodeAddress) -> None:
        loop = asyncio.get_running_loop()
        threading.Thread(target=self._read_orders, args=(loop,), daemon=True).start()
        self._set_tracing(node, self._setup.trace)
        _report(started=str(address), boot=node.members()[0].boot, members=_members_as_builtins(node))
        self._tasks.append(begin_later(self._report_ownership(node)))
        async for change in node.events():
            if self._tracer is not None:
                self._tracer.believed(change.member)
            previous_status = change.was.name if change.was is not None else None
            _report(changed=msgspec.to_builtins(change.member), was=previous_status, members=_members_as_builtins(node))
        try:
            await node.closed()
        except DurableError as error:
            _report(error=str(error))
        await asyncio.gather(*self._tasks)

    def _make_node(self) -> ClusterNode:
        storage = NodeStorage.make(open_store(self._setup.store), environment_keyring()) if self._setup.store else None
        return ClusterNode(self._config, storage, transport=self._transport)

    def _set_tracing(self, node: ClusterNode, is_on: bool) -> None:
        if is_on:
            self._tracer = self._tracer or Tracer(node, lambda event: _report(event=event))
            self._tracer.describe_node()
        elif self._tracer is not None:
            self._tracer.detach()
            self._tracer = None

    async def _report_ownership(self, node: ClusterNode) -> None:
        async for epoch_by_partition in node.ownership():
            _report(owned=epoch_by_partition)

    def _read_orders(self, loop: asyncio.AbstractEventLoop) -> None:
        for line in self._order_pipe:
            order = msgspec.json.decode(line)
            loop.call_soon_threadsafe(self._start_order, order)
        os._exit(0)  # the parent is gone: nobody is left to tell

    def _start_order(self, order: dict[str, Any]) -> None:
        self._tasks.append(begin_later(self._carry_out_order(order)))

    async def _carry_out_order(self, order: dict[str, Any]) -> None:
        assert self._node is not None
        answer: Any = None
        try:
            match order["do"]:
                case "join":
                    await self._node.join(seeds=[NodeAddress.parse(seed) for seed in order["seeds"]])
                case "cut":
                    cut_peers = map(NodeAddress.parse, order["peers"])
                    deaf_to = map(NodeAddress.parse, order["deaf"])
                    mute_towards = map(NodeAddress.parse, order["mute"])
                    self._transport.cut(cut_peers, deaf=deaf_to, mute=mute_towards)
                case "disturb":
                    self._transport.faults(**order["faults"])
                case "trace":
                    self._set_tracing(self._node, order["on"])
                case "stop":
                    await self._node.stop()
                case "leave":
                    await self._node.leave()
                case "submit":
                    definition = REGISTRY.workflow(order["workflow"], version=order["version"])
                    workflow_input = definition.decode_input(order["input"].encode())
                    if self._tracer is not None and order["workflow_id"]:
                        self._tracer.asked(order["workflow_id"])
                    handle = await self._node.submit(definition, workflow_input, order["workflow_id"])
                    answer = handle.workflow_id
                case "result":
                    result = await self._node.handle(order["workflow_id"]).result()
                    answer = encode_value(result, order["workflow_id"]).decode()
                case "view":
                    answer = msgspec.to_builtins(self._node.view())
        except DurableError as error:
            _report(answers=order["number"], error=str(error))
        except Exception as error:  # the parent is waiting for an answer
            _report(answers=order["number"], error=f"{type(error).__name__}: {error}")
        else:
            _report(answers=order["number"], answer=answer)


def _members_as_builtins(node: ClusterNode) -> Any:
    return msgspec.to_builtins(node.members())


@cache
def _report_pipe() -> IO[bytes]:
    """Take standard output for the reports. Anything else that writes there, such as a command, reaches standard error."""
    pipe = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    return pipe


def _report(**fields: Any) -> None:
    _report_pipe().write(msgspec.json.encode(fields) + b"\n")  # in one call, so that the lines of two threads cannot mix
    _report_pipe().flush()


if __name__ == "__main__":
    main()
