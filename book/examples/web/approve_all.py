import durable

with durable.connect("orders.db") as client:
    for order in client.list(status="WAITING", limit=10_000):
        client.handle(order.workflow_id).send("approval", True, key="script")
