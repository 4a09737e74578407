"""What the manual and the error messages advise a user of PostgreSQL."""

import re
from pathlib import Path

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
