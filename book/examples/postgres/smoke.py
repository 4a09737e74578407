import sys

import psycopg

import durable


@durable.transaction
def role(db: psycopg.Connection) -> str:
    return db.execute("select current_user::text").fetchone()[0]


@durable.workflow
async def smoke(ctx: durable.Context) -> str:
    return f"committed a step as {await ctx.call(role)}"


with durable.open(sys.argv[1]) as runtime:
    print(runtime.submit(smoke).result(timeout=60))
