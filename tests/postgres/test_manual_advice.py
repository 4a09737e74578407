"""What the manual and the error messages advise a user of PostgreSQL."""

import asyncio
import re
import time
from pathlib import Path
from types import SimpleNamespace

import pydantic
import pytest

import durable
from durable import testing

pytestmark = pytest.mark.slow


class Line(pydantic.BaseModel):
    item: str
    pieces: int = 1


Basket = pydantic.RootModel[list[Line]]


@durable.workflow("advice-pack")
async def pack(ctx: durable.Context, basket: Basket) -> None:
    pass


def test_expression_of_the_manual_reads_a_list_with_and_without_a_note(db):
    manual = (Path(__file__).parents[2] / "book/chapters/outgrowing.md").read_text("utf8")
    [expression] = re.findall(r"`(coalesce.+?)`", manual)
    with durable.open(db.url) as runtime:
        for line in Line(item="tea"), Line(item="tea", pieces=2):
            runtime.submit(pack, Basket([line])).result(60)
    items = db.server.connection.execute(f"select {expression} -> 0 ->> 'item' from {db.name}.workflows").fetchall()
    assert items == [("tea",), ("tea",)]


def test_virtual_time_says_that_it_cannot_use_postgresql(db):
    async def open_database():
        await durable.open(db.url)

    with pytest.raises(durable.NotAllowedHere, match="cannot use PostgreSQL"):
        testing.run(open_database())


def test_the_manuals_plain_route_starts_no_second_worker_while_the_loop_stalls(db):
    manual = (Path(__file__).parents[2] / "book/chapters/web-apps.md").read_text("utf8")
    [route] = [block for block in re.findall(r"(?s)```python\n(.*?)```", manual) if "durable.connect" in block]
    loops = []

    @durable.function("advice-look-up")
    async def look_up(item: str) -> int:
        loops.append(asyncio.get_running_loop())
        return 990

    @durable.workflow("advice-price")
    async def work_out_price(ctx: durable.Context, item: str) -> int:
        return await ctx.call(look_up, item)

    app = SimpleNamespace(get=lambda path: lambda function: function)
    names = {"durable": durable, "app": app, "work_out_price": work_out_price}
    exec(route.replace("postgresql://app@db/shop", db.url), names)

    async def serve():
        async with durable.open(db.url):
            answer = asyncio.get_running_loop().run_in_executor(None, names["quote"], "tea")
            time.sleep(30)  # through `opening`, a second worker would start at 25 seconds
            assert await answer == 990
            assert loops == [asyncio.get_running_loop()]

    try:
        asyncio.run(serve())
    finally:
        names["client"].close()
