"""The notices of a notebook, in real kernels. Most tests share one kernel, and each has a store of its own."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from support import postgres_servers, skip_marks
from support.kernels import Kernel

pytestmark = pytest.mark.slow

IMPORTS = """
import asyncio, logging, os, shutil, time
import durable
from durable.notebook import outdated, progress
calls = []
"""
LABEL = """
@durable.function
def label(row):
    calls.append(row)
    return {}
"""
ONE = """
@durable.workflow
async def one(ctx, row):
    return await ctx.call(label, row)
"""
BLOCKING_BATCH = """
with durable.open(store) as runtime:
    handles = runtime.submit_many(one, {f"row-{n}": n for n in range(rows)})
    results = await progress(handles, return_exceptions=True)
"""
ASYNC_BATCH = BLOCKING_BATCH.replace("with", "async with").replace("= runtime.", "= await runtime.")
SLOW = """
@durable.function
def label(row):
    calls.append(row)
    print("working", flush=True)
    while not os.path.exists(f"{store}.release"):
        time.sleep(0.01)
    return "slow"
"""
AFRESH = "To compute afresh, submit the ids from durable.notebook.outdated with again=True."


@pytest.fixture(scope="module")
def shared_kernel(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kernel]:
    with closing(Kernel(tmp_path_factory.mktemp("notebook"))) as kernel:
        yield kernel


@pytest.fixture
def kernel(shared_kernel: Kernel, tmp_path: Path) -> Kernel:
    shared_kernel.run(f"{IMPORTS}{LABEL.format('row')}{ONE}store = {str(tmp_path / 'results')!r}")
    return shared_kernel


def older(count: int, changes: str = "") -> str:
    subject = "1 result of label comes" if count == 1 else f"{count} results of label come"
    return f"{subject} from older code{changes}. {AFRESH}"


# --- old results and old errors


@pytest.mark.parametrize("batch", [BLOCKING_BATCH, ASYNC_BATCH], ids=["blocking", "async"])
@pytest.mark.parametrize("is_database", [False, True], ids=["folder", "postgres"])
def test_batch_is_mended_extended_and_retried(kernel: Kernel, batch: str, is_database: bool) -> None:
    if is_database:
        postgres_servers.require()
        kernel.run(f"store = {postgres_servers.Schema().url!r}")
    first = kernel.run(LABEL.format("1 / (row % 2)") + "rows = 10" + batch)
    assert first.notices == []
    assert first.stderr.splitlines()[3:] == ["… and 2 more executions of 'one' failed with ZeroDivisionError"]

    mended = kernel.run(LABEL.format("row") + "calls.clear(); rows = 12" + batch + "print(sorted(calls))")
    assert mended.printed == "[10, 11]"
    cure = f"with durable.open({'…' if is_database else kernel.run('print(repr(store))').printed}) as runtime: runtime.retry()"
    if batch is ASYNC_BATCH:
        cure = "async " + cure.replace(": runtime", ": await runtime")
    assert mended.notices == [
        older(5),
        "5 executions ('row-0', 'row-2', 'row-4', …) failed, the last a moment ago, and were not run again. "
        f"To continue them: {cure}",
    ]

    retried = kernel.run(cure.replace("…", "store") + batch)
    assert [notice for notice in retried.notices if not notice.startswith("Resuming")] == [older(5)]

    afresh = kernel.run("""
calls.clear()
with durable.open(store) as runtime:
    ids = await outdated(runtime.handle(f"row-{n}") for n in range(rows))
    await progress(runtime.submit_many(one, {each: int(each[4:]) for each in ids}, again=True))
