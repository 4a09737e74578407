"""An idempotency key fits an HTTP header and 255 characters, whatever the workflow id is."""

import re

import pytest

import durable
from durable import RetryPolicy

HEADER = re.compile(r"[!-~][ -~]{,254}")
KEYS_BY_ID = {}


@durable.function("keys-key", retry=RetryPolicy(initial_delay=0.01))
async def key() -> str:
    call = durable.current_call()
    if call.attempt == 1:
        KEYS_BY_ID[call.workflow_id] = call.idempotency_key
        raise ConnectionError("the answer was lost")
    assert call.idempotency_key == KEYS_BY_ID[call.workflow_id]
    return call.idempotency_key


@durable.function("keys-key-in-process", executor="process")
def key_in_process() -> str:
    return durable.current_call().idempotency_key


@durable.workflow("keys-one")
async def one_key(ctx: durable.Context) -> str:
    return await ctx.call(key)


@durable.workflow("keys-many")
async def many_keys(ctx: durable.Context, keys: list[str]) -> list[str]:
    if not keys:
        ctx.continue_as_new([await ctx.call(key)])
    return [*keys, await ctx.call(key), await ctx.call(key_in_process), await ctx.start(one_key)]


@pytest.mark.parametrize("workflow_id", ["order-müller", "folder/" * 60], ids=["umlaut", "long"])
def test_keys_fit_in_every_run_child_and_process(store, workflow_id):
    keys = store.client.submit(many_keys, [], workflow_id).result(60)
    assert [key for key in keys if not HEADER.fullmatch(key)] == []
    assert len(set(keys)) == 4


def test_key_begins_with_an_id_that_fits_and_with_a_digest_of_any_other(store):
    ids = ["order 7", "x" * 220, "x" * 221, " order 7", "注文-7", "注文-8"]
    heads = [store.client.submit(one_key, workflow_id=each).result(60).partition(":")[0] for each in ids]
    assert heads[:2] == ids[:2]
    assert all(re.fullmatch("[0-9a-f]{32}", head) for head in heads[2:])
    assert len(set(heads)) == len(ids)


def test_fork_gets_keys_that_fit_its_own_id(store):
    original = store.client.submit(one_key, workflow_id="original")
    original.result(60)
    fork = original.fork(0, workflow_id="Gabelung-ä")
    assert HEADER.fullmatch(fork.result(60))
    assert fork.fork(0, workflow_id="plain").result(60).startswith("plain:")
