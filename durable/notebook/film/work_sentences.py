"""The sentences about the work: who takes it over, what runs twice, what has to wait, and whose answer is refused."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from durable.cluster.local import trace_events as events
from durable.cluster.membership.member import NodeId
from durable.notebook.film.frames import FIRST_BELIEF_SENTENCES, NAMES, News, tell_of_faults
from durable.notebook.film.state import State, Work
from durable.notebook.scenes.shapes import quoted

# The weights of the frames that a figure may open at.
REPEAT = 1
WAIT = 2
REFUSAL = 3


@dataclass(frozen=True)
class Narrator:
    """Has a sentence for some events. Each comes with the state just before it."""

    workflow_ids: Collection[str]
    """The executions that it speaks of."""
    members: Collection[NodeId]
    """The nodes that get a sentence when gossip changes its belief about them."""
    tells_every_step: bool
    """Whether a step's first attempt gets a sentence too. Beside a failure, that would only distract."""

    def tell(self, state: State, event: events.Stamped) -> Iterator[News]:
        node = event.node
        is_return = isinstance(event, events.Attached) or (isinstance(event, events.ProcessChanged) and event.state == "running")
        if is_return:
            yield from self.tell_of_waits(state)
        for news in tell_of_faults(state, event):
            if is_return and (names := self._names_waiting_for(state, node)):
                news = News(f"{node} is back, so a majority of the replicas of {NAMES} is up again.", names)
            yield news
        match event:
            case events.Attached() if node not in state.processes:
                yield News(f"{node} starts, and joins the cluster.")
            case events.Believed(member=member) if member.node_id in self.members and member.node_id != node:
                if state.is_first_to_believe(member):
                    yield News(FIRST_BELIEF_SENTENCES[member.status].format(node=node, member=member.node_id))
            case events.Owns(epoch=int(epoch)):
                if names := tuple(name for name in state.unfinished_in(event.partition) if name in self.workflow_ids):
                    former_owner = state.claimant(event.partition)  # an owner that hands over gives up its claim first
                    opening = "A majority" if former_owner in (None, node) else f"{former_owner} is silent, so a majority"
                    promise = f"promises to follow its epoch, {epoch}"
                    yield News(f"{opening} of the replicas elects {node} to own {NAMES}, and {promise}.", names)
            case events.Fenced():
                for name, work in self._shown_work(state).items():
                    if any(node not in answer.refused_by for answer in work.stale_answers(event)):
                        reason = f"it is from epoch {event.epoch}, and {node} has promised to follow epoch {event.promised_epoch}"
                        yield News(f"{node} refuses {event.sender}'s answer for {NAMES}: {reason}.", (name,), REFUSAL)
            case events.Began() | events.Ended() if event.workflow_id in self.workflow_ids:
                yield from self._tell_of_step(state, event)
            case events.Finished() if event.workflow_id in self.workflow_ids:
                yield News(f"{event.status.capitalize()}: {NAMES}.", (event.workflow_id,))

    def _tell_of_step(self, state: State, event: events.Began | events.Ended) -> Iterator[News]:
        node = event.node
        names = (event.workflow_id,)
        _, _, function = event.step
        work = state.work.get(event.workflow_id)
        attempts = work.attempts_at(event.step) if work else []
        match event:
            case events.Began() if attempts and attempts[-1].outcome == "raised":
                yield News(f"{node} retries {quoted(function)} for {NAMES}, after an error.", names)
            case events.Began() if attempts:
                yield News(
                    f"{node} finds no answer to {quoted(function)} in the journal of {NAMES}, and runs that step again.",
                    names,
                    REPEAT,
                )
            case events.Began() if self.tells_every_step:
                yield News(f"{node} runs {quoted(function)} for {NAMES}.", names)
            case events.Ended(outcome="returned") if attempts and attempts[-1].node != node:
                yield News(f"{node} finishes {quoted(function)} for {NAMES}, and still thinks that it is the owner.", names)
            case events.Ended(outcome="lost") if attempts and attempts[-1].node != node:
                yield News(f"{node} knows that it no longer owns {NAMES}, and gives up {quoted(function)}.", names)

    def tell_of_waits(self, state: State) -> Iterator[News]:
        if names := tuple(name for name, work in self._shown_work(state).items() if state.lacks_majority(work)):
            sentence = f"{NAMES} must wait: every election and answer needs a majority of the replicas, and too few are left."
            yield News(sentence, names, WAIT, is_before_event=True)

    def _names_waiting_for(self, state: State, node: NodeId) -> tuple[str, ...]:
        state_with_node = replace(state, processes=state.processes | {node: "running"})
        waiting_work = {name: work for name, work in self._shown_work(state).items() if state.lacks_majority(work)}
        return tuple(name for name, work in waiting_work.items() if not state_with_node.lacks_majority(work))

    def _shown_work(self, state: State) -> dict[str, Work]:
        return {name: state.work[name] for name in self.workflow_ids if name in state.work}
