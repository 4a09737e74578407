"""Routing by hand: a router with a wrong hint asks node-2 about order-7, and is redirected."""

import asyncio

from routed import process_order

from durable import NotOwner
from durable.cluster import LocalCluster, PartitionRing, RemoteExecutor, Router


async def submit(order: str, router: Router, executor: RemoteExecutor) -> None:
    while True:
        node = router.route(order).owner
        try:
            await executor.submit_workflow(node, process_order, order, order)
        except NotOwner as error:
            print(f"{node}: ask {error.owner}")
            if error.owner is not None:
                router.learn(error.partition, error.owner, error.epoch)
        else:
            print(f"{node}: {order} has started")
            return


async def main() -> None:
    async with LocalCluster(3, app="routed", preset="default") as cluster:
        await cluster.wait_balanced()
        ring = PartitionRing()
        for node in cluster.nodes:
            ring.add_node(node)
        router = Router(ring)
        router.learn(router.partition_of("order-7"), "node-2", epoch=0)
        async with await cluster.client() as client:
            executor = RemoteExecutor(client._calls, cluster.address)  # it borrows the client's connections
            await submit("order-7", router, executor)


if __name__ == "__main__":
    asyncio.run(main())
