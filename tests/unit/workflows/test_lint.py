"""A certain mistake in a workflow is refused with its edit, and a likely one gets a warning where the author can see it."""

from __future__ import annotations

import asyncio
import functools
import os
import random
import re
import runpy
import secrets
import textwrap
import time
from pathlib import Path
from typing import Any

import pytest
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable import RetryPolicy, workflow
from durable.workflows.lint import DeterminismWarning, check


def test_a_warning_points_at_the_line_of_the_author() -> None:
    with pytest.warns(DeterminismWarning, match=r"time\.time") as caught:

        @workflow
        async def bare(ctx: Any) -> float:
            return time.time()

        @workflow("core-named")
        async def named(ctx: Any) -> float:
            return time.time()

    assert [Path(warning.filename).name for warning in caught] == [Path(__file__).name] * 2


def test_lint_suggests_ctx_call_for_secrets_and_ctx_random_otherwise() -> None:
    """What `ctx.random` gives can be computed from an idempotency key, which others are told."""
    with pytest.warns(DeterminismWarning) as caught:

        @workflow
        async def draws(ctx: Any) -> list[Any]:
            return [secrets.token_hex(), os.urandom(8), random.random()]

    said = sorted(str(warning.message) for warning in caught)
    assert ["ctx.random" in one for one in said] == ["random.random" in one for one in said]
    assert sum("ctx.call" in one for one in said) == 2


def test_lint_allows_nondeterminism_inside_a_side_effect() -> None:
    with pytest.warns(DeterminismWarning) as caught:

        @workflow
        async def careful(ctx: Any) -> list[Any]:
            def draw() -> float:
                return random.random()

            drawn = await ctx.side_effect("draw", draw)
            at = await ctx.side_effect("look", fn=lambda: time.time())
            return [drawn, at, await ctx.side_effect("too-early", time.monotonic())]

    assert ["time.monotonic" in str(warning.message) for warning in caught] == [True]


PRELUDE = """\
import durable
from durable import RetryPolicy
THRICE = RetryPolicy(max_attempts=3)
pay = durable.function("lint-pay", once=True)(lambda: None)
post = durable.function("lint-post", once=True)(lambda retry=None: None)
look = durable.function("lint-look")(lambda: None)
"""


def defined(body: str, folder: Path) -> Any:
    (folder / "app.py").write_text(PRELUDE + "async def order(c):\n" + textwrap.indent(body, "    "))
    return runpy.run_path(str(folder / "app.py"))["order"]


def warnings_about(body: str, folder: Path) -> list[str]:
    return check(defined(body, folder))


@pytest.mark.parametrize(
    "body",
    [
        "if c.receive('approval'): pass",
        "while x and not c.call(f): pass",
        "if ok := c.call(f): pass",
        "ok = c.call(f); assert ok",
        "ok = c.receive('approval'); assert ok; ok = False",
        "x = c.call(f) == wanted",
        "await c.call(g, price=c.call(f))",
        "await c.call(f)['price']",
        "x = c.call(f).price",
        "total += c.call(f)",
        "a, b = c.call(f)",
        "for x in c.call(f): pass",
        "return c.start(child)",
        "return {'price': c.call(f)}",
        "c.receive('approval')",
        "c.call(f)",
        "c.sleep(60)",
        "c.side_effect('note', f)",
        "[c.call(f, n) for n in range(3)]",
        "x and c.call(f)",
        "async with c.saga() as s: assert s.call(f, undo=g)",
    ],
)
def test_an_operation_that_is_dropped_or_used_as_its_result_is_refused(body: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match=r"^workflow 'order', line 8: .* lacks its `await`"):
        warnings_about(body, tmp_path)


@pytest.mark.parametrize(
    "body",
    [
        "ok = c.call(f); note(ok); assert ok",
        "ok = c.call(f); await ok; assert ok",
        "mail = None\nif not mail: mail = c.call(f)",
        "x = c.call(f); print(f'{x}')",
        "winner = c.first(a=c.sleep(1)); x = winner.name",
        "ok = c.receive('approval')",
        "print(c.start(child))",
        "for c in clients: c.call(f)",
        "def note(c): c.state['a'].append(1)",
        "with other.saga() as s: s.call(f)",
        "global ok; ok = c.call(f); assert ok",
        "def on_done(operation): c.call(f)",
    ],
)
def test_a_likely_mistake_gets_only_a_warning(body: str, tmp_path: Path) -> None:
    assert len(warnings_about(body, tmp_path)) == 1


