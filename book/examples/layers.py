"""What `durable.open` does: it puts a runtime on a storage on a store."""

import asyncio
from contextlib import closing

from orders import Order, process_order

from durable import NodeRuntime, NodeStorage, RocksDBStore


async def main() -> None:
    with closing(RocksDBStore.open("layers.db")) as store:
        storage = NodeStorage.make(store)
        async with await NodeRuntime.make(storage) as runtime:
            order = Order("order-7", 4200)
            handle = await runtime.submit(
                process_order,
                order,
                workflow_id="order-7",
            )
            print("result:", await handle.result())


if __name__ == "__main__":
    asyncio.run(main())
