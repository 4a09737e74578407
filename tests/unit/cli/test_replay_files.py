"""``durable replay`` reads an export however it was saved, and says what is wrong with one that is damaged."""

from __future__ import annotations

import sys

import pytest

import durable
from durable.cli import main

NAME = "Zoë \N{LINE SEPARATOR} \N{GRINNING FACE}"


@durable.workflow("saved-export")
async def greet(ctx: durable.Context, name: str) -> str:
    await ctx.sleep(0)
    return name


@pytest.fixture
def export(tmp_path, capsys, monkeypatch) -> str:
    monkeypatch.setattr(sys, "path", [*sys.path])
    with durable.open(tmp_path / "store") as runtime:
        runtime.submit(greet, NAME, "one").result()
    assert main(["export", "one", "--store", str(tmp_path / "store")]) == 0
    return capsys.readouterr().out


def replay(tmp_path, data: bytes) -> int:
    (tmp_path / "one.jsonl").write_bytes(data)
    return main(["replay", "durable", str(tmp_path / "one.jsonl")])


def test_an_export_replays_with_a_byte_order_mark_and_with_any_line_ends(export, tmp_path) -> None:
    for encoding in "utf-8", "utf-8-sig":
        for line_end in "\n", "\r\n", "\r", " \n\t \n":
            assert replay(tmp_path, (line_end + export.replace("\n", line_end)).encode(encoding)) == 0, (encoding, line_end)


def test_a_damaged_export_is_refused_with_the_cause(export, tmp_path, capsys) -> None:
    for data, cause in [
        (export.replace('"status"', '"state"').encode(), "line 1: Object missing required field `status`"),
        (export.replace('"COMPLETED"', '"DONE"').encode(), "line 1: Invalid enum value 'DONE'"),
        (export.replace('"metadata"', '"other"').encode(), "missing required field `metadata`"),
        (export[:-5].encode(), "line 4: "),
        (export.replace("\\u00eb", "ë").encode("cp1252"), "Save it as UTF-8"),
        (export.encode("utf-16"), "Save it as UTF-8"),
        (b'{"a":' + b"[" * 100_000, "line 1: "),
        (b" \n", "it is empty"),
    ]:
        assert replay(tmp_path, data) == 1
        assert cause in capsys.readouterr().err
