from shipping import process_order

import durable

with durable.open("shipping.db") as runtime:
    handle = runtime.submit(process_order, "order-7", workflow_id="order-7")
    print(handle.result())
