"""The planted bugs: one small edit of the library each, by the promise that it breaks.

Replication's ten rules are also broken one by one in the simulator: see `support.replica_mutations` and `support.planted_bugs`.
"""

from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Bug(NamedTuple):
    promise: str
    description: str
    file: str
    """Below ``durable/``."""
    right: str
    """Text that occurs exactly once in that file."""
    wrong: str
    test: str
    """The test that must fail, below ``tests/``."""

    def planted_in(self, source: str) -> str:
        assert source.count(self.right) == 1, f"{self}: {self.file} has its text {source.count(self.right)} times"
        return source.replace(self.right, self.wrong)

    def __str__(self) -> str:
        return f"{self.promise}: {self.description}"


BUGS = [
    Bug(
        "write before act",
        "a function begins before its command is durable",
        "runtime/calls.py",
        "= operation\n        batch.effects.append((self.run, execution, operation))",
        "= operation\n        self._engine.loop.call_soon(self.run, execution, operation)",
        "unit/testing/test_crashes.py::test_the_table_says_how_often_each_body_ran",
    ),
    Bug(
        "write before act",
        "an envelope leaves before its row is durable",
        "runtime/operations.py",
        "batch.effects.append((execution.node.deliver, key, envelope))",
        "execution.node.loop.call_soon(execution.node.deliver, key, envelope)",
        "unit/runtime/test_promises.py::test_a_child_is_not_created_before_its_parents_step_is_durable",
    ),
    Bug(
        "write before act",
        "a request is answered before its rows are durable",
        "runtime/local_desk.py",
        "        await self._kept(self._engine.batches.barrier(partition), request_id)\n",
        "",
        "unit/runtime/test_promises.py::test_submit_send_and_result_wait_for_the_fsync[submit]",
    ),
    Bug(
        "write before act",
        "a result is given out before it is durable",
        "runtime/execution.py",
        "batch.effects.append((self.node.ended, self, row))",
        "self.node.ended(self, row)",
        "unit/runtime/test_promises.py::test_submit_send_and_result_wait_for_the_fsync[result]",
    ),
    Bug(
        "write before act",
        "the log of a folder skips the fsync",
        "storage/log.py",
        "self._syncer.start(lambda error: self._synced(group, error))",
        "self._synced(group, None)",
        "unit/runtime/test_promises.py::test_submit_send_and_result_wait_for_the_fsync[send]",
    ),
    Bug(
        "recorded once",
        "an answer is applied and not recorded",
        "runtime/execution.py",
        "            self.append(completion, batch)\n",
        "",
        "unit/testing/test_crashes.py::test_the_table_says_how_often_each_body_ran",
    ),
    Bug(
        "recorded once",
        "a function with once runs again after a crash",
        "runtime/calls.py",
        "elif operation.is_once:",
        "elif False:",
        "unit/runtime/test_call_states.py::test_an_unknown_outcome_needs_force_whatever_its_wording[restart]",
    ),
    Bug(
        "recorded once",
        "a retry repeats a function with once that may have happened",
        "journal/reopening.py",
        "if unknown and not force:",
        "if False:",
        "unit/runtime/test_retry_safely.py::test_a_once_call_that_may_have_happened_is_retried_only_by_force",
    ),
    Bug(
        "recorded once",
        "a transaction runs again although it has committed",
        "postgres/transactions.py",
        "returning xmax = 0, output",
        "returning true, output",
        "postgres/test_transactions.py::test_a_death_between_the_commit_and_the_journal_repeats_nothing",
    ),
    Bug(
        "recorded once",
        "attempts carry over into the next run",
        "runtime/execution.py",
        "        self.attempts.clear()\n",
        "",
        "unit/runtime/test_promises.py::test_each_run_counts_its_attempts_from_one",
    ),
    Bug(
        "changed code stops",
        "a replay accepts another command",
        "journal/replay.py",
        "return recorded.input_json == input_json and recorded.name == name and",
        "return",
        "semantics/test_divergence.py::test_a_change_is_reported_with_both_lines_and_undone_by_putting_the_code_back",
    ),
    Bug(
        "current reads",
        "a follower confirms the read of a replaced owner",
        "cluster/replication/reads.py",
        "                and replica.accepts(epoch)\n",
        "",
        "simulation/test_planted_in_worlds.py::test_the_same_worlds_hold_when_nothing_is_broken[owner wakes]",
    ),
    Bug(
        "current reads",
        "an owner confirms a read alone",
        "cluster/replication/reads.py",
        "if len(have) >= replica.quorum():",
        "if have:",
        "unit/replication/test_reads.py::test_an_owner_that_is_cut_off_confirms_nothing",
    ),
    Bug(
        "current reads",
        "the desk answers without a confirmation",
        "runtime/local_desk.py",
        "barrier(partition)\n        await self._engine.log.confirm(partition)",
        "barrier(partition)",
        "partitions/test_desk.py::test_an_overtaken_node_tells_nothing_of_what_it_cannot_know",
    ),
    Bug(
        "fences",
        "a replica follows a replaced owner",
        "cluster/replication/replica.py",
        "return epoch >= self.promised",
        "return True",
        "scenarios/test_scenarios.py::test_a_transcript_plays_as_written[09-a-zombie-is-refused]",
    ),
    Bug(
        "fences",
        "a replaced worker writes to a partition",
        "postgres/2.sql",
        "and session is distinct from s)",
        "and false)",
        "postgres/test_fence.py::test_a_group_is_refused_without_its_session_its_partition_or_its_predecessor",
    ),
    Bug(
        "fences",
        "a worker writes after its session has ended",
        "postgres/2.sql",
        "raise exception 'session % is over', s using errcode = 'DU001';",
        "return true;",
        "postgres/test_fence.py::test_a_group_is_refused_without_its_session_its_partition_or_its_predecessor",
    ),
    Bug(
        "fences",
        "a transaction commits in a later epoch",
        "postgres/transactions.py",
        "and epoch = %s and",
        "and epoch >= %s and",
        "postgres/test_transactions.py::test_a_worker_cannot_commit_in_a_later_epoch_of_its_partition",
    ),
    Bug(
        "fences",
        "a transaction commits after its worker was dismissed",
        "postgres/transactions.py",
        " and session is not null for share",
        " for share",
        "postgres/test_transactions.py::test_a_replaced_worker_cannot_commit",
    ),
    Bug(
        "fences",
        "a worker releases partitions before its log has drained",
        "postgres/assignment.py",
        "        await self._log.drained()\n        await self._connection.run(_RELEASE",
        "        await self._connection.run(_RELEASE",
        "postgres/test_fence.py::test_a_worker_releases_partitions_only_when_its_writes_have_committed",
    ),
    Bug(
        "limits",
        "one call too many runs at once",
        "runtime/limiting/limiter.py",
        ">= self.at_once:",
        "> self.at_once:",
        "unit/runtime/test_limiter.py::test_it_admits_a_ticket_exactly_when_there_is_room",
    ),
    Bug(
        "limits",
        "a rate ignores calls that are admitted and have not begun",
        "runtime/limiting/limiter.py",
        "room = most - len(lane.admitted)",
        "room = most",
        "unit/runtime/test_limiter.py::test_it_admits_a_ticket_exactly_when_there_is_room",
    ),
    Bug(
        "limits",
        "a restart forgets the windows",
        "runtime/limiting/of_calls.py",
        "self.now()) for at in begun)",
        "self.now()) for at in ())",
        "unit/runtime/test_limits.py::test_a_rate_holds_across_a_restart",
    ),
    Bug(
        "limits",
        "with two limits, the write before the body is skipped",
        "runtime/limiting/of_calls.py",
        "elif passed > 1 and sum(",
        "elif passed > 2 and sum(",
        "unit/runtime/test_promises.py::test_a_crash_in_the_first_line_of_a_body_uses_up_the_rate_of_an_earlier_limit",
    ),
    Bug(
        "limits",
        "a new owner forgets who has a place",
        "runtime/limiting/owner.py",
        "            (lane.admitted if ticket.phase is Phase.GRANTED else lane.running).add(ticket.token)\n",
        "",
        "simulation/test_limits.py::test_the_limits_hold_through_crashes",
    ),
    Bug(
        "limits",
        "a finished execution keeps its place",
        "runtime/engine.py",
        "else:\n            self.leave_limits(execution)\n",
        "else:\n            pass\n",
        "unit/runtime/test_workflow_limits.py::test_an_execution_keeps_its_place_while_it_sleeps_and_the_others_are_pending",
    ),
    Bug(
        "each message once",
        "an envelope that arrives twice is accepted twice",
        "runtime/delivery.py",
        "if envelope.number > last:",
        "if envelope.number >= last:",
        "unit/runtime/test_promises.py::test_an_envelope_that_arrives_again_is_received_once",
    ),
    Bug(
        "each message once",
        "a message overtakes an earlier one",
        "runtime/delivery.py",
        "if envelope.previous > last:",
        "if False:",
        "partitions/test_envelopes.py::test_the_same_envelope_is_accepted_once_wherever_it_arrives_again",
    ),
    Bug(
        "each message once",
        "a send that is repeated with its key counts twice",
        "runtime/message_acceptance.py",
        "parked again\n    return True",
        "parked again\n    return False",
        "semantics/test_messages.py::test_a_send_from_outside_that_is_repeated_with_its_key_counts_once[local]",
    ),
    Bug(
        "each message once",
        "a received message stays in the stored mailbox",
        "runtime/message_acceptance.py",
        "batch.writes.append(execution.open_mailbox().remove(mail.channel))",
        "execution.open_mailbox().remove(mail.channel)",
        "unit/runtime/test_promises.py::test_a_received_message_is_not_received_again_after_a_restart",
    ),
    Bug(
        "streams",
        "values in one batch get the same position",
        "runtime/streams.py",
        "(self._heads.get(execution) or self._engine",
        "(self._engine",
        "peers/test_streams.py::test_every_value_arrives_once_and_in_order",
    ),
    Bug(
        "streams",
        "a repeated attempt is not marked",
        "runtime/streams.py",
        "False, last > 0",
        "False, False",
        "peers/test_streams.py::test_a_repeated_attempt_is_marked[folder]",
    ),
    Bug(
        "streams",
        "a reader gets its last value again",
        "runtime/streams.py",
        "range(after + 1, min(",
        "range(max(after, 1), min(",
        "peers/test_streams.py::test_every_value_arrives_once_and_in_order",
    ),
    Bug(
        "streams",
        "a repeated report of a routed call is applied twice",
        "runtime/routing/dispatcher.py",
        "if report.number > claimed.reports:",
        "if report.number >= claimed.reports:",
        "unit/runtime/test_promises.py::test_a_report_that_arrives_twice_is_applied_once",
    ),
    Bug(
        "cancels",
        "a cancel is lost between two runs",
        "runtime/engine.py",
        "        execution.inbox += cancels\n",
        "",
        "unit/runtime/test_promises.py::test_a_cancel_that_waits_behind_the_last_message_of_a_run_ends_the_next_run",
    ),
    Bug(
        "recorded once",
        "results are applied as they arrive after a restart",
        "runtime/engine.py",
        "if len(execution.inbox) > 1:  # after",
        "if False:  # after",
        "unit/runtime/test_promises.py::test_results_that_arrive_out_of_order_are_applied_in_the_order_in_which_they_happened",
    ),
    Bug(
        "each message once",
        "a repeated envelope starts a purged child",
        "runtime/delivery.py",
        "if was_purged and engine.storage.has(purging.parent_key(child_id, envelope.sender)):",
        "if False:",
        "semantics/test_rare_orders.py::test_a_child_that_was_purged_is_not_started_again_by_a_repeated_envelope[local]",
    ),
    Bug(
        "cancels",
        "a terminate cancels a detached child",
        "runtime/operations.py",
        "            if not detached:\n",
        "            if True:\n",
        "semantics/test_rare_orders.py::test_terminating_a_parent_spares_its_detached_child[local]",
    ),
    Bug(
        "each message once",
        "a mailbox is kept from before another owner",
        "runtime/mailbox.py",
        "kept_in is not ownership or ",
        "",
        "unit/runtime/test_promises.py::test_a_long_mailbox_is_read_afresh_after_another_node_has_owned_it",
    ),
    Bug(
        "recorded once",
        "an outcome for an earlier run is applied",
        "runtime/other_executions.py",
        "if (waiter.incarnation, waiter.run, start.retries) != (target.incarnation, target.run, envelope.number):",
        "if waiter.incarnation != target.incarnation:",
        "semantics/test_rare_orders.py::test_an_outcome_for_an_earlier_run_of_the_waiter_is_dropped[local]",
    ),
    Bug(
        "cancels",
        "a retry has no deadline",
        "runtime/manual_retry.py",
        "    deadlines.arm(execution, batch)\n",
        "",
        "unit/runtime/test_promises.py::test_a_retried_execution_times_out_again",
    ),
    Bug(
        "fences",
        "a worker judges the others right after an outage",
        "postgres/worker_session.py",
        "            self._judges_from_s = now_s + self._lease_s\n",
        "            pass\n",
        "postgres/test_mishaps.py::test_a_worker_that_was_out_of_touch_judges_nobody_for_one_lease",
    ),
    Bug(
        "each message once",
        "the cache forgets a sender whose envelope is under way",
        "postgres/row_cache.py",
        "(keys.ACTIVE, keys.OUTBOX) for key",
        "(keys.ACTIVE,) for key",
        "postgres/test_mishaps.py::test_a_worker_keeps_the_rows_of_an_execution_whose_envelope_is_not_delivered",
    ),
]