@pytest.mark.parametrize(
    "body",
    [
        "if await c.receive('approval'): pass",
        "await gather(*[c.call(f, n) for n in range(3)])",
        "await c.first(a=c.call(f), b=c.sleep(1))",
        "await (c.call(f) if x else c.call(g))",
        "timer = None\nif x: timer = c.sleep(1)\nif timer: await timer",
        "early = None\nif x: early = c.receive('go')\nawait (early or c.receive('go'))",
        "a = c.call(f); done, _ = await wait([a]); print(a, a in done, a.result())",
        "return c.start(child, detached=True).workflow_id",
        "def begin(): return c.call(f)",
        "jobs += [c.call(f)]",
        "c.send('other', 'news')",
        "[c.start(child, n) for n in range(3)]",
        "_ = c.receive('approval')",
        "_unawaited = c.receive('approval')",
        "if match.start(): pass",
        "x = c.state['a'].pop()",
        "c.state['n'] += 1",
        "c.state['a'] += [1]",
        "del c.state['a']",
        "c.state.pop('a'); c.state.update(a=1); c.state.setdefault('a', [])",
        "items = c.state['a']; items.append(1); print(items)",
        "c.state.get('a', items).append(1)",
        "totals[c.state['a']] = 1",
        "totals[c.state['a']].append(1)",
        "other.state['a'].append(1)",
        "await c.call(look, retry=THRICE)",
        "await c.call(pay, retry=RetryPolicy(max_attempts=1, deadline=60))",
        "await c.call(pay, retry=RetryPolicy(retry_if=is_refused))",
        "await c.call(post, retry=3)",
        "pay = look; await c.call(pay, retry=THRICE)",
    ],
)
def test_a_right_program_is_not_reported(body: str, tmp_path: Path) -> None:
    assert warnings_about(body, tmp_path) == []


@pytest.mark.parametrize(
    "body",
    [
        "c.state['a'].append(1)",
        "c.state['a'].pop()",
        "c.state[keys[0]]['b'].sort()",
        "c.state['a']['b'] = 1",
        "c.state['a']['b'] += 1",
        "del c.state['a'][0]",
        "c.state.setdefault('a', []).append(1)",
        "c.state.get('a', {}).update(b=1)",
        "c.state.get('basket', type=Basket).total = 3",
    ],
)
def test_a_change_inside_a_value_of_the_state_is_refused(body: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match=r"line 8: .* changes a copy"):
        warnings_about(body, tmp_path)


@pytest.mark.parametrize("change", ["paid.append(1)", "paid['a'] = 1; paid.update(b=2)"])
def test_a_copy_from_the_state_that_is_only_changed_is_refused(change: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match=r"line 8: .* makes a copy.* write `c.state\['paid'\] = paid`"):
        warnings_about(f"paid = c.state['paid']; {change}", tmp_path)


@pytest.mark.parametrize("use", ["c.state['paid'] = paid", "return paid", "return lambda: paid"])
def test_a_copy_from_the_state_that_is_used_after_its_change_is_not_reported(use: str, tmp_path: Path) -> None:
    assert warnings_about(f"paid = c.state['paid']; paid.append(1); {use}", tmp_path) == []


@pytest.mark.parametrize("policy", ["THRICE", "RetryPolicy()", "durable.RetryPolicy(max_attempts=2)"])
def test_a_call_whose_policy_would_repeat_a_function_with_once_is_refused(policy: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match="line 8: function 'lint-pay' has once=True"):
        warnings_about(f"await c.call(pay, retry={policy})", tmp_path)


@pytest.mark.parametrize("policy", [RetryPolicy(), RetryPolicy(max_attempts=2, no_retry=(OSError,))])
def test_a_function_with_once_is_refused_a_policy_that_would_repeat_it(policy: RetryPolicy) -> None:
    with pytest.raises(ValueError, match=r"once=True.*retry_if"):
        durable.function("lint-refused", once=True, retry=policy)(lambda: None)


@pytest.mark.parametrize(("retry_if", "attempt_count"), [(None, 1), (lambda _: True, 3)])
@in_virtual_time
async def test_once_holds_against_a_policy_that_only_the_run_shows(retry_if: Any, attempt_count: int) -> None:
    attempts = []

    @durable.function("lint-read-card", once=True)
    async def read_card() -> None:
        attempts.append(1)
        raise ConnectionError("the answer was lost")

    @workflow
    async def sell(ctx: Any) -> None:
        await ctx.call("lint-read-card", retry=RetryPolicy(max_attempts=3, retry_if=retry_if))

    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.WorkflowFailed, match="the answer was lost"):
            await (await runtime.submit(sell))
    assert len(attempts) == attempt_count