print(sorted(calls))""")
    assert afresh.printed == "[1, 3, 5, 7, 9]"
    assert afresh.stderr == ""
    assert kernel.run(batch).stderr == ""


def test_old_failure_is_named_beside_its_traceback(kernel: Kernel) -> None:
    cell = "with durable.open(store) as runtime: runtime.submit(one, 0, 'a').result()"
    assert kernel.run(LABEL.format("1 / row") + cell, may_raise=True).stderr == ""
    again = kernel.run(cell, may_raise=True)
    assert "ZeroDivisionError" in again.error
    [notice] = again.notices
    cure = notice.removeprefix("'a' failed a moment ago, and was not run again. To continue it: ")
    assert kernel.run(LABEL.format("'mended'") + f"{cure}\n{cell}; print(runtime.handle('a').result())").printed == "mended"


def test_encrypted_folder_holds_no_digests(kernel: Kernel, tmp_path: Path) -> None:
    cell = "with durable.open(store, durable.NodeConfig(keyring=keyring)) as runtime: runtime.submit(one, 1, 'a').result()"
    kernel.run("keyring = durable.Keyring({1: bytes(32)})\n" + cell)
    assert not (tmp_path / "results/NOTEBOOK-CODE").exists()
    assert kernel.run(LABEL.format("-row") + cell).notices == [older(1)]


def test_changed_helper_variable_and_workflow_are_named(kernel: Kernel) -> None:
    read = "\nprint(handle.result())"
    kernel.run("RATE = 2\ndef scale(n): return n * RATE" + LABEL.format("scale(row)"))
    kernel.run("runtime = durable.open('memory:'); handle = runtime.submit(one, 3)" + read)
    assert kernel.run(LABEL.format("scale( row )  # checked") + read).stderr == ""
    assert kernel.run("RATE = 5" + read).notices == [older(1, " (changed since: RATE)")]
    assert kernel.run("print(label(3))").stderr == ""  # a direct call runs today's code
    assert kernel.run("RATE = 2\ndef scale(n): return n + RATE" + read).notices == [older(1, " (changed since: scale)")]
    edited = kernel.run("def scale(n): return n * RATE" + ONE.replace("return await", "return 1 + await") + read)
    assert edited.printed == "6"
    assert edited.notices == [f"1 result of one comes from older code. {AFRESH}"]
    silence = "logging.getLogger('durable.notices').setLevel({!r})"
    assert kernel.run(silence.format("ERROR") + read).stderr == ""
    kernel.run(silence.format("NOTSET") + "; runtime.close()")


def test_results_of_children_previous_runs_and_forks_count(kernel: Kernel) -> None:
    kernel.run("""
@durable.workflow
async def rounds(ctx, left):
    await ctx.start(one, left)
    await ctx.call(label, left)
    if left:
        await ctx.continue_as_new(left - 1)

runtime = durable.open(store)
handle = runtime.submit(rounds, 2, "rounds")
handle.result()
fork = handle.fork(2)
fork.result()""")
    assert kernel.run(LABEL.format("-row") + "runtime.submit(rounds, 2, 'rounds').result()").notices == [older(6)]
    assert kernel.run("fork.result(); runtime.close()").notices == [older(2)]


def test_id_that_has_never_run_is_not_outdated(kernel: Kernel) -> None:
    assert kernel.run("with durable.open(store) as runtime: print(await outdated([runtime.handle('new')]))").printed == "[]"


def test_function_that_declares_the_earlier_form_of_an_edited_class_is_named(kernel: Kernel) -> None:
    model = "import pydantic\nclass Answer(pydantic.BaseModel):\n    label: str\n"
    function = LABEL.format("[Answer(label='good', reason='so')]").replace("(row):", "(row) -> list[Answer]:")
    submit = "with durable.open(store) as runtime: print(runtime.submit(one, 1).result())"
    assert kernel.run(model + function + model + submit).notices == []
    [notice] = kernel.run(model + "    reason: str\n" + submit).notices
    assert notice.startswith("label still reads its values as the earlier Answer.")
    mended = kernel.run(function + submit)
    assert mended.notices == []
    assert "'reason': 'so'" in mended.printed


def test_reused_id_with_another_input_is_named(kernel: Kernel) -> None:
    kernel.run("runtime = durable.open(store); runtime.submit(one, 1, 'b').result()")
    assert "with the new input and again=True" in kernel.run("runtime.submit(one, 2, 'b')", may_raise=True).error
    kernel.run("for n in 1, 2: runtime.submit(one, n, 'a', again=True).result()")
    assert kernel.run("runtime.submit(one, 2, 'a').result()").stderr == ""
    other = kernel.run("print(runtime.submit(one, 3, 'a').result()); runtime.close()")
    assert other.printed == "2"
    assert other.notices == ["'a' ran with another input. To use the new one, submit only that id with again=True."]


def test_retries_fold_into_a_count(kernel: Kernel) -> None:
    output = kernel.run(
        """
@durable.function(retry=durable.RetryPolicy(max_attempts=3, initial_delay=0.001))
def label(row):
    if durable.current_call().attempt < 3:
        raise ConnectionError(f"row {row}")

