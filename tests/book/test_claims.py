"""The absolute statements of chapters 1 to 6 about the library, each at its least convenient moment or beside another feature."""

import asyncio
import secrets
from dataclasses import field, make_dataclass

import pytest
from bookmaker import REPOSITORY
from bookstitch.directives.programs import import_from_folder
from support.memory_nodes import in_virtual_time, open_node

import durable
import durable.testing
from durable.cluster.replication.messages import ZERO
from durable.cluster.replication.replica import Replica
from durable.journal.keys import partition_of
from durable.sim.experiments.swim_at_scale import Swarm

pytestmark = pytest.mark.usefixtures("own_registrations")


async def status_of(handle):
    return (await handle.metadata()).status.name


@in_virtual_time
async def test_a_patch_is_decided_anew_in_each_run():
    is_deployed = False

    @durable.workflow
    async def subscription(ctx: durable.Context, answers: list[bool]) -> list[bool]:
        answers = [*answers, is_deployed and ctx.patched("new-price")]
        await ctx.sleep(100)
        if len(answers) < 2:
            ctx.continue_as_new(answers)
        return answers

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(subscription, [])
        await asyncio.sleep(50)
        is_deployed = True
        assert await handle.result() == [False, True]


@in_virtual_time
async def test_an_execution_leaves_its_version_when_it_continues_as_new():
    @durable.workflow("plan", version=1)
    async def old_plan(ctx: durable.Context) -> None:
        ctx.continue_as_new()

    @durable.workflow("plan", version=2)
    async def new_plan(ctx: durable.Context) -> None:
        ctx.state["version"] = 2

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(old_plan)
        await handle.result()
        assert await handle.state() == {"version": 2}


@in_virtual_time
async def test_a_result_may_gain_a_field_even_if_it_is_passed_on():
    def deploy(*new_fields):
        receipt_class = make_dataclass("Receipt", [("cents", int), *new_fields])

        @durable.function
        async def charge() -> receipt_class:
            return receipt_class(4200)

        @durable.function
        async def archive(receipt: receipt_class) -> None:
            pass

        @durable.workflow
        async def order(ctx: durable.Context) -> None:
            receipt = await ctx.call(charge)
            await ctx.call(archive, receipt)
            await ctx.sleep(100)

        return order

    store = durable.InMemoryStore.open()
    async with await open_node(store) as runtime:
        await runtime.submit(deploy(), workflow_id="order-7")
        await asyncio.sleep(50)
    deploy(("notes", list[str], field(default_factory=list)))
    async with await open_node(store) as runtime:
        await asyncio.sleep(100)
        assert await status_of(runtime.handle("order-7")) == "COMPLETED"


@in_virtual_time
async def test_a_divergence_holds_up_only_the_executions_that_wait_for_it():
    is_deployed = False

    @durable.workflow
    async def parcel(ctx: durable.Context) -> None:
        if is_deployed:
            ctx.state["is_insured"] = True
        await ctx.sleep(100)

    @durable.workflow
    async def basket(ctx: durable.Context) -> None:
        await ctx.start(parcel)

    async with durable.open("memory:") as runtime:
        earlier = await runtime.submit(basket)
        await asyncio.sleep(50)
        is_deployed = True
        later = await runtime.submit(basket)
        await asyncio.sleep(1000)
        assert await status_of(earlier) == "WAITING"
        assert await status_of(later) == "COMPLETED"


@in_virtual_time
async def test_a_losing_timer_stays_the_loser_when_a_pause_outlasts_it():
    @durable.workflow
    async def approval(ctx: durable.Context) -> str:
        winner = await ctx.first(late=ctx.sleep(100), approved=ctx.receive("approval"))
        await ctx.sleep(100)
        return winner.name

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(approval)
        await asyncio.sleep(99)
        await handle.pause()
        await handle.send("approval", "yes")
        await asyncio.sleep(1000)
        await handle.resume()
        assert await handle.result() == "approved"


def test_a_side_effect_gives_a_replay_the_token_that_is_in_the_email():
    emailed_tokens = []

    @durable.function
    async def send_email(address: str, token: str) -> None:
        emailed_tokens.append(token)

    page = (REPOSITORY / "book/chapters/02-the-one-rule.md").read_text("utf8")
    names = {"__name__": __name__, "durable": durable, "secrets": secrets, "send_email": send_email}
    exec(page.partition("```python\n")[2].partition("```")[0], names)

    async def confirm_an_hour_later() -> bool:
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(names["confirm"], "ada@example.com")
            await asyncio.sleep(3600)  # it is dropped from memory, so the message causes a replay
            await handle.send("pasted", *emailed_tokens)
            return await handle.result()

    assert durable.testing.run(confirm_an_hour_later()) is True


@pytest.fixture
def recording():
    with import_from_folder("recording", REPOSITORY / "book/figures/cluster") as module:
        yield module.Recording