@in_virtual_time
async def test_once_keeps_the_deadline_of_a_policy_that_only_the_run_shows() -> None:
    @durable.function("lint-busy-bank", once=True)
    async def charge() -> None:
        raise durable.TryAgain(after=60)

    @workflow
    async def sell(ctx: Any) -> None:
        await ctx.call("lint-busy-bank", retry=RetryPolicy(deadline=300))

    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.WorkflowFailed, match="TryAgain"):
            await (await runtime.submit(sell)).result(3600)


@pytest.mark.parametrize(("attempts_max", "outcome"), [(3, "paid"), (2, "refused")])
@in_virtual_time
async def test_once_keeps_its_safe_retries_within_a_policy_that_only_the_run_shows(attempts_max: int, outcome: str) -> None:
    refusals = [ConnectionRefusedError(), ConnectionRefusedError()]

    @durable.function("lint-down-bank", once=True, retry=RetryPolicy(retry_if=lambda error: type(error) is ConnectionRefusedError))
    async def charge() -> str:
        if refusals:
            raise refusals.pop()
        return "paid"

    @workflow
    async def sell(ctx: Any) -> Any:
        try:
            return await ctx.call("lint-down-bank", retry=RetryPolicy(max_attempts=attempts_max))
        except ConnectionRefusedError:
            return "refused"

    async with durable.open("memory:") as runtime:
        assert await (await runtime.submit(sell)) == outcome


@pytest.mark.parametrize("body", ["def on_done(operation): c.call(f)", "sorted(x, key=lambda n: -c.call(f, n))"])
def test_a_function_that_cannot_await_is_not_told_to(body: str, tmp_path: Path) -> None:
    [warning] = warnings_about(body, tmp_path)
    assert "await c.call" not in warning


@pytest.mark.parametrize(
    ("body", "advice"),
    [
        ("c.state['a'].append(await c.call(f))", "First compute `await c.call(f)`"),
        ("c.state[await c.receive('key')].append(1)", "First compute `await c.receive('key')`"),
        ("c.state['a'].append(await c.call(f) if due else 0)", "First compute `await c.call(f) if due else 0`"),
        ("c.state['a'].extend([await c.call(f, n) for n in x])", "First compute `[await c.call(f, n) for n in x]`"),
        ("c.state[next(keys)].append(1)", "First compute `next(keys)`"),
        ("x = sum(n for n in x if c.call(f, n))", "a list comprehension"),
    ],
)
def test_the_message_names_the_step_that_must_come_before_the_edit(body: str, advice: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError, match=re.escape(advice)):
        warnings_about(body, tmp_path)


@pytest.mark.parametrize("mistake", ["assert c.receive('ok')", "c.state['a'].append(1)"])
def test_each_edit_has_its_own_patch_id(mistake: str, tmp_path: Path) -> None:
    with pytest.raises(TypeError) as refusal:
        warnings_about(f"{mistake}; {mistake}\n{mistake}", tmp_path)
    assert len(set(re.findall(r'patched\("(.*?)"', str(refusal.value)))) == 3


def test_a_workflow_without_source_is_not_checked() -> None:
    names: dict[str, Any] = {}
    exec("async def order(ctx): ctx.sleep(1)", names)
    assert check(names["order"]) == []


def test_the_first_parameter_under_another_decorator_may_not_be_the_context(tmp_path: Path) -> None:
    @functools.wraps(defined("c.call('ping')", tmp_path))
    async def with_client(ctx: Any) -> None: ...

    assert len(check(with_client)) == 1


@pytest.mark.parametrize(
    ("mistake", "edit"),
    [
        ("c.sleep(5)", "_unawaited = c.sleep(5)"),
        ("assert c.receive('ok')", "assert (await c.receive('ok') if c.patched(\"await\") else c.receive('ok'))"),
        (
            "c.state['a'].append(2)",
            "changed = c.state['a']\nchanged.append(2)\nif c.patched(\"assign\"):\n    c.state['a'] = changed",
        ),
    ],
)
@in_virtual_time
async def test_the_edit_in_the_message_fits_an_open_journal(
    mistake: str, edit: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = "c.state['a'] = [1]\n{}\nawait c.call(look)\nreturn await c.receive('go')"
    with pytest.raises(TypeError) as refusal:
        warnings_about(program.format(mistake), tmp_path)
    message = re.sub(r'-[0-9a-f]{8}"', '"', str(refusal.value))
    assert all(line.removeprefix("assert ").strip() in message for line in edit.split("\n"))
    async with await open_node(park_after=0) as runtime:
        with monkeypatch.context() as earlier_release:
            earlier_release.setattr("durable.workflows.lint.check", lambda _: [])
            handle = await runtime.submit(workflow("lint-order")(defined(program.format(mistake), tmp_path)))
        await asyncio.sleep(60)
        workflow("lint-order")(defined(program.format(edit), tmp_path))
        await handle.send("go", "done")
        assert await handle == "done"
