"""A deploy that edits a prompt and a timeout: `durable replay` warns of it, and `ctx.values_may_change` repairs it."""

import json
import runpy
import subprocess
import sys

import pytest
from support.deployments import KINDS, PATIENCE_S, deployed, until

from durable import NodeConfig, Status

pytestmark = pytest.mark.slow
APP = """
import asyncio, contextlib, durable

@durable.function("edited-ask", limit=durable.Limit(at_once=1, key=lambda prompt: prompt))
async def ask(prompt: str) -> str:
    with open({ledger!r}, "a") as ledger:
        print(prompt, file=ledger)
    if prompt == "Hi slow":
        await asyncio.Event().wait()
    return prompt

@durable.workflow("edited-chat")
async def chat(ctx):
    print("this line must not spoil the JSON")
    with {block}:
        answer = await ctx.call(ask, f"{greeting} {{ctx.workflow_id}}")
        await ctx.receive("reply", timeout={timeout})
    return answer
"""


async def timers_of(deployment):
    """Return the ids of the executions that have a timer."""
    if deployment.schema:
        return {row[0] for row in deployment.schema.sql("select workflow_id from durable.rows where substr(key, 3, 1) = 't'")}
    engines = [worker._host.engine if deployment.kind == "cluster" else worker._engine for worker in deployment.workers]
    rows = [timer for engine in engines for partition in engine.ownerships for timer in engine.storage.timers(partition, 0, 2**64)]
    return {workflow_id for _, workflow_id, *_ in rows}


@pytest.mark.parametrize("store", KINDS)
def test_the_block_frees_the_executions_from_before_and_after_a_bad_deploy(store, tmp_path):
    app = tmp_path / "edited_app.py"
    ledger = tmp_path / "ledger"
    ledger.touch()

    def edit(greeting, timeout, block="contextlib.nullcontext()"):
        app.write_text(APP.format(greeting=greeting, timeout=timeout, block=block, ledger=str(ledger)))

    def deploy():
        deployment.stop()
        runpy.run_path(str(app), run_name=app.stem)
        deployment.start()

    def would_stop():
        where = "--seeds" if store == "cluster" else "--store", deployment.address
        command = [sys.executable, "-B", "-m", "durable", "replay", app.stem, "--json", *where]
        check = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        stopped_ids = sorted(each["workflow_id"] for each in json.loads(check.stdout))
        assert check.returncode == bool(stopped_ids), check.stderr
        return stopped_ids

    def begin_waiting(workflow_id):
        handle = deployment.client.submit("edited-chat", workflow_id=workflow_id)
        until(lambda: len(handle.journal()) == 3)

    def timers():
        return deployment.on_workers_loop(lambda _: timers_of(deployment))

    edit("Hi", 7_200)
    runpy.run_path(str(app), run_name=app.stem)
    with deployed(store, tmp_path / "store", NodeConfig(park_after=0.05)) as deployment:
        begin_waiting("asleep")
        begin_waiting("woken")
        deployment.client.submit("edited-chat", workflow_id="slow")
        until(lambda: "Hi slow" in ledger.read_text())
        assert would_stop() == []

        edit("Hello", 3_600)
        assert would_stop() == ["asleep", "slow", "woken"]
        deploy()
        deployment.client.handle("woken").send("reply")
        until(lambda: deployment.client.handle("woken").status() is Status.DIVERGED)
        begin_waiting("new")
        assert would_stop() == ["asleep", "slow", "woken"]
        assert {"asleep", "new"} <= timers()

        edit("Hello", 3_600, "ctx.values_may_change()")
        assert would_stop() == []
        deploy()
        for workflow_id in ("asleep", "slow", "new"):
            deployment.client.handle(workflow_id).send("reply")
        results = [deployment.client.handle(name).result(PATIENCE_S) for name in ("asleep", "woken", "slow", "new")]
        assert results == ["Hi asleep", "Hi woken", "Hello slow", "Hello new"]
        assert sorted(ledger.read_text().splitlines()) == sorted([*results, "Hi slow"])
        until(lambda: not timers())
