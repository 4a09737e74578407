"""Trial replays, which tell `durable.runtime.saga_waits` what the code would do. They record nothing and run no function.

A held event came before the results that it has waited for, and that order stands unless the code needs a result to register a
compensation. A result goes first if the code then registers one, shows nothing to the outside, and still hears of the event and
rolls the same sagas back. There are two exceptions, and both keep a saga from ending half undone:

- If the code registers the compensation and leaves the block, the saga may complete in spite of a failure.
- A committed transaction goes first whatever follows, unless its compensation was registered before it.

After a function's result, code that leaves the block would hear of a cancel too late to undo anything. So that saga is *kept open*:
it waits once more at the end of its block. The journal says so with `CANCEL_FOLLOWS`, which stands before the result.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass, field
from functools import partial

from durable.journal.entries import CANCEL, Completion, EntryType, Start
from durable.runtime.execution import Execution
from durable.runtime.operations import Answer
from durable.workflows.machine import Pending, WorkflowMachine, is_attached_child
from durable.workflows.operation import Operation
from durable.workflows.replayer import replay_registered


@dataclass(slots=True)
class Trial:
    """The outcome of a replay that applies some results before the event. Results are identified by their sequence numbers."""

    registering: set[int] = field(default_factory=set)
    """After these, the code registers a compensation."""
    completing: set[int] = field(default_factory=set)
    """After these, a saga around the step is complete."""
    raising: set[int] = field(default_factory=set)
    """After these, a saga begins to roll back."""
    visible: set[int] = field(default_factory=set)
    """After these, the code does something that the event does not take back, such as sending a message."""
    covered: set[int] = field(default_factory=set)
    """The event alone would run a compensation that was registered for each of these steps before it began."""
    open_sagas: dict[int, list[int]] = field(default_factory=dict)
    """For each result: the `SagaScope.index` of the open sagas around its step, outermost first."""
    extended_sagas: set[int] = field(default_factory=set)
    """The `SagaScope.index` of each saga that gets a compensation."""
    completed_sagas: set[int] = field(default_factory=set)
    """The `SagaScope.index` of each saga that is complete before the event."""
    kept_open: set[int] = field(default_factory=set)
    """The `Sagas.kept_open` with which this order was tried."""
    is_harmless: bool = False
    """Whether this order is allowed."""


def choose(
    execution: Execution, results: list[Answer], event: Answer, commits: set[int], failed_sagas: set[int]
) -> tuple[list[Answer], Trial]:
    """Return the results that go before the event, in order, and the trial of all results. Raises what a replay raises.

    ``commits`` are the transactions among their steps. ``failed_sagas`` has the `SagaScope.index` of each saga that the event
    alone rolls back.
    """
    try_order = partial(_try_order, execution, event, commits, failed_sagas)
    trial = try_order(results, kept_open=set())
    if trial.raising and len(results) > 1:  # a compensation that is registered during the rollback would never run
        results = sorted(results, key=lambda result: result.sequence_number in trial.raising)
        trial = try_order(results, kept_open=set())
    if event.sequence_number == CANCEL and (kept_open := _sagas_to_keep_open(trial, commits)):
        first_trial = trial
        trial = try_order(results, kept_open)
        if trial.registering != first_trial.registering:  # an inner saga has to end, since its compensation follows its block
            trial = try_order(results, kept_open & first_trial.extended_sagas)
    if trial.registering and trial.is_harmless:
        return results, trial
    required_numbers = commits - (trial.covered - trial.registering)
    useful_numbers = required_numbers | (trial.registering - trial.visible)
    if len(required_numbers) < len(useful_numbers) < len(results):  # one branch must not cost the others their compensations
        useful_results = [result for result in results if result.sequence_number in useful_numbers]
        if try_order(useful_results, trial.kept_open).is_harmless:
            return useful_results, trial
    return [result for result in results if result.sequence_number in required_numbers], trial


def _sagas_to_keep_open(trial: Trial, commits: set[int]) -> set[int]:
    """Return the sagas that would complete although a function's result brings a compensation. Nested sagas are judged together.
    They still complete if they hold a commit without a compensation, which a rollback would leave standing."""
    outermost_sagas = {number: indices[0] for number, indices in trial.open_sagas.items() if indices}
    compensated_functions = trial.registering - commits
    uncompensated_commits = commits - trial.registering - trial.covered
    undoable_sagas = {outermost_sagas.get(number) for number in compensated_functions}
    undoable_sagas -= {outermost_sagas.get(number) for number in uncompensated_commits}
    indices = set()
    for number, outermost_saga in outermost_sagas.items():
        if outermost_saga in undoable_sagas:
            indices.update(trial.open_sagas[number])
    return indices & trial.completed_sagas


def doomed_children(execution: Execution) -> set[int]:
    """Return the children that are cancelled as soon as the compensations have run. Raises what a replay raises."""
    with closing(_replay(execution)) as machine:
        saga_count = machine.sagas.entered_count
        while numbers := machine.pending_operations.keys() & machine.sagas.by_compensation.keys():
            compensation = machine.pending_operations[min(numbers)]
            assert isinstance(compensation, Operation)
            compensation.checked_result = b"null", None  # whatever its type, because a saga ignores the result
            machine.apply(Completion(compensation.sequence_number, b"null", machine.now_ms))
            if machine.divergence is not None or machine.sagas.entered_count > saga_count:  # a loop of sagas may be endless
                break
        return {child.sequence_number for child in machine.abandoned_operations if is_attached_child(child)}


def _replay(execution: Execution) -> WorkflowMachine:
    node = execution.node
    rows = node.storage.rows(execution.workflow_id, execution.incarnation, execution.run)
    assert isinstance(rows[0], Start)
    machine = replay_registered(rows[0], rows, execution.workflow_id, execution.now_ms(), node.config.value_bytes_max)
    machine.is_replaying = True  # keeps `ctx.logger` silent
    return machine


def is_cancel_or_failure(event: Answer) -> bool:
    return event.sequence_number == CANCEL or event.error is not None


def _try_order(
    execution: Execution, event: Answer, commits: set[int], failed_sagas: set[int], results: list[Answer], kept_open: set[int]
) -> Trial:
    trial = Trial(kept_open=kept_open)
    now_ms = execution.now_ms()
    with closing(_replay(execution)) as machine:
        sagas = machine.sagas
        sagas.newly_failed = []
        sagas.kept_open |= kept_open
        commands_by_step = {}
        for result in results:
            number = result.sequence_number
            open_sagas = [saga for saga in sagas.by_step.get(number, ()) if not saga.has_ended]
            trial.open_sagas[number] = [saga.index for saga in open_sagas]
            if open_sagas and open_sagas[-1].index in failed_sagas and number in open_sagas[-1].covered_numbers:
                trial.covered.add(number)
            counts_before = {saga: saga.compensation_count for saga in open_sagas}
            failed_count = len(sagas.newly_failed)
            machine.apply(Completion(number, result.output_json, now_ms))
            if len(sagas.newly_failed) > failed_count:
                trial.raising.add(number)
            commands_by_step[number] = machine.take_commands()
            if extended_sagas := {saga.index for saga in open_sagas if saga.compensation_count > counts_before[saga]}:
                trial.extended_sagas |= extended_sagas
                trial.registering.add(number)
            if open_sagas and open_sagas[-1].has_ended and open_sagas[-1] not in sagas.newly_failed:
                trial.completing.add(number)
                trial.completed_sagas.update(saga.index for saga in open_sagas if saga.has_ended)
        is_heard = event.sequence_number == CANCEL or event.sequence_number in machine.pending_operations
        machine.apply(Completion(event.sequence_number, event.output_json, now_ms, event.error))
        for number, commands in commands_by_step.items():
            if any(_is_visible(machine, command.entry_type, operation, event) for command, operation in commands):
                trial.visible.add(number)
        may_complete = (trial.registering | commits) - trial.covered if is_cancel_or_failure(event) else set()
        ends_same_sagas = failed_sagas <= trial.completed_sagas | _failing_sagas(machine)
        trial.is_harmless = is_heard and ends_same_sagas and trial.completing <= may_complete and not trial.visible
    return trial


def _failing_sagas(machine: WorkflowMachine) -> set[int]:
    """Return the sagas that have begun to roll back, and those around a rollback, which the exception reaches afterwards."""
    sagas = machine.sagas
    failing_sagas = list(sagas.newly_failed)
    for number, saga in sagas.by_compensation.items():
        if saga in sagas.newly_failed:
            failing_sagas += sagas.by_step.get(number, ())
    return {saga.index for saga in failing_sagas}


def _is_visible(machine: WorkflowMachine, entry_type: EntryType, operation: Pending | None, event: Answer) -> bool:
    """Whether a command that was made just before the event takes effect all the same."""
    if operation is not None and is_attached_child(operation):  # see `operations.mark_cancelled_starts`
        return event.sequence_number != CANCEL or operation not in machine.abandoned_operations
    if operation is not None and entry_type in (EntryType.CALL, EntryType.SIDE_EFFECT):
        number = operation.sequence_number
        is_postponed = any(saga.is_rolling_back for saga in machine.sagas.by_step.get(number, ()))
        return number in machine.pending_operations and not is_postponed
    return entry_type in (EntryType.SEND, EntryType.CHILD, EntryType.STOP, EntryType.REPLY)
