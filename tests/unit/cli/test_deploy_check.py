"""`durable replay` on a whole folder. `processes/test_changed_values.py` runs it on every store."""

from contextlib import closing

import pytest
from support.deployments import until

import durable
from durable.cli import deploy_check, main
from durable.journal import keys
from durable.storage import open_store
from durable.workflows.registry import REGISTRY


@durable.function("checked-greet")
async def greet(words: str) -> None:
    pass


def define(greeting="Hi", timeout=600, meanwhile=str):
    @durable.workflow("checked-order")
    async def order(ctx, number: int):
        if number % 2:
            await ctx.call(greet, f"{greeting} {number}")
        reply = ctx.receive("reply", timeout=timeout + number)
        meanwhile(number)
        await reply

    return order


@pytest.fixture
def folder(tmp_path):
    with durable.open(tmp_path / "store") as runtime:
        handles = runtime.submit_many(define(), {f"order-{number}": number for number in range(6)})
        handles[0].send("reply")
        handles[0].result()
        until(lambda: all(len(handle.journal()) > 1 for handle in handles))
        handles[1].pause()
    return tmp_path / "store"


def check(folder, *words, module="durable"):
    return main(["replay", module, "--store", str(folder), *words])


def test_executions_are_grouped_by_cause_and_the_folder_is_untouched(folder, capsys, monkeypatch):
    def contents():
        return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}

    before = contents()
    define("Hello", 60)
    monkeypatch.setattr(deploy_check, "IDS_SHOWN", 2)
    assert check(folder) == 1
    report = capsys.readouterr().out
    assert report.startswith("5 unfinished executions replayed, 5 would stop\n\n3 executions of checked-order")
    assert "2 executions of checked-order: order-2, order-4" in report
    assert "Not named here: 1." in report
    assert contents() == before


def test_a_workflow_that_the_new_code_lacks_would_stop(folder, capsys, monkeypatch):
    monkeypatch.delitem(REGISTRY.workflows, "checked-order")
    assert check(folder) == 1
    assert "5 executions of checked-order" in capsys.readouterr().out


def test_code_that_raises_after_the_last_recorded_step_would_stop(folder, capsys):
    define(meanwhile={}.pop)
    assert check(folder) == 1
    assert "5 executions of checked-order" in capsys.readouterr().out


def test_an_id_may_follow_the_options(folder, capsys):
    assert check(folder, "order-1") == 0
    assert "1 journals" in capsys.readouterr().out


@pytest.mark.parametrize("table", [keys.STATUS, keys.JOURNAL])
def test_a_damaged_row_fails_the_check(folder, capsys, table):
    with closing(open_store(folder)) as store:
        *_, (key, _) = store.scan(keys.of(keys.partition_of("order-2"), table, "order-2"))
        store.write([(key, b"damaged")])
    assert check(folder) == 1
    assert "4 unfinished executions replayed, 0 would stop; others could not be read" in capsys.readouterr().out


@pytest.mark.parametrize("line", ["opening.start()", "asyncio.run(opening.__aenter__())"])
def test_a_module_that_would_deploy_itself_is_refused(tmp_path, capsys, monkeypatch, line):
    (tmp_path / "eager_app.py").write_text(f"import asyncio, durable\nopening = durable.open({str(tmp_path / 'store')!r})\n{line}")
    monkeypatch.syspath_prepend(tmp_path)
    assert check(tmp_path / "store", module="eager_app") == 1
    assert "would deploy the code" in capsys.readouterr().err
    assert not (tmp_path / "store").exists()
