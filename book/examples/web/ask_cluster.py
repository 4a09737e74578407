import durable

with durable.connect("127.0.0.1:7801,127.0.0.1:7802") as client:
    handle = client.submit("process_order", "order-8", workflow_id="order-8")
    handle.send("approval", True, key="clerk")
    print([entry.name for entry in handle.journal()])
