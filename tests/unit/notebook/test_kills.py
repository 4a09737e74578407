"""`kill_everywhere` kills real processes at exact moments, labels each kill truly, and refuses what it cannot place."""

import asyncio
import os
import re
import sys
import threading
from contextlib import closing, suppress
from pathlib import Path

import cloudpickle
import pytest
from support import skip_marks
from support.kernels import Kernel

import durable
from durable import Context, RetryPolicy, current_call, notebook
from durable.notebook import kills
from durable.notebook.playground import child_process, temp_folders
from durable.notebook.playground import worker as worker_module
from durable.testing import Send

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True, scope="module")
def as_in_a_notebook():
    here = sys.modules[__name__]
    cloudpickle.register_pickle_by_value(here)
    yield
    cloudpickle.unregister_pickle_by_value(here)


def append(folder, workflow_id, word):
    with Path(folder, workflow_id).open("a") as ledger:
        ledger.write(word)
    return word


@durable.function
def write_in_a_thread(folder: str, word: str) -> str:
    return append(folder, current_call().workflow_id, word)


@durable.function
async def write(folder: str, word: str) -> str:
    current_call().heartbeat(word)
    await asyncio.sleep(0.01)
    return append(folder, current_call().workflow_id, word)


@durable.function(once=True, limit=durable.Limit(at_once=1))
def write_once(folder: str, word: str) -> str:
    return append(folder, current_call().workflow_id, word)


def killed_everywhere(workflow, folder, **options):
    async def ledger(workflow_id):
        path = folder / workflow_id
        return path.read_text() if path.exists() else ""

    return asyncio.run(notebook.kill_everywhere(workflow, str(folder), look=ledger, **options))


@durable.workflow("kills-mixed")
async def mixed(ctx: Context, folder: str) -> str:
    workflow_id = ctx.workflow_id
    ctx.state["write"] = "a key with a function's name"
    first = await ctx.call(write_in_a_thread, folder, "a")
    await ctx.sleep(0.05)
    second = await ctx.side_effect("note", lambda: append(folder, workflow_id, "b"))
    ctx.checkpoint(second)
    third = await asyncio.wait_for(ctx.call(write, folder, "c"), 600)
    await asyncio.wait_for(ctx.sleep(0.01), 600)
    return first + second + third


@pytest.fixture(params=[False, True], ids=["processes", "simulated"])
def both_kinds_of_kill(request, monkeypatch):
    monkeypatch.setattr(worker_module, "IN_BROWSER", request.param)
    monkeypatch.setattr(temp_folders, "IN_BROWSER", request.param)


@pytest.mark.usefixtures("both_kinds_of_kill")
def test_only_a_kill_inside_a_call_repeats_it(tmp_path):
    runs = killed_everywhere(mixed, tmp_path)
    assert [run.is_inside for run in runs] == [False, True] * 3
    assert [run.world_at_kill for run in runs] == ["", "a", "a", "ab", "ab", "abc"]
    assert [run.world for run in runs] == ["abc", "aabc", "abc", "abbc", "abc", "abcc"]
    assert [run.ran_twice for run in runs] == [[run.step] if run.is_inside else [] for run in runs]
    assert not any(run.journal_at_kill[run.step].completed for run in runs)
    assert {run.result for run in runs} == {"abc"}
    assert not child_process._running


@durable.workflow("kills-messages")
async def with_messages(ctx: Context, folder: str) -> None:
    await ctx.call(write_in_a_thread, folder, await ctx.receive("address", str))
    with suppress(TimeoutError):
        await ctx.receive("objection", timeout=0.01)
    await ctx.call(write, folder, await ctx.receive("approval", str, timeout=86_400))


@pytest.mark.usefixtures("both_kinds_of_kill")
def test_each_message_is_received_once_on_either_side_of_the_kill(tmp_path):
    runs = killed_everywhere(with_messages, tmp_path, sends=[Send("approval", "b"), ("address", "a"), ("unread", None)])
    assert [run.world_at_kill for run in runs] == ["", "a", "a", "ab"]
    assert [run.world for run in runs] == ["ab", "aab", "ab", "abb"]


@pytest.mark.parametrize(
    ("sends", "reason"),
    [
        ([("address", 12)], "was set aside: .*str"),
        ([Send("address", "a", after=60)], "has a delay.*crash_everywhere"),
        (("ab", "cd"), "list of pairs"),
    ],
)
def test_a_message_that_cannot_be_delivered_is_explained(tmp_path, sends, reason):
    with pytest.raises((TypeError, ValueError), match=reason):
        killed_everywhere(with_messages, tmp_path, sends=sends)


@durable.function(retry=RetryPolicy(initial_delay=0.001))
def flaky(folder: str) -> None:
    call = current_call()
    if append(folder, call.workflow_id, str(call.attempt)) == "1":
        raise ConnectionError


@durable.workflow("kills-retried")
async def retried(ctx: Context, folder: str) -> None:
    await ctx.call(flaky, folder)


@pytest.mark.usefixtures("both_kinds_of_kill")
def test_each_attempt_gets_its_kills_and_a_retry_is_not_called_a_repeat(tmp_path):
    runs = killed_everywhere(retried, tmp_path)
    assert [run.world_at_kill for run in runs] == ["", "1", "1", "12"]
    assert [run.world for run in runs] == ["12", "112", "12", "122"]
    assert [run.ran_twice for run in runs] == [[], [0], [], [0]]
    moments = re.findall("Killed (.*?) of", str(notebook.kill_steps(runs)))
    assert moments == ["before attempt 1", "inside attempt 1", "before attempt 2", "inside attempt 2"]
    pictures = [notebook.kill_steps([run]).html for run in runs]
    assert [picture.count(" #2</text>") for picture in pictures] == [1, 1, 1, 2]
    assert [picture.count("<title>✗ ConnectionError") for picture in pictures] == [1, 1, 1, 1]


