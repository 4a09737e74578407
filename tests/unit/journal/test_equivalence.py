"""Replay forgives another spelling of a value, and no change to it."""

from collections import deque

import msgspec
import pydantic
import pytest

from durable.journal.codec import encode_value
from durable.journal.equivalence import are_equivalent
from durable.journal.values import digests


class Order(pydantic.BaseModel, populate_by_name=True):
    order_id: int = pydantic.Field(alias="orderId")
    tags: deque[set[str]]
    is_gift: bool = False


def is_forgiven(recorded: str) -> bool:
    arguments = [{"order": Order(order_id=7, tags=[{"a", "b"}, {"c"}])}, 1]
    return are_equivalent(recorded.encode(), encode_value(arguments), arguments, 2)


RECORDED = '[{"order":{"orderId":7,"tags":[["b","a"],["c"]],"is_gift":false}},1]'


def test_aliases_and_the_order_of_a_set_are_forgiven():
    assert is_forgiven(RECORDED)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param("7", "8", id="changed value"),
        pytest.param("7", '"7"', id="converted value"),
        pytest.param("false", 'false,"coupon":null', id="dropped field"),
        pytest.param(',"is_gift":false', "", id="added default"),
        pytest.param("is_gift", "is_urgent", id="renamed field"),
        pytest.param('["b","a"],["c"]', '["c"],["b","a"]', id="order of a deque"),
        pytest.param(",1]", ",2]", id="other argument"),
        pytest.param(",1]", "]", id="added argument"),
        pytest.param('"order"', '"refund"', id="key around the model"),
    ],
)
def test_change_is_not_forgiven(old, new):
    assert not is_forgiven(RECORDED.replace(old, new))


def test_raw_json_that_was_recorded_with_a_mark_is_forgiven():
    body = rb'{"\u0024durable.type":"bytes","value":"AA=="}'
    arguments = [msgspec.Raw(body)]
    assert are_equivalent(b"[%b]" % body, encode_value(arguments), arguments, 2)


class Ticket(pydantic.BaseModel):
    ticket_id: int = pydantic.Field(0, alias="ticketId")
    tags: deque[set[str]] = deque()


def test_digest_of_a_model_that_pydantic_2_10_read_by_its_aliases_is_forgiven():
    padding = b"x" * 70_000
    arguments = [[Ticket(ticketId=7), Order(order_id=8, tags=[]), padding.decode()]]
    recorded = b'[[{"ticketId":7,"tags":[]},{"order_id":8,"tags":[],"is_gift":false},"%b"]]' % padding
    assert are_equivalent(digests.abridged(recorded), encode_value(arguments), arguments, 2)
    assert not are_equivalent(digests.abridged(recorded.replace(b"7", b"9")), encode_value(arguments), arguments, 2)


def test_digest_of_inner_sets_in_pythons_order_is_forgiven():
    """Release 0.3.0 wrote them so, and a program with a fixed PYTHONHASHSEED replayed."""
    ticket = Ticket(tags=[{f"tag {number}" for number in range(10_000)}])
    recorded = b"[%b]" % ticket.model_dump_json().encode()
    assert are_equivalent(digests.abridged(recorded), encode_value([ticket]), [ticket], 2)


def test_digest_of_decimals_without_a_precision_is_forgiven():
    pl = pytest.importorskip("polars")
    arguments = [pl.Series(["1.10"] * 20_000).cast(pl.Decimal(38, 2))]
    attempted = encode_value(arguments)
    recorded = digests.abridged(attempted.replace(b'"Decimal",38', b'"Decimal",null'))
    assert are_equivalent(recorded, attempted, arguments, 2)
    assert not are_equivalent(recorded, attempted.replace(b"1.10", b"1.20"), arguments, 2)