rows = 20"""
        + BLOCKING_BATCH
    )
    assert output.stderr.splitlines()[3:] == ["… and 37 more attempts of 'label' failed with ConnectionError, and were tried again"]


# --- interrupts

SLOW_CELL = "with durable.open(store, durable.NodeConfig(drain=0)) as runtime:\n    print(runtime.submit(one, 1, 'a').result())"
STOP_A = "To stop it: runtime.handle('a').cancel()"


@pytest.mark.parametrize(
    ("first_code", "second_code", "calls", "result", "notice"),
    [
        (SLOW, "", "[1]", "slow", "label is still running from before"),
        (SLOW.replace("calls.append(row)", "calls.append(durable.current_call().attempt)"), "", "[1, 1]", "slow", "label is still"),
        (SLOW, LABEL.format("'mended'"), "[1, 1]", "mended", "The older code of label is still running"),
    ],
    ids=["same code", "may have seen the cancel", "edited"],
)
def test_interrupted_function_is_not_run_twice_at_once(
    kernel: Kernel, tmp_path: Path, first_code: str, second_code: str, calls: str, result: str, notice: str
) -> None:
    interrupted = kernel.interrupt(first_code + SLOW_CELL, at="working")
    assert interrupted.notices == [
        "The interrupt stopped the cell, but 'a' goes on when the store is next opened. "
        "To stop it: with durable.open(…) as runtime: runtime.handle('a').cancel()"
    ]
    again = kernel.run(second_code + SLOW_CELL, on_text={"still running": (tmp_path / "results.release").touch})
    assert kernel.run("print(calls)").printed == calls
    assert again.printed.endswith(result)
    assert again.notices[0] == f"Resuming 'a', left unfinished earlier. {STOP_A}"
    assert "Resuming" not in again.stderr + again.printed
    assert again.notices[1].startswith(notice)
    assert len(again.notices) == 2


def test_late_result_of_code_that_was_edited_since_is_not_taken(kernel: Kernel, tmp_path: Path) -> None:
    kernel.interrupt(SLOW + SLOW_CELL, at="working")
    (tmp_path / "results.release").touch()
    kernel.run("for body in list(durable.notices.leftover_threads._bodies.values()): body.has_ended.wait()")
    assert kernel.run(LABEL.format("'mended'") + SLOW_CELL).printed == "mended"


def test_interrupted_await_says_that_the_batch_goes_on(kernel: Kernel) -> None:
    kernel.run(SLOW.replace('print("working", flush=True)', "pass") + "runtime = await durable.open(store)")
    cell = """
handles = await runtime.submit_many(one, {"a": 1, "b": 2})
asyncio.get_running_loop().call_soon(lambda: print("waiting", flush=True))
await progress(handles)"""
    interrupted = kernel.interrupt(cell, at="waiting")
    assert interrupted.notices == [
        "The interrupt stopped the cell, but its unfinished executions go on in the background. "
        "To stop them, run await runtime.handle(id).cancel() for each id."
    ]
    assert ".py" not in interrupted.error
    assert kernel.interrupt("print('idle', flush=True); time.sleep(60)", at="idle").stderr == ""
    kernel.run("await handles[0].cancel(); open(f'{store}.release', 'w').close(); await progress(handles, return_exceptions=True)")
    cancelled = kernel.run("await (await runtime.submit(one, 1, 'a'))", may_raise=True)
    assert cancelled.notices[0].startswith("'a' was cancelled a moment ago, and was not run again.")
    kernel.run("await runtime.close()")


def test_execution_that_slept_at_the_opening_is_named_when_it_wakes(kernel: Kernel) -> None:
    kernel.run("""
@durable.workflow
async def paced(ctx):
    await ctx.sleep(1.5)
    await ctx.call(label, 1)

with durable.open(store, durable.NodeConfig(park_after=0)) as runtime:
    runtime.submit(paced, workflow_id="a")
    while runtime.handle("a").status() is not durable.Status.WAITING: time.sleep(0.01)""")
    reopened = kernel.run("with durable.open(store):\n    while not calls: time.sleep(0.01)")
    [notice] = reopened.notices
    assert notice.startswith("Resuming 'a', left unfinished earlier. To stop it: ")


# --- opening again


@skip_marks.posix
@pytest.mark.parametrize("opening", ["durable.open({}).start()", "await durable.open({})"], ids=["blocking", "async"])
def test_reopening_names_ignored_settings_and_survives_a_deleted_folder(kernel: Kernel, opening: str) -> None:
    wait = "await " if opening.startswith("await") else ""
    submit = f"\nprint({wait}({wait}runtime.submit(one, 1, 'a')).result())"
    assert kernel.run("first = " + opening.format("store")).stderr == ""
    assert kernel.run("runtime = " + opening.format("store") + submit + f"\n{wait}runtime.close()").stderr == ""

    changed = kernel.run("runtime = " + opening.format("store, durable.NodeConfig(max_threads=2)") + f"\n{wait}runtime.close()")
    [notice] = changed.notices
    assert "keeps the earlier setting of max_threads." in notice

    deleted = kernel.run(LABEL.format("'afresh'") + "shutil.rmtree(store); runtime = " + opening.format("store") + submit)
    assert deleted.printed == "afresh"
    [notice] = deleted.notices
    assert "was deleted or moved while it was open" in notice
    assert (
        kernel.run(f"{wait}runtime.close(); {wait}first.close(); runtime = {opening.format('store')}{submit}").printed == "afresh"
    )
    kernel.run(f"{wait}runtime.close()")


# --- other processes


def test_second_kernel_gets_notices_about_the_host_and_about_old_results_after_a_crash(kernel: Kernel, tmp_path: Path) -> None:
    loop = """
