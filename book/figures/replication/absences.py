"""Nodes that are away for a while: a frozen owner, R6 and R7."""

from __future__ import annotations

from bookstitch.display import Fragment
from drawing import Label, figure
from recorder import NODE_1, NODE_2, NODE_3, Run, keeping, without

from durable.cluster.replication.messages import Ack, Append, Refused
from durable.sim.experiments.broken_replicas import ResumesEpoch
from durable.sim.experiments.replica_shell import Disk


def a_zombie() -> Fragment:
    run = Run()
    run.replicas.pause(NODE_1)
    run.lose(NODE_2, NODE_1)  # or it would hear of epoch 2 in the instant after it wakes
    run.show("Node-1 has just checked that it is the owner, and is about to append Ben's payment, when it is frozen.")
    run.until(lambda: run.owns(NODE_2))
    run.show("The others hear nothing from it, and elect node-2 in epoch 2.")
    run.pay(NODE_2, "Cy")
    run.until(lambda: run.paid("Cy"))
    run.show("Node-2 commits Cy's payment as entry 2.", Ack)
    run.heal()
    run.pay(NODE_1, "Ben")
    run.replicas.resume(NODE_1)
    run.show("Node-1 wakes up, and does what it was about to do: it appends Ben's payment as entry 2.", Append)
    run.until(lambda: len(run.sent(Refused)) == 2 and "Ben" in run.log(NODE_1))
    run.show("Node-1's epoch is too old, so both replicas refuse, and it can't commit.", Refused)
    run.until(lambda: run.log(NODE_1) == ["Ada", "Cy"])
    assert not run.paid("Ben")
    run.show("Node-1 adopts the new log, and its own entry 2 disappears: Ben was never told “paid”, and can try again.")
    return figure("A frozen owner wakes up", run.frames, opens_at=4)


def r6() -> Fragment:
    bad = Run(ResumesEpoch, without("R6", "a restarted owner keeps its epoch"))
    good = Run(banner=keeping("R6", "a restarted owner needs a new epoch"))
    for run in bad, good:
        run.cut_off(NODE_3)
        run.pay(NODE_1, "Ben")
        run.show("Node-3 is cut off, and node-1 sends Ben's payment as entry 2, while its own disk is still writing.", Append)
        run.crash(NODE_1)
        run.until(lambda run=run: "Ben" in run.log(NODE_2))
        assert run.log(NODE_1) == ["Ada"]
        run.show("Node-1 crashes before its disk is done, so only node-2 has that entry.")

    bad.start(NODE_1)
    bad.wait(0.3)
    assert bad.owns(NODE_1)
    bad.show("Node-1 restarts, knows nothing of Ben, and carries on in epoch 1.")
    bad.pay(NODE_1, "Cy")
    bad.until(lambda: bad.sent(Ack) and bad.paid("Cy"))
    assert bad.log(NODE_2) == ["Ada", "Ben"]
    bad.show(
        "Node-1 sends Cy's payment as entry 2. Node-2 replies that it has entry 2, which is Ben's, so node-1 wrongly commits Cy's.",
        Append,
        Ack,
        labels={NODE_1: Label("restarted without Ben", "bad")},
    )
    bad.kill(NODE_1)
    bad.heal()
    bad.until(lambda: bad.lost() == ["Cy"])
    bad.show("Node-1 dies, node-3 returns, and node-2's log wins: Cy's payment is lost.")

    good.rewind(bad, "Back to step {step}, but this time a restart ends the epoch.")
    good.start(NODE_1)
    assert good.row(NODE_1).role == "follower"
    good.show("Node-1 restarts as a follower that has forgotten what is committed, and must win an election like anybody else.")
    good.until(lambda: good.owns(NODE_1) and good.log(NODE_1) == ["Ada", "Ben"])
    good.show("Node-1 is elected, but node-2 has the better log, so epoch 2 begins with Ben's entry.")
    good.pay(NODE_1, "Cy")
    good.until(lambda: good.paid("Cy"))
    assert good.log(NODE_2) == good.log(NODE_1)
    good.show("Cy's payment becomes entry 3, and two nodes really have it.", Append, Ack)
    return figure("R6. May a restarted owner just carry on?", bad.frames + good.frames, opens_at=3)


def r7() -> Fragment:
    bad = Run(banner=without("R7", "a voter is known by its name"))
    good = Run(banner=keeping("R7", "a voter is known by its disk"))
    for run in bad, good:
        run.lose(NODE_1, NODE_3)
        run.pay(NODE_1, "Ben")
        run.until(lambda run=run: run.paid("Ben"))
        run.show("Node-1 commits Ben's payment together with node-2, and node-3 misses it.", Append, Ack)
        run.kill(NODE_1)
        run.crash(NODE_2)
        run.heal()
        run.show("A power cut stops both nodes, and ruins node-2's disk.", labels={NODE_2: Label("disk ruined", "bad")})

    shell = bad.replicas.shells[NODE_2]
    shell.disk = Disk(shell.disk.store_id)  # the sabotage: an empty disk under the old id
    bad.start(NODE_2)
    bad.until(lambda: bad.row(NODE_2).role == "follower")
    bad.show("Node-2 returns with an empty disk, and votes as before.", labels={NODE_2: Label("has forgotten Ben", "bad")})
    bad.until(lambda: bad.lost() == ["Ben"])
    wiped = {NODE_2: Label("voted with an empty disk", "bad")}
    bad.show("Node-2, whose disk was wiped, and node-3 make a majority that doesn't know Ben: his payment is lost.", labels=wiped)

    good.rewind(bad, "Back to step {step}, but this time a new disk has a new id.")
    good.replicas.wipe(NODE_2)
    good.start(NODE_2)
    good.show("Node-2 returns with an empty disk, whose id is not that of a voter.", labels={NODE_2: Label("counts as a new node")})
    good.wait(20)
    assert good.owner() is None
    good.show(
        "Node-3 alone is not a majority, so nobody is elected, and the partition waits.", labels={NODE_3: Label("1 vote of 3")}
    )
    good.start(NODE_1)
    good.until(lambda: good.owner() and good.log(NODE_3) == ["Ada", "Ben"])
    good.show("Node-1 comes back, its log wins the election, and Ben's payment is safe.")
    return figure("R7. May a node with an empty disk vote?", bad.frames + good.frames, opens_at=3)
