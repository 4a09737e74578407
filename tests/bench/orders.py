"""The value of W2O: a pydantic order of 20 lines, as a real program would pass it. Every step takes one and returns it.

Each line has a constraint and a validator, as real models have."""

from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from uuid import UUID

from pydantic import BaseModel, Field, field_validator


class Product(Enum):
    BOOK = "book"


class Line(BaseModel):
    sku: str
    count: int = Field(ge=0)
    price: Decimal
    product: Product

    @field_validator("sku")
    @classmethod
    def _in_lower_case(cls, sku: str) -> str:
        return sku.lower()


class Order(BaseModel):
    id: UUID
    at: datetime
    lines: list[Line]


ORDER = Order(
    id=UUID(int=7),
    at=datetime(2026, 1, 1, tzinfo=UTC),
    lines=[Line(sku=f"sku-{number}", count=number, price=Decimal("9.90"), product=Product.BOOK) for number in range(20)],
)


def checked(order: Order, count: int) -> int:
    """Return a workflow's result, if the order has come through all its steps as a model, and unchanged."""
    if order != ORDER:
        raise AssertionError(f"the order came back as {order!r}")
    return count
