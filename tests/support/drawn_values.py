"""A program that passes drawn values to every kind of operation, so that another process can replay them.

    python -m support.drawn_values begin|finish FOLDER

``tests/properties/lowest_packages.tar.gz`` holds such a folder, begun with the lowest versions that ``pyproject.toml`` allows:
msgspec 0.22.0, pydantic 2.10.0, NumPy 1.26.0, pandas 2.1.0 and polars 1.0.0. Make it again if you change what is drawn.
"""

import random
import sys
from collections import deque
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pandas as pd
import polars as pl
import pydantic
from pydantic.alias_generators import to_camel

import durable

SEEDS = range(60)
WORDS = ["billing", "urgent", "refund", "new", "mail"]
LEAVES = [
    (set[str], set(WORDS)),
    (set[int], {8, 0, 16}),
    (set[frozenset[str]], {frozenset(WORDS[:3]), frozenset(WORDS[1:])}),
    (set[tuple[int, frozenset[str]]], {(1, frozenset(WORDS)), (2, frozenset(WORDS[2:]))}),
    (datetime, datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Zurich"))),
    (Decimal, Decimal("1.10")),
    (bytes, b"\xff"),
    (str, "1.2[beta]"),
]


def pick(draw: random.Random, choices: list[Any]) -> Any:
    return choices[int(draw.random() * len(choices))]  # only `random` is sure to be the same in every version of Python


def draw_field(draw: random.Random, depth: int) -> tuple[Any, Any]:
    """Return a declared type, and a value of it."""
    shape = pick(draw, ["leaf", "container", "container", "model"]) if depth else "leaf"
    if shape == "leaf":
        return pick(draw, LEAVES)
    if shape == "model":
        model = draw_model(draw, depth - 1)
        return type(model), model
    hint, item = draw_field(draw, depth - 1)
    return pick(draw, [(list[hint], [item]), (deque[hint], deque([item])), (dict[str, hint], {"key": item}), (hint | None, item)])


def draw_model(draw: random.Random, depth: int) -> pydantic.BaseModel:
    alias = pick(draw, [str, to_camel])
    fields = {name: draw_field(draw, depth) for name in ("first_field", "second_field")}
    definitions = {name: (hint, ...) for name, (hint, _) in fields.items()}
    kind = pydantic.create_model("Drawn", __config__={"alias_generator": alias}, unset_field=(int, 0), **definitions)
    return kind(**{alias(name): value for name, (_, value) in fields.items()})


def draw_value(seed: int) -> Any:
    if seed == 0:
        return [pl.DataFrame({"price": [Decimal("1.10")]}), pd.DataFrame({"word": WORDS})]
    return draw_model(random.Random(seed), depth=2)


@durable.function
async def ignore(value: Any) -> None:
    pass


@durable.workflow
async def listen(ctx: durable.Context, value: Any) -> None:
    await ctx.receive("value")


@durable.workflow
async def pass_on(ctx: durable.Context, seed: int) -> str:
    try:
        ctx.state["value"] = value = draw_value(seed)
    except durable.EncodingError:
        return "refused"
    ctx.checkpoint([value])
    await ctx.call(ignore, value)
    await ctx.call(ignore, value={"nested": value})
    child = ctx.start(listen, value)
    await child.send("value", value)
    await child
    (await ctx.receive_question("ready")).reply(value)
    await ctx.receive("finish")
    return "replayed"


def main(action: str, folder: str) -> None:
    with durable.open(folder) as runtime:
        for seed in SEEDS:
            handle = runtime.submit(pass_on, seed, workflow_id=f"seed-{seed}")
            if action == "begin":
                with suppress(durable.WorkflowError):  # an old pydantic cannot read every model
                    handle.ask("ready", timeout=60)
            else:
                with suppress(durable.MailRefused):
                    handle.send("finish")
                print(handle.result(60))


if __name__ == "__main__":
    main(*sys.argv[1:])
