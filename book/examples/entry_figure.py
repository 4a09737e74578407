"""Chapter 2: the fields of the first entry that `orders.py` writes."""

import logging
from unittest.mock import patch

import orders

import durable
from durable.display.figure import Figure, code, esc, html_table, tag, text_table
from durable.testing import run

MEANINGS = {
    "sequence_number": "its position in the journal",
    "entry_type": "the kind of operation",
    "name": "the function that was called",
    "input_json": "the arguments",
    "output_json": "the result, or None until there is one",
    "timestamp": "when the code asked, in milliseconds since 1970",
    "completed": "whether a result or an error has come",
}


async def first_entry() -> durable.JournalEntry:
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(orders.process_order, orders.Order("order-7", 4200))
        await handle.result()
        return (await handle.journal())[0]


def fields() -> Figure:
    logging.disable()  # keeps the order's log line out of the figure
    with patch("bank.charge", return_value="payment-of-order-7"):  # the real bank would write a ledger
        entry = run(first_entry())
    rows = [(name, str(getattr(entry, name)), meaning) for name, meaning in MEANINGS.items()]
    cells = [[code(name), code(value) + tag("div", esc(meaning), class_="durable-muted")] for name, value, meaning in rows]
    return Figure(html_table(["field", "in entry 0"], cells), text_table(["field", "in entry 0", "meaning"], rows))