@durable.workflow
async def many(ctx):
    return [await ctx.call(label, row) for row in range(5)]
"""
    with closing(Kernel(tmp_path)) as other:
        stuck_at_3 = LABEL.format("time.sleep(600) if row == 3 else 'old'")
        other.run(IMPORTS + stuck_at_3 + ONE + loop + "runtime = durable.open('results'); runtime.submit(many, workflow_id='all')")
        pid = other.run("while 3 not in calls: time.sleep(0.01)\nprint(os.getpid())").printed
        guest = kernel.run("with durable.open(store) as runtime: print(runtime.submit(one, 1, 'a').result())")
        reread = kernel.run("with durable.open(store) as runtime: runtime.submit(one, 1, 'a').result()")
    assert "To compute afresh, shut the other process down, and submit" in reread.notices[1]
    assert guest.printed == "old"
    [notice] = guest.notices
    assert re.fullmatch(rf"one runs in another process \(pid {pid} on .+\), with the code .* shut that kernel .*", notice)

    cell = "runtime = durable.open(store); print(*runtime.submit(many, workflow_id='all').result())"
    skipped = kernel.run("del label" + loop + cell, may_raise=True)
    assert "because the workflow raised NameError: name 'label' is not defined" in skipped.error
    assert "return [await ctx.call(label, row) for row in range(5)]" in skipped.error
    assert "when you skip a cell" in skipped.error

    mended = kernel.run(LABEL.format("'new'") + loop + cell + "; runtime.close()")
    assert mended.printed == "old old old new new"
    assert mended.notices == [older(3)]


def test_two_open_kernels_judge_the_same_results_each_by_its_own_code(kernel: Kernel, tmp_path: Path) -> None:
    opening = f"runtime = durable.open({str(tmp_path / 'results')!r}).__enter__()"
    check = "print(await outdated(map(runtime.handle, 'ab')))"
    kernel.run(opening)
    with closing(Kernel(tmp_path)) as guest:
        guest.run(IMPORTS + LABEL.format("-row") + ONE + opening)
        kernel.run("runtime.submit(one, 1, 'a').result()")
        assert guest.run(check).printed == "['a']"
        kernel.run("runtime.submit(one, 2, 'b').result()")
        assert guest.run(check).printed == "['a', 'b']"
        assert kernel.run(check).printed == "[]"
    kernel.run("runtime.close()")


def test_second_postgres_worker_is_told_that_another_runs_its_code(kernel: Kernel, tmp_path: Path) -> None:
    postgres_servers.require()
    store = f"store = {postgres_servers.Schema().url!r}"
    with closing(Kernel(tmp_path)) as other:
        other.run(IMPORTS + LABEL.format("'other'") + ONE + store + "\nruntime = durable.open(store).start()")
        [notice] = kernel.run(store + "\nrows = 30" + BLOCKING_BATCH).notices
    assert notice.startswith("one runs in another process, with the code and variables that it has there.")


def test_cluster_client_is_told_of_remote_code_once_and_of_old_failures(kernel: Kernel) -> None:
    kernel.run(
        LABEL.format("1 / row")
        + """
from durable.cluster import LocalCluster
cluster = LocalCluster(1, app=[one, label], cluster_name="notices", secret_key="0123456789abcdef0123456789abcdef")
await cluster.start()
runtime = durable.connect(str(cluster.address("node-1")), cluster_name="notices", secret_key="0123456789abcdef0123456789abcdef")"""
    )
    cell = "await progress(runtime.submit_many(one, {'a': 0, 'b': 1}), return_exceptions=True);"
    try:
        first = kernel.run(cell)
        second = kernel.run(cell)
    finally:
        kernel.run("runtime.close(); await cluster.close()")
    assert [notice[:27] for notice in first.notices] == ["one runs in another process"]
    assert [notice[:23] for notice in second.notices] == ["'a' failed a moment ago"]


@skip_marks.posix
def test_folder_that_was_replaced_while_open_is_refused_at_once(kernel: Kernel) -> None:
    kernel.run("first = durable.open(store).start(); shutil.rmtree(store); os.mkdir(store)")
    assert "was deleted, moved or replaced while" in kernel.run("durable.open(store).start()", may_raise=True).error
    kernel.run("first.close()", may_raise=True)
