"""Two modules may use one name. What was handed over runs, also after a restart, and nothing changes its module in silence."""

from __future__ import annotations

import asyncio
import importlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest
from support.memory_nodes import asynchronous, open_node

import durable
from durable import Context, WorkflowAlreadyExists
from durable.workflows.registry import REGISTRY

MODULE = """
import durable

@durable.function
def pay(cents: int) -> str:
    return f"{place} {{cents}}"

@durable.function("pay-apart", executor="process")
def pay_apart(cents: int) -> str:
    return f"{place} {{cents}} apart"

@durable.workflow
async def process(ctx: durable.Context, cents: int) -> list[str]:
    first = await ctx.call(pay, cents)
    await ctx.receive("go")
    return [first, await ctx.call(pay, cents + 1)]

@durable.workflow
async def renews(ctx: durable.Context, runs: int) -> str:
    await ctx.receive("go")
    if runs:
        ctx.continue_as_new(runs - 1)
    return "{place}"

@durable.workflow
async def apart(ctx: durable.Context) -> str:
    return await ctx.call(pay_apart, 1)

@durable.workflow("a-name-of-one-workflow")
async def named(ctx: durable.Context) -> str:
    await ctx.receive("go")
    return "{place}"
"""
RUN = """
import asyncio, importlib, sys
import durable

modules = [importlib.import_module(name) for name in sys.argv[2].split(",")]

async def begin(runtime):
    for module in modules:
        for workflow, *given in ((module.process, 100), (module.named,)):
            handle = await runtime.submit(workflow, *given, workflow_id=f"{module.__name__}-{workflow.__name__}")
            while not any(entry.name == "go" for entry in await handle.journal()):
                await asyncio.sleep(0.01)

async def finish(runtime):
    for execution in sorted(await runtime.list(), key=lambda one: one.workflow_id):
        handle = runtime.handle(execution.workflow_id)
        await handle.send("go")
        print(execution.workflow_id, await handle.result(timeout=20))

async def main():
    async with durable.open("store") as runtime:
        await globals()[sys.argv[1]](runtime)

asyncio.run(main())
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for place in ("billing", "shipping"):
        (tmp_path / f"same_{place}.py").write_text(MODULE.format(place=place))
    (tmp_path / "run.py").write_text(RUN)
    return tmp_path


@pytest.fixture
def modules(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[ModuleType, ModuleType]]:
    monkeypatch.syspath_prepend(str(folder))
    others = {key: each for key, each in REGISTRY._definitions_by_kind_and_name.items() if key[1] not in ("process", "pay")}
    monkeypatch.setattr(REGISTRY, "_definitions_by_kind_and_name", others)  # other tests define these everyday names, too
    monkeypatch.setattr(REGISTRY, "workflows", dict(REGISTRY.workflows))
    monkeypatch.setattr(REGISTRY, "functions", dict(REGISTRY.functions))
    monkeypatch.setattr(REGISTRY, "_logged_warnings", set())
    names = ("same_billing", "same_shipping")
    yield tuple(importlib.import_module(name) for name in names)  # type: ignore[misc]
    for name in names:
        del sys.modules[name]


def run(folder: Path, *arguments: str, program: str = "run.py") -> tuple[list[str], str]:
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(Path(durable.__file__).parents[1]), str(folder)])}
    done = subprocess.run(
        [sys.executable, program, *arguments], cwd=folder, env=environment, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines(), done.stderr


@asynchronous
async def test_each_module_runs_its_own_code_also_when_parked(modules: tuple[ModuleType, ModuleType]) -> None:
    async with await open_node(park_after=0.0) as runtime:
        handles = [await runtime.submit(module.process, 100) for module in modules]
        while runtime.counts["in_memory"]:
            await asyncio.sleep(0.001)
        for handle in handles:
            await handle.send("go")
        assert [await handle.result(10) for handle in handles] == [
            ["billing 100", "billing 101"],
            ["shipping 100", "shipping 101"],
        ]


@asynchronous
async def test_a_next_run_a_child_and_a_fork_are_of_the_same_module(modules: tuple[ModuleType, ModuleType]) -> None:
    billing, _ = modules

    @durable.workflow("same-name-parent")
    async def parent(ctx: Context) -> str:
        child = ctx.start(billing.renews, 1)
        for _ in range(2):
            await child.send("go", None)
        return str(await child)

    async with await open_node(park_after=0.0) as runtime:
        assert await (await runtime.submit(parent)).result(10) == "billing"
        origin = await runtime.submit(billing.renews, 0, workflow_id="same-origin")
        fork = await origin.fork(0, force=True)
        await fork.send("go")
        assert await fork.result(10) == "billing"


@asynchronous
async def test_a_function_in_a_process_of_its_own_is_that_of_its_module(modules: tuple[ModuleType, ModuleType]) -> None:
    async with await open_node(park_after=0.0) as runtime:
        handles = [await runtime.submit(module.apart) for module in modules]
        assert [await handle.result(60) for handle in handles] == ["billing 1 apart", "shipping 1 apart"]


@asynchronous
async def test_id_used_by_one_modules_workflow_is_refused_to_its_namesake(modules: tuple[ModuleType, ModuleType]) -> None:
    billing, shipping = modules
    async with await open_node(park_after=0.0) as runtime:
        await runtime.submit(billing.process, 1, workflow_id="same")
        await runtime.submit(billing.process, 1, workflow_id="same")
        with pytest.raises(WorkflowAlreadyExists, match="from the module 'same_billing', not from 'same_shipping'"):
            await runtime.submit(shipping.process, 1, workflow_id="same")


@asynchronous
async def test_bare_name_resolves_to_the_last_module_and_the_log_names_both(
    modules: tuple[ModuleType, ModuleType], caplog: pytest.LogCaptureFixture
) -> None:
    async with await open_node(park_after=0.0) as runtime:
        for _ in range(2):
            handle = await runtime.submit("process", 100)
            await handle.send("go")
            assert await handle.result(10) == ["shipping 100", "shipping 101"]
    (line,) = [each for each in caplog.messages if "'process'" in each]
    assert "'same_shipping'" in line
    assert "'same_billing'" in line


def test_after_a_restart_the_order_of_the_imports_does_not_matter(folder: Path) -> None:
    run(folder, "begin", "same_billing,same_shipping")
    lines, told = run(folder, "finish", "same_shipping,same_billing")
    assert lines == [
        "same_billing-named billing",  # the last that was registered is the one of that name
        "same_billing-process ['billing 100', 'billing 101']",
        "same_shipping-named billing",
        "same_shipping-process ['shipping 100', 'shipping 101']",
    ]
    assert "'process'" not in told
    assert "'a-name-of-one-workflow' comes from the module 'same_billing', which registered it last, and not from 'same_sh" in told


def test_running_another_modules_code_is_logged(folder: Path) -> None:
    """As after a module was renamed."""
    run(folder, "begin", "same_billing")
    lines, told = run(folder, "finish", "same_shipping")
    assert lines[1] == "same_billing-process ['billing 100', 'shipping 101']"
    assert "'process' comes from the module 'same_shipping', which registered it last, and not from 'same_billing'" in told


def test_a_program_and_its_import_are_one_module(folder: Path) -> None:
    body = MODULE.format(place="program") + RUN.replace(
        'modules = [importlib.import_module(name) for name in sys.argv[2].split(",")]',
        "modules = [sys.modules[__name__]]\nhere = __name__ == '__main__'",
    ).replace("asyncio.run(main())", "if here: asyncio.run(main())").replace("{module.__name__}", "main")
    (folder / "same_program.py").write_text(body)
    run(folder, "begin", program="same_program.py")
    lines, told = run(folder, "finish", "same_program")
    assert lines[1] == "main-process ['program 100', 'program 101']"
    assert "registered it last" not in told


@asynchronous
async def test_reloaded_module_replaces_its_workflows_without_a_warning(
    modules: tuple[ModuleType, ModuleType], folder: Path, caplog: pytest.LogCaptureFixture
) -> None:
    billing, _ = modules
    async with await open_node(park_after=0.0) as runtime:
        before = billing.process
        handle = await runtime.submit(before, 100)
        while runtime.counts["in_memory"]:
            await asyncio.sleep(0.001)
        (folder / "same_billing.py").write_text(MODULE.format(place="newer billing"))
        importlib.invalidate_caches()
        importlib.reload(billing)
        await handle.send("go")
        assert await handle.result(10) == ["billing 100", "newer billing 101"]
        other = await runtime.submit(before, 100)
        await other.send("go")
        assert await other.result(10) == ["newer billing 100", "newer billing 101"]
    assert not [each for each in caplog.messages if "registered it last" in each]


def of_region(region: str) -> durable.Workflow[None, str]:
    @durable.workflow
    async def sells(ctx: Context) -> str:
        return region

    return sells


class Cakes:
    @durable.workflow
    @staticmethod
    async def bakes(ctx: Context) -> str:
        return "cake"


class Bread:
    @durable.workflow
    @staticmethod
    async def bakes(ctx: Context) -> str:
        return "bread"


@asynchronous
async def test_workflow_replaced_by_a_namesake_in_its_own_module_is_refused() -> None:
    europe = of_region("Europe")
    america = of_region("America")
    async with await open_node() as runtime:
        for replaced, found in ((europe, america), (Cakes.bakes, Bread.bakes)):
            with pytest.raises(durable.NotRegistered, match=r"has registered another workflow .* Give each a name of its own"):
                await runtime.submit(replaced)
            assert await (await runtime.submit(found)).result(timeout=5) in ("America", "bread")


@asynchronous
async def test_rerun_definition_replaces_the_first_without_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    names = {"durable": durable, "__name__": "a_notebook"}
    cells = []
    for place in ("old", "new"):
        exec(f"@durable.workflow\nasync def cell(ctx):\n    return '{place}'", names)
        cells.append(names["cell"])
    async with await open_node() as runtime:
        assert [await (await runtime.submit(cell)).result(timeout=5) for cell in cells] == ["new", "new"]  # type: ignore[call-overload]
    assert not caplog.messages
