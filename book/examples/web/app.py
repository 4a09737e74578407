from contextlib import asynccontextmanager

from fastapi import FastAPI
from orders import process_order

import durable


@asynccontextmanager
async def lifespan(app: FastAPI):
    async with durable.open("orders.db") as app.state.runtime:
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/orders/{order}")
async def create(order: str) -> str:
    await app.state.runtime.submit(process_order, order, workflow_id=order)
    return "accepted"


@app.post("/orders/{order}/approval")
async def approve(order: str) -> str:
    await app.state.runtime.handle(order).send("approval", True, key="clerk")
    return "approved"
