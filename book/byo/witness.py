"""Part I: the workflow is the witness. The journal is never parsed, so any format passes.

A `Witness` stands between a scenario's workflow and the reader's context. What the workflow was told before it acted on the world,
it must be told again in every later process, and in the same order.
"""

from __future__ import annotations

import inspect
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from types import CoroutineType, GeneratorType
from typing import Any, NamedTuple

from byo.program import Program
from byo.scenarios import Message, Request, Workflow, frozen
from byo.world import ATTEMPTS, DEEDS, Answer, World

TOLERANCE_S = 1e-6


class Ending(NamedTuple):
    """How the reader's `run` ended."""

    result: object = None
    error: BaseException | None = None


class Witness:
    def __init__(self, program: Program, world: World) -> None:
        self.program = program
        self.world = world
        self.ctx: Any = None  # the reader's context
        self.asked: Counter[Request] = Counter()
        self.results: list[object] = []  # what the workflow has returned in this process
        self.coroutines: list[Coroutine[Any, Any, object]] = []

    def run(self, workflow: Workflow) -> Ending:
        """Run a workflow on the reader's engine."""
        world = self.world

        async def witnessed(ctx: object) -> object:
            # an engine may replay more than once
            self.ctx = ctx
            self.asked = Counter()
            world.heard = []
            world.waiting = {}
            self.results.append(await workflow(self))
            return self.results[-1]

        try:
            run = getattr(self.program.load(f"{world.order} {world.number}", world), "run", None)
            if not callable(run):
                world.fail(f"finds no `run(world, name, workflow)` in `{self.program.name}`.")
            if inspect.iscoroutinefunction(run):
                world.fail("has `async def run`. It is a plain `def`: the only event loop here is the one that you write.")
            return Ending(run(world.interface(), world.order, lambda ctx: self.kept(witnessed(ctx))))
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            return Ending(error=error)
        finally:
            for coroutine in self.coroutines:
                if inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
                    coroutine.close()  # or Python warns about the checker's own code

    def kept(self, coroutine: Coroutine[Any, Any, object]) -> Coroutine[Any, Any, object]:
        self.coroutines.append(coroutine)
        return coroutine

    def finish(self, ending: Ending, earlier: Sequence[object] = ()) -> None:
        """Judge a run that should have come to its end. An engine may return an ``earlier`` process's result without a replay."""
        world = self.world
        if world.verdict or ending.error:
            world.fail(self.program.blame(ending.error) if ending.error else "")
        if ending.result not in (self.results or earlier):
            wanted = f"The workflow returned `{self.results[-1]!r}`." if self.results else "The workflow has not finished."
            world.fail(f"returns `{ending.result!r}` from `run`. {wanted}")
        requests = [request for request, _ in (*world.state.told, *world.heard)]
        received = {world.scenario.messages(*request.args)[request.nth].id for request in requests if request.name == "receive"}
        for id, _, _ in world.inbox():
            if id in received:
                which = "the repeat of " * any(message.id == id for message in world.state.acked)
                world.fail(f"finishes, and {which}`{id}` has never been acknowledged. Its sender will go on trying for ever.")
        world.acted()
        world.happened("note", "`run` returned", "`run` returned")

    # --- the context, as the workflows use it

    async def call(self, name: str, *args: object) -> Any:
        return await self.ask(Request(name, frozen(args)), "call", name, *args)

    async def sleep(self, seconds: float) -> None:
        await self.ask(Request("sleep", (seconds,)), "sleep", seconds)

    async def receive(self, topic: str) -> Any:
        return await self.ask(Request("receive", (topic,)), "receive", topic)

    async def make(self, request: Request) -> None:
        if request.name in DEEDS:
            await self.call(request.name, *request.args)
        else:
            await getattr(self, request.name)(*request.args)

    async def gather(self, *branches: Callable[[], Awaitable[object]]) -> Any:
        async def counted(branch: Callable[[], Awaitable[object]]) -> object:
            self.world.unstarted -= 1
            return await branch()

        self.world.unstarted += len(branches)
        return await self.forward("gather", *(self.kept(counted(branch)) for branch in branches))

    async def forward(self, method: str, *args: object) -> Any:
        """Await a method of the reader's context."""
        if not hasattr(self.ctx, method):
            self.world.fail(f"gives the workflow a context that has no `{method}`.")
        made = getattr(self.ctx, method)(*args)
        if not inspect.isawaitable(made):
            self.world.fail(f"returns a `{type(made).__name__}` from `ctx.{method}`, and the workflow cannot `await` that.")
        value = await made
        if isinstance(value, CoroutineType | GeneratorType):
            value.close()
            self.world.fail(f"answers `ctx.{method}` with something that nobody has awaited. Add an `await`, or drop the `async`.")
        return value

    async def ask(self, request: Request, method: str, *args: object) -> Any:
        world = self.world
        state = self.world.state
        self.asked[request] += 1
        request = Request(request.name, request.args, self.asked[request] - 1)
        world.waiting[request] = state.now
        if request not in state.reached:
            state.reached |= {request}
            if method == "sleep":
                state.began += ((request, state.now),)
        try:
            value = await self.forward(method, *args)
        except (ValueError, ConnectionError) as error:
            answer = Answer(str(error), ValueError if isinstance(error, ValueError) else ConnectionError)
            if (request, answer) not in state.answers:
                world.fail(
                    f"raises `{type(error).__name__}({answer.text[:100]!r})`{self.program.origin(error)}, and that reaches the "
                    f"workflow from {request}. The world has not raised any error with this type and text."
                )
            self.hear(request, answer)
            raise
        self.hear(request, Answer(json.dumps(None if method == "sleep" else value, default=repr)))
        return value

    # --- the rules

    def hear(self, request: Request, answer: Answer) -> None:
        world = self.world
        state = self.world.state
        at = len(self.world.heard)
        del world.waiting[request]
        message = world.next_message(*request.args) if request.name == "receive" else None
        world.heard.append((request, answer))
        if world.forbidden and world.scenario.update and at >= world.scenario.update.agreed:
            world.fail(f"answers {request} with {answer}, {world.forbidden}")
        if at < len(state.told) and state.told[at] != (request, answer):
            first, old = state.told[at]
            if first != request:
                world.fail(f"answers {request} before {first}. The workflow has already acted on the opposite order.")
            world.fail(f"answers {request} with {answer}. Last time it was {old}, and the workflow acted on it.")
        if request.name == "sleep":
            self.woke(request)
        elif request.name == "receive":
            self.received(request, answer, message)
        elif (request, answer) not in state.answers:
            world.fail(f"answers {request} with {answer}, and the world has never said that to this request.")
        elif answer.error is ConnectionError and (attempts := world.attempts(request)) < ATTEMPTS:
            world.fail(f"gives up on {request} after {attempts} of {ATTEMPTS} attempts.")

    def woke(self, sleep: Request) -> None:
        world = self.world
        state = self.world.state
        early = dict(state.began)[sleep] + sleep.args[0] - state.now
        late = state.now - max(world.born, dict(state.due).get(sleep, state.now))
        if early > TOLERANCE_S:
            world.fail(f"ends {sleep} {early:g} s early.")
        if late > TOLERANCE_S:
            world.fail(f"ends {sleep} {late:g} s late. The time counts from when the sleep first began.")

    def received(self, receive: Request, answer: Answer, message: Message | None) -> None:
        world = self.world
        if message not in world.arrived():
            message = None
        if message is None or answer.text != json.dumps(message.body):
            again = any(request.name == "receive" and old == answer for request, old in world.heard[:-1])
            how = "a message is delivered twice" if again else "a message is lost, or given to the wrong `receive`"
            right = f"get `{message.body!r}`, the body of `{message.id}`" if message else "wait for the next message"
            world.fail(f"answers {receive} with {answer}. It should {right}: {how}.")