@durable.workflow("kills-once")
async def only_once(ctx: Context, folder: str) -> str:
    return await ctx.call(write_once, folder, "a")


def test_a_function_with_once_never_runs_twice_and_the_caption_gives_its_error(tmp_path):
    before, inside = killed_everywhere(only_once, tmp_path)
    assert (before.world, inside.world) == ("", "a")
    assert before.ran_after == inside.ran_after == []
    assert "not run again" in notebook.kill_steps([inside]).html
    assert str(notebook.kill_steps([before, inside])).count("Ran twice: nothing. Failed with `OutcomeUnknown") == 2


def process_id():
    return os.getpid()


@durable.workflow("kills-not-deterministic")
async def not_deterministic(ctx: Context, folder: str) -> str:
    return await ctx.call(write, folder, str(process_id()))


def test_a_replay_that_diverges_is_the_result_of_its_run(tmp_path):
    runs = killed_everywhere(not_deterministic, tmp_path)
    assert [isinstance(run.result, durable.errors.ReplayError) for run in runs] == [True, True]
    assert "Failed with" in str(notebook.kill_steps(runs))


@durable.function
def open_account(folder: str) -> None:
    Path(folder, "account").mkdir()


@durable.function(timeout=0.05)
def dawdle() -> None:
    threading.Event().wait()


@durable.function(retry=RetryPolicy(initial_delay=600, max_delay=600))
def stumble() -> None:
    raise ConnectionError


@durable.function
async def hang() -> None:
    await asyncio.Event().wait()


@durable.function
def poll() -> None:
    raise durable.TryAgain(0.01)


@durable.workflow("kills-awkward")
async def awkward(ctx: Context, how: tuple[str, str]) -> None:
    kind, folder = how
    match kind:
        case "retry":
            await ctx.call(stumble)
        case "parallel":
            await ctx.call(write, folder, "a")
            await asyncio.gather(ctx.call(write, folder, "b"), ctx.call(hang))
        case "message":
            await ctx.receive("approval")
        case "message or a day":
            await ctx.receive("approval", timeout=86_400)
        case "polling":
            await ctx.call(poll)
        case "child":
            await ctx.start(only_once, folder)
        case "again":
            ctx.continue_as_new(how)
        case "given up":
            await asyncio.wait_for(ctx.call(hang), 0.05)
        case "many calls":
            while True:
                await ctx.call(write_in_a_thread, folder, "a")
        case "long sleep":
            await ctx.sleep(86_400)
        case "shorter the second time":
            await ctx.call(open_account, folder)
            await ctx.call(write, folder, "a")
        case "timeout":
            await ctx.call(dawdle)
        case "forgotten await":
            _ = ctx.call(hang)
        case "failure":
            raise KeyError("a typo")


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        ("retry", "more than 3 seconds in all, with the retry after ConnectionError.*crash_everywhere"),
        ("parallel", r"write\(.* and hang\(\) run side by side"),
        ("message", r"it waits for a message on 'approval'.* sends=\[\('approval', value\)\]\.$"),
        ("message or a day", "it waits for a message on 'approval'.*sends=.*crash_everywhere"),
        ("polling", r"poll\(\) raises TryAgain"),
        ("child", "it involves another execution, in kills-once"),
        ("again", "it continues as new"),
        ("given up", r"it stops waiting for hang\(\)"),
        ("many calls", f"it makes more than {kills.CALLS_MAX} calls"),
        ("long sleep", f"it sleeps for more than {kills.SLEEP_S_MAX} seconds"),
        ("shorter the second time", "a later run has ended before call 2, with .*FileExistsError"),
        ("timeout", r"it stops waiting for dawdle\(\)"),
        ("forgotten await", r"it ends without waiting for hang\(\)"),
        ("nothing", "it makes no call"),
    ],
)
def test_what_cannot_be_placed_is_refused_without_waiting_for_it(tmp_path, kind, reason):
    with pytest.raises(ValueError, match=reason):
        asyncio.run(notebook.kill_everywhere(awkward, (kind, str(tmp_path))))
    assert not child_process._running


def test_a_workflow_that_fails_before_its_first_call_raises_its_own_error(tmp_path):
    with pytest.raises(durable.WorkflowFailed, match="a typo"):
        asyncio.run(notebook.kill_everywhere(awkward, ("failure", str(tmp_path))))


def test_a_function_is_not_taken_for_a_workflow():
    with pytest.raises(TypeError, match=r"@durable\.workflow"):
        asyncio.run(notebook.kill_everywhere(write))


INTERRUPTED = """
import asyncio, os, time, durable
from durable.notebook import kill_everywhere

@durable.function
def take_for_ever() -> None:
    open("begun", "w").close()
    time.sleep(600)

@durable.workflow
async def slow(ctx):
    await ctx.call(take_for_ever)

async def announce():
    while not os.path.exists("begun"):
        await asyncio.sleep(0.01)
    print("it has begun", flush=True)

announcing = asyncio.create_task(announce())
await kill_everywhere(slow)
"""


@skip_marks.linux
def test_the_stop_button_ends_a_long_body_and_leaves_no_process(tmp_path):
    with closing(Kernel(tmp_path)) as kernel:
        # A worker's patience outlasts the test's, so only the button can end the cell.
        kernel.run("from durable.notebook import Worker; Worker._request.__kwdefaults__['timeout_s'] = 600")
        assert "CancelledError" in kernel.interrupt(INTERRUPTED, at="it has begun").error
        children = kernel.run("import psutil; print(psutil.Process().children())").printed
    assert children == "[]"
