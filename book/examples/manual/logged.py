import logging

import durable

logging.basicConfig(level=logging.INFO, format="%(levelname)s %(name)s: %(message)s")
log = logging.getLogger("shop")


@durable.function(retry=durable.RetryPolicy(max_attempts=3, initial_delay=0.1, jitter=0))
def charge() -> None:
    if durable.current_call().attempt == 1:
        raise ConnectionError("the bank does not answer")
    log.info("charged")  # in a function, use any logger


@durable.workflow
async def order(ctx: durable.Context) -> None:
    ctx.logger.info("received")  # in a workflow, use ctx.logger
    await ctx.call(charge)
    await ctx.sleep(2)
    ctx.logger.info("done")


with durable.open("orders.db") as runtime:
    runtime.submit(order, workflow_id="order-7").result()
