"""Lets the sagas of releases before 0.13 reach a right end, and stops new runs that use `Saga.on_rollback`.

`Saga.on_rollback` registers a compensation without its step. If it comes after a call that gets no result, the call is not
undone. So a run *stops*, as DIVERGED, until its code is changed to `Saga.call`:

- a new run stops before it makes such a call, or at `Saga.on_rollback` itself;
- an older run stops only when it is about to continue without the result of such a call.

Only the source says whether `Saga.on_rollback` comes after a call. That is a guess, and it errs towards stopping.
"""

from __future__ import annotations

import dis
import inspect
import logging
import sys
from collections.abc import Set
from itertools import pairwise
from types import CodeType, FrameType, FunctionType
from typing import TYPE_CHECKING, Any

from durable.errors import ReplayError
from durable.journal.entries import EntryType
from durable.workflows.event_loop import Diverged, WorkflowLoop

if TYPE_CHECKING:
    from durable.workflows.machine import WorkflowMachine
    from durable.workflows.operation import Operation
    from durable.workflows.saga_scopes import SagaScope

log = logging.getLogger("durable")
UNDO_ALONE = "(undo alone)"
"""The PATCH with which an older run records that it undoes an abandoned step. Its input is the step's sequence number."""
_METHOD = "on_rollback"


class OldSagas:
    """The state of these checks for one run. Operations are given by their sequence numbers."""

    def __init__(self) -> None:
        self.kept_open: set[int] = set()
        """The `SagaScope.index` of each saga that waits for a cancel at the end of its block: see `CANCEL_FOLLOWS`."""
        self._listing_sagas: dict[int, list[SagaScope]] = {}
        """For each plain call or child: the sagas around it in which `Saga.on_rollback` had been called before."""
        self._exposed: dict[int, Operation[Any]] = {}
        """The plain calls and children after which `Saga.on_rollback` may come."""
        self._first_setback_at: int | None = None
        """How many commands there were at the first rollback or abandoned call. Up to there, `Saga.call` fits the journal."""
        self._recorded_undos: set[int] | None = None
        """The steps that have an `UNDO_ALONE` in the replayed journal; None until that is needed."""

    def add_work(self, operation: Operation[Any], sagas: tuple[SagaScope, ...]) -> None:
        """Note a plain call or child, before it is recorded. Its task has entered ``sagas``, and some may have ended."""
        number = operation.sequence_number
        for saga in sagas:
            undoes_own_step = saga.has_failed and operation.name in saga.listed_names
            if saga.listed_names and not undoes_own_step and sys.exception() is None:
                self._listing_sagas.setdefault(number, []).append(saga)
        block_frames = [saga.frame for saga in sagas if saga.frame is not None and not saga.has_failed]
        if operation.machine.start.has_strict_sagas:  # a new run does not take the old branch of a patch
            block_frames = [frame for frame in block_frames if "patched" not in frame.f_code.co_names]
        if block_frames and _may_reach_on_rollback(block_frames):
            self._exposed[number] = operation
            if number >= len(operation.machine.cursor.recorded_commands):
                stop_if_new(operation.machine)

    def may_be_undone(self, number: int) -> bool:
        """Whether a rollback has begun that may run a compensation for this call or child. It must then not begin."""
        return any(saga.has_failed for saga in self._listing_sagas.get(number, ()))

    def on_setback(self, machine: WorkflowMachine, numbers: Set[int]) -> None:
        """A saga rolls these operations back, or the code abandons them. Stop the run if one would not be undone."""
        cursor = machine.cursor
        if self._first_setback_at is None:
            self._first_setback_at = cursor.commands_made
        if cursor.has_unmade_commands:
            return
        for number in sorted(self._exposed.keys() & numbers):
            operation = self._exposed.pop(number)
            if operation.done() and not operation.cancelled() and operation.exception() is None:
                continue
            if self._first_setback_at == cursor.commands_made and not self.kept_open:
                machine.divergence = _request_for_edit(machine)
            elif not machine.is_replaying:  # no edit fits this journal, so a stop would be for ever
                problem = "has no result, so its saga undoes it only if on_rollback came before it"
                log.warning("%s (entry %d) of execution %r %s", operation.name, number, machine.workflow_id, problem)

    def undoes_alone(self, machine: WorkflowMachine, number: int) -> bool:
        """Whether the run undoes a step that it abandons now. It does, unless an older release has already gone on from here."""
        if machine.start.has_strict_sagas or not machine.cursor.has_unmade_commands:
            return True
        if self._recorded_undos is None:
            patches = (command for command in machine.cursor.recorded_commands if command.entry_type is EntryType.PATCH)
            self._recorded_undos = {int(patch.input_json) for patch in patches if patch.name == UNDO_ALONE}
        return number in self._recorded_undos


def stop_if_new(machine: WorkflowMachine) -> None:
    """Stop a run that began with release 0.13 or later. Its journal goes further only if an older worker has continued it."""
    if machine.start.has_strict_sagas and not machine.cursor.has_unmade_commands:
        machine.divergence = _request_for_edit(machine)
        raise Diverged


def _request_for_edit(machine: WorkflowMachine) -> ReplayError:
    return ReplayError(
        f"{machine.workflow.name} uses saga.on_rollback, which has been removed because it could leave a step standing. In place "
        "of `await ctx.call(charge, order)` and `saga.on_rollback(refund, order)`, write `await saga.call(charge, order, "
        "undo=refund)`; for a child, `saga.start`. Nothing is lost: the execution goes on with the changed code."
    )


def _may_reach_on_rollback(block_frames: list[FrameType]) -> bool:
    """In the functions with the sagas' blocks, only the lines from here on count. Their helpers may be called again."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame not in block_frames and frame.f_code is not WorkflowLoop.drain.__code__:
        if _calls_on_rollback(frame.f_code):
            return True
        frame = frame.f_back
    return any(_last_line_that_registers(frame) >= frame.f_lineno for frame in block_frames)


def _last_line_that_registers(frame: FrameType) -> int:
    """Return where the last call of `Saga.on_rollback` ends, or that of a plain function which calls it; 0 if there is none."""
    names = {name for name in frame.f_code.co_names if _is_registering_helper(frame.f_globals.get(name))}
    if _calls_on_rollback(frame.f_code):
        names.add(_METHOD)
    if not names:
        return 0
    positions = [(instruction.argval, instruction.positions) for instruction in dis.get_instructions(frame.f_code)]
    first_lines = {position.lineno for name, position in positions if position and isinstance(name, str) and name in names}
    return max((position.end_lineno or 0 for _, position in positions if position and position.lineno in first_lines), default=0)


def _is_registering_helper(value: Any) -> bool:
    """An async helper needs no search: it takes the step itself, and then has a frame of its own."""
    return type(value) is FunctionType and _calls_on_rollback(value.__code__) and not inspect.iscoroutinefunction(value)


def _calls_on_rollback(code: CodeType) -> bool:
    """A function of that name, or an attribute of a module, is the author's own."""
    return _METHOD in code.co_names and any(
        instruction.argval == _METHOD and instruction.opname in ("LOAD_METHOD", "LOAD_ATTR") and previous.opname != "LOAD_GLOBAL"
        for previous, instruction in pairwise(dis.get_instructions(code))
    )
