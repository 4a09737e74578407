"""An execution hears why another has failed."""

from __future__ import annotations

from durable.engine.messages.other_executions import failure_of
from durable.journal.entries import Failure, Status


def test_a_parent_hears_of_an_error_whose_class_only_the_node_of_its_child_has() -> None:
    why = Failure("only_there", "Gone", "for ever", rebuildable=True)
    error = failure_of("child 'child'", Status.FAILED, why)
    assert error.message == "child 'child' failed: only_there.Gone: for ever"
    assert error.cause is not None
    assert error.cause.message == "only_there.Gone: for ever"