@pytest.mark.slow
def test_the_metadata_of_a_migrated_workflow_has_another_owner_and_a_higher_epoch(recording):
    @durable.workflow
    async def waiting(ctx: durable.Context) -> str:
        return await ctx.receive("approval", str)

    with recording(3, workflows=True) as run:
        handle = run.call("node-2", run.node("node-2").submit(waiting, workflow_id="order-7"))
        before = run.call("node-2", handle.metadata())
        run.crash(before.owner)
        run.run(10)
        after = run.call("node-2", handle.metadata())
    assert after.owner != before.owner
    assert after.epoch > before.epoch


@pytest.mark.slow
def test_only_the_sender_waits_for_a_partition_that_is_down_and_its_message_arrives_later(recording):
    @durable.workflow
    async def depot(ctx: durable.Context) -> str:
        return await ctx.receive("pack", str)

    @durable.workflow
    async def sender(ctx: durable.Context, receiver: str) -> None:
        await ctx.send(receiver, "pack", "a parcel")

    with recording(5, workflows=True) as run:
        node = run.node("node-1")
        ids = [f"id-{number}" for number in range(3000)]
        first_id, second_id, *_ = (name for name in ids if partition_of(name) == partition_of("order-7"))
        far_nodes = set(run.names) - set(node.ring.get_nodes("order-7", 3))
        far_id = next(name for name in ids if far_nodes <= set(node.ring.get_nodes(name, 3)))
        reachable_id = next(name for name in ids if far_nodes.isdisjoint(node.ring.get_nodes(name, 3)))
        far_depot = run.call("node-1", node.submit(depot, workflow_id=far_id))
        run.call("node-1", node.submit(depot, workflow_id=reachable_id))
        for name in sorted(far_nodes):
            run.crash(name)
        stuck = run.call("node-1", node.submit(sender, far_id, workflow_id=first_id))
        run.run(5)
        neighbour = run.call("node-1", node.submit(sender, reachable_id, workflow_id=second_id))
        run.run(60)
        assert run.call("node-1", status_of(stuck)) != "COMPLETED"
        assert run.call("node-1", status_of(neighbour)) == "COMPLETED"
        for name in sorted(far_nodes):
            run.start(name)
        run.run(20)
        assert run.call("node-1", far_depot.result()) == "a parcel"


@pytest.mark.parametrize("offset_s", [0.0, 0.25, 0.5, 0.75])
def test_a_stall_of_three_seconds_gets_nobody_declared_dead(offset_s):
    swarm = Swarm(seed=1)
    swarm.start_converged(3)  # so few members have the shortest suspicion
    swarm.run(offset_s)
    swarm.pause("node-1")
    swarm.run(3.0)
    swarm.resume("node-1")
    swarm.run(20.0)
    assert "DEAD" not in {belief.member.status.name for belief in swarm.beliefs}


def test_two_halves_reunite_after_their_members_have_become_tombstones(recording):
    with recording(4) as run:
        run.partition([run.names[:2], run.names[2:]])
        run.run(180)
        assert run.belief("node-1", "node-4") is None
        run.heal()
        run.run(90)
        assert all(run.believes(run.names, name, "ALIVE") for name in run.names)


class KeepsOldLogEpoch(Replica):
    """A follower that takes a new owner's entries, but goes into the next election with its old log epoch."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.kept_epoch = self.log_epoch

    def adopt(self, epoch):
        _, owner = epoch
        if owner == self.shared.me or self.kept_epoch == ZERO:
            self.kept_epoch = epoch
        super().adopt(epoch)

    def promise(self, epoch, reason):
        self.log_epoch = self.kept_epoch
        super().promise(epoch, reason)


@pytest.mark.parametrize(
    ("replica", "last_log"), [(KeepsOldLogEpoch, ["Ada"]), (Replica, ["Ada", "Ben"])], ids=["without R4", "with R4"]
)
def test_an_inherited_entry_is_lost_unless_its_followers_take_the_new_log_epoch(replica, last_log):
    """The four numbered steps of `06-committed.md`."""
    with import_from_folder("recorder", REPOSITORY / "book/figures/replication") as recorder:
        run = recorder.Run(replica)

    run.cut_off("node-1")
    run.pay("node-1", "Ben")
    run.until(lambda: run.log("node-1") == ["Ada", "Ben"])

    run.until(lambda: run.row("node-3").fact == "epoch 2")  # node-3 has voted
    run.lose("node-2", "node-3")
    run.wait(0.1)
    run.kill("node-2")
    assert run.row("node-3").epoch == 1

    run.heal()
    run.until(lambda: run.owns("node-1") and run.row("node-1").epoch == 3)
    run.until(lambda: run.row("node-1").committed == 2)
    assert run.log("node-3") == ["Ada", "Ben"]

    run.kill("node-1")
    run.start("node-2")
    assert run.row("node-2").epoch == 2
    run.until(run.owner)
    assert run.log(run.owner()) == last_log
