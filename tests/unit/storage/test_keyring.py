"""Encryption at rest: what the files hold, which keys open them, and how keys change."""

from __future__ import annotations

import base64
from contextlib import closing, nullcontext
from pathlib import Path

import pydantic
import pytest
from support import archives
from support.memory_nodes import asynchronous, until
from support.store_engines import DISK_ENGINES

import durable
from durable import Keyring, NodeConfig, NodeRuntime, NodeStorage, StoreCorrupted, StoreError, StoreFull
from durable.cli import main
from durable.cluster import ClusterConfig, ClusterNode, LocalCluster
from durable.cluster.recovery import recover
from durable.journal.codec import encode_value
from durable.storage import InMemoryStore, encrypted, keyring, open_store

CARD = "4q9Zk-7Xw2M-p5Rv8"
"""Nothing repeats in it, so compression does not hide it."""
A = b"a" * 32
B = b"b" * 32
OLD = Keyring({1: A})
BOTH = Keyring({1: A, 2: B})
NEW = Keyring({2: B})


@durable.workflow
async def pay_by_card(ctx: durable.Context, card: str) -> str:
    return card


def pay(url: str, ring: Keyring | None, workflow_id: str) -> None:
    with durable.open(url, NodeConfig(keyring=ring)) as orders:
        assert orders.submit(pay_by_card, CARD, workflow_id).result() == CARD


def files_hold(folder: Path, text: bytes = CARD.encode()) -> bool:
    return any(text in file.read_bytes() for file in folder.iterdir() if file.is_file())


def rows_of(url: str) -> dict[bytes, bytes]:
    with closing(open_store(url)) as store:
        return dict(store.scan(b""))


@pytest.fixture
def both_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DURABLE_KEYS", f"2:{base64.b64encode(B).decode()}, 1:{base64.b64encode(A).decode()}")


@pytest.mark.parametrize("engine", DISK_ENGINES)
def test_seal_leaves_neither_plain_text_nor_a_need_for_old_keys(engine: str, tmp_path: Path, request) -> None:
    url = f"{engine}:{tmp_path}"
    pay(url, None, "plain")
    request.getfixturevalue("both_keys")
    pay(url, OLD, "old")
    assert files_hold(tmp_path)
    assert files_hold(tmp_path, keyring.MARK + b"\1")
    pay(url, BOTH, "new")
    assert main(["seal", "--store", str(tmp_path)]) == 0
    assert not files_hold(tmp_path)
    assert not files_hold(tmp_path, keyring.MARK + b"\1")
    with durable.open(url, NodeConfig(keyring=NEW)) as orders:
        assert [orders.handle(name).result() for name in ("plain", "old", "new")] == [CARD] * 3


@pytest.mark.parametrize(("ring", "why"), [(None, "keyring="), (NEW, "lacks it"), (Keyring({1: B, 2: B}), "another key")])
def test_a_wrong_key_changes_nothing(ring: Keyring | None, why: str, tmp_path: Path) -> None:
    pay(str(tmp_path), OLD, "first")
    assert not files_hold(tmp_path)
    before = rows_of(str(tmp_path))
    with pytest.raises(StoreError, match=why):
        pay(str(tmp_path), ring, "second")
    assert rows_of(str(tmp_path)) == before


def test_an_interrupted_seal_of_a_released_store_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    archives.unpack(Path(__file__).parents[2] / "released/v1/stores/closed.tar.gz", tmp_path)
    url = str(next(tmp_path.rglob("CURRENT")).parent)
    before = rows_of(url)
    writes = iter(range(5))
    with closing(open_store(url)) as store, monkeypatch.context() as patch:
        write = store.write

        def until_full(batch: list[tuple[bytes, bytes]]) -> None:
            if next(writes, None) is None:
                raise StoreFull("no space left")
            write(batch)

        patch.setattr(encrypted, "BATCH_BYTES", 1000)
        patch.setattr(store, "write", until_full)
        with pytest.raises(StoreFull):
            encrypted.seal_all(store, OLD)
    with closing(open_store(url)) as store:
        assert before.items() <= dict(encrypted.SealedStore.around(store, OLD).scan(b"")).items()


def test_a_value_that_was_changed_moved_or_written_in_plain_is_damage() -> None:
    inner = InMemoryStore.open()
    store = encrypted.SealedStore.around(inner, OLD)
    store.write([(b"a", b"1"), (b"b", b"1")])
    good = inner.get(b"a")
    flipped = [good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :] for at in range(len(good))]
    for bad in (inner.get(b"b"), b"1", *flipped, *(good[:at] for at in range(1, len(good)))):
        inner.write([(b"a", bad)])
        with pytest.raises(StoreCorrupted):
            store.get(b"a")


def test_a_derived_key_seals_a_bounded_number_of_values(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keyring, "VALUES_PER_SALT", 2)
    ring = Keyring({1: A})
    values = [ring.seal(b"row", b"same") for _ in range(6)]
    assert len(set(values)) == 6
    assert len({value[:14] for value in values}) == 3
    assert {OLD.unseal(b"row", value) for value in values} == {b"same"}


def test_field_of_another_type_is_not_quoted_in_a_warning(recwarn):
    class Payment(pydantic.BaseModel):
        cents: int

    with pytest.raises(durable.EncodingError) as refusal:
        encode_value(Payment.model_construct(cents=CARD))
    assert CARD not in str(refusal.value)
    assert [str(warning.message) for warning in recwarn] == []


