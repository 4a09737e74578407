"""Registering a workflow survives trouble elsewhere."""

from __future__ import annotations

import ast
import asyncio
from typing import Any

import pytest
from support.memory_nodes import open_node

from durable import workflow
from durable.workflows.registry import REGISTRY


def test_registering_survives_an_error_while_parsing_the_source(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: Any, **__: Any) -> Any:
        raise SystemError("AST constructor recursion depth mismatch")

    monkeypatch.setattr(ast, "parse", broken)

    @workflow("unit-registered")
    async def registered(ctx: Any) -> None: ...

    assert REGISTRY.workflow("unit-registered") is registered


def test_a_node_whose_loop_is_gone_does_not_keep_others_from_registering() -> None:
    async def leave() -> Any:
        runtime = await open_node()
        runtime._engine.late_code._waiting_ids_by_workflow["unit-stuck"] = {"w": None}
        return runtime

    runtime = asyncio.run(leave())

    @workflow("unit-stuck")
    async def stuck(ctx: Any) -> None: ...

    assert REGISTRY.workflow("unit-stuck") is stuck
    assert runtime is not None
