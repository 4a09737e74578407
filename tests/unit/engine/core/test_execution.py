"""An execution in memory, folded or not."""

from __future__ import annotations

from support.memory_nodes import in_virtual_time, open_node

from durable.engine.core.execution import _LAZY_CONTAINERS, Execution, Folded
from durable.journal.entries import Status, StatusRow


@in_virtual_time
async def test_an_execution_has_the_same_containers_whether_or_not_it_was_folded() -> None:
    row = StatusRow("order", Status.PENDING, b"01234567", 0, 0, 0, "here")
    async with await open_node() as node:
        plain, folded = (kind("order-1", row, node._engine) for kind in (Execution, Folded))
        folded.due_timer_keys.append(b"timer")
        assert not hasattr(folded, "inboxx")
        folded.unfold()
    assert type(folded) is Execution
    assert folded.due_timer_keys == [b"timer"]
    for execution in (plain, folded):
        assert {name: type(getattr(execution, name)) for name in _LAZY_CONTAINERS} == _LAZY_CONTAINERS