def test_format_of_a_sealed_value_is_stable() -> None:
    value = bytes.fromhex("c167636dc101d605f8ba890cc11425759ae80cfcf66cf35da654a81e6270f99936ab946ce57ec13332aff1")
    assert OLD.unseal(b"row", value) == b"7"


def test_variable_encrypts_a_new_store_and_opens_it_again(tmp_path, both_keys):
    for workflow_id in ("first", "second"):
        pay(str(tmp_path), None, workflow_id)
    assert not files_hold(tmp_path)
    assert main(["export", "first", "--store", str(tmp_path)]) == 0


def test_variable_leaves_a_plain_store_plain_and_adds_no_value_to_it(tmp_path, request, capsys):
    pay(url := str(tmp_path), None, "first")
    request.getfixturevalue("both_keys")
    before = rows_of(url)
    with pytest.raises(StoreError, match=r"not encrypted.*durable seal.*unset DURABLE_KEYS"):
        pay(url, None, "second")
    assert main(["submit", "pay_by_card", "--input", '"4111"', "--app", __name__, "--store", url]) == 1
    assert "is not encrypted" in capsys.readouterr().err
    assert rows_of(url) == before
    assert main(["export", "first", "--store", url]) == 0
    assert main(["purge", "--older-than=0", "--store", url]) == 0
    assert main(["seal", "--store", url]) == 0
    pay(url, None, "second")


@asynchronous
async def test_variable_that_arrives_beside_a_plain_host_leaves_it_the_folder(tmp_path, request):
    async with durable.open(tmp_path) as plain:
        await plain.submit(pay_by_card, "earlier")
        request.getfixturevalue("both_keys")
        async with durable.connect(tmp_path) as client:
            assert len(await client.list()) == 1
            with pytest.raises(StoreError, match="is not encrypted"):
                await client.submit(pay_by_card, CARD)
        with pytest.raises(StoreError, match="is not encrypted"):
            await durable.open(tmp_path, host=True)
        assert await (await plain.submit(pay_by_card, "plain")) == "plain"
    assert not files_hold(tmp_path)


@pytest.mark.parametrize("text", ["", "hunter2", "hunter2:1", "1:hunter2", "1:hunter22", "1:AAAA,1:AAAA", "0:" + "A" * 43 + "="])
def test_bad_keys_are_refused_and_not_quoted(text: str, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setenv("DURABLE_KEYS", text)
    assert main(["seal"]) == 2
    assert "hunter2" not in capsys.readouterr().err


def test_a_new_key_has_the_next_number(both_keys: None, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    assert main(["seal", "--new-key"]) == 0
    monkeypatch.setenv("DURABLE_KEYS", capsys.readouterr().out)
    assert repr(Keyring.from_env()) == "<Keyring of keys [3]>"


@asynchronous
async def test_a_keyring_is_never_ignored() -> None:
    with pytest.raises(ValueError, match="made without the keyring"):
        await NodeRuntime.make(NodeStorage.make(InMemoryStore.open()), NodeConfig(keyring=OLD))


@asynchronous
async def test_a_node_of_a_cluster_is_sealed_and_so_is_what_is_recovered_from_it(tmp_path: Path) -> None:
    with closing(open_store(tmp_path / "node")) as store:
        node = ClusterNode(ClusterConfig.lan("a", bind_address="127.0.0.1:0"), NodeStorage.make(store, OLD))
        try:
            await node.bootstrap()
            assert await (await node.submit(pay_by_card, CARD, "first")) == CARD
        finally:
            await node.close()
    assert recover([tmp_path / "node"], tmp_path / "new", OLD).executions == 1
    assert not files_hold(tmp_path / "node")
    assert not files_hold(tmp_path / "new")


@pytest.mark.parametrize("ring", [None, OLD], ids=["plain", "encrypted"])
@asynchronous
async def test_client_with_keys_sends_values_only_to_an_encrypted_cluster(ring, both_keys):
    node = ClusterNode(ClusterConfig.lan("a", bind_address="127.0.0.1:0"), NodeStorage.make(InMemoryStore.open(), ring))
    try:
        await node.bootstrap()
        async with durable.connect(str(await node.start())) as client:
            with nullcontext() if ring else pytest.raises(StoreError, match="the cluster is not encrypted"):
                await client.submit(pay_by_card, CARD)
            assert len(await client.list()) == (1 if ring else 0)
    finally:
        await node.close()


@pytest.mark.slow
@asynchronous
async def test_local_cluster_takes_its_keys_from_the_variable(tmp_path, both_keys):
    @durable.workflow("sealed-local-echo")
    async def echo(ctx: durable.Context, card: str) -> str:
        return card

    async with LocalCluster(1, app=[echo], data=tmp_path) as cluster:
        assert await (await cluster.submit(echo, CARD)) == CARD
        assert not files_hold(tmp_path / "node-1")


@asynchronous
async def test_processes_that_disagree_about_keys_say_so(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with durable.open(tmp_path) as plain, durable.open(tmp_path, NodeConfig(keyring=OLD)) as keyed:
        with pytest.raises(StoreError, match="stop its host"):
            await keyed.submit(pay_by_card, CARD)
        await plain.close()
        await until(lambda: keyed.host is not None and keyed.host.has_keyring)
        await keyed.submit(pay_by_card, CARD)
        assert not files_hold(tmp_path)
        async with durable.open(tmp_path):
            await keyed.close()
            await until(lambda: "cannot take over" in caplog.text and "is encrypted" in caplog.text)
