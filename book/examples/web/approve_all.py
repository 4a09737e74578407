from contextlib import suppress

import durable

with durable.connect("orders.db") as client:
    for order in client.list(status="WAITING"):
        with suppress(durable.MailRefused):  # the order has just ended
            client.handle(order.workflow_id).send("approval", True, key="script")
