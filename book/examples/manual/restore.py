import shutil

import durable


@durable.function
def charge() -> None:
    print("bank: charge with the key", durable.current_call().idempotency_key)


@durable.workflow
async def order(ctx: durable.Context) -> None:
    await ctx.receive("approval")
    await ctx.call(charge)


def approve() -> None:
    with durable.open("orders.db") as runtime:
        runtime.handle("order-7").send("approval")
        runtime.handle("order-7").result()


with durable.open("orders.db") as runtime:
    runtime.submit(order, workflow_id="order-7")

shutil.copytree("orders.db", "backup.db")  # no process has the folder open
approve()

print("the disk is lost, and the backup is restored")
shutil.rmtree("orders.db")
shutil.copytree("backup.db", "orders.db")
approve()
