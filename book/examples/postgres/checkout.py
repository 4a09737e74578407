import sys

import psycopg

import durable

url = sys.argv[1]
TABLES = """
    create table orders (id int, total int);
    create table accounts (name text primary key, balance int);
    insert into accounts values ('customer', 100), ('shop', 0);
"""


@durable.transaction
def transfer(db: psycopg.Connection, amount: int) -> None:
    change = "update accounts set balance = balance + %s where name = %s"
    db.execute(change, [-amount, "customer"])
    db.execute(change, [amount, "shop"])


@durable.workflow
async def pay(ctx: durable.Context, amount: int) -> str:
    await ctx.call(transfer, amount)  # its writes commit with its result
    return f"paid {amount}"


with durable.open(url), psycopg.connect(url, autocommit=True) as connection:
    connection.execute(TABLES)
    with connection.transaction():  # the order commits with its workflow
        connection.execute("insert into orders values (7, 30)")
        durable.postgres.submit(connection, "pay", 30, "order-7")
    print(durable.postgres.result(connection, "order-7", timeout=60))
    print(connection.execute("select * from accounts order by name").fetchall())
