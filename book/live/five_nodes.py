"""Figure 8: five nodes, and the reader is the bad luck that they have."""

from __future__ import annotations

from collections.abc import Iterator

from bookstitch.markup import Markup
from bookstitch.stage import LOOK_MS, Button, Figure, Goal
from cluster import NAMES, Cluster, Decisions
from cluster_drawn import Drawing
from two_shops import times

ORDERS_MAX = 9
CALM_S = 12.0  # after the last order and the last fault, there is nothing more to see


class FiveNodes(Figure):
    world = Cluster
    again = " again, with the same key"  # how a step that is repeated is told

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster = self.world(seed)
        self.zero_s = self.cluster.now
        self.looked_ms = 0
        self.restless_s = self.zero_s
        self.order = self.cluster.submit()
        self.chosen = self.cluster.owners(self.order)[0][1]
        self.hit: dict[str, str] = {}  # orders whose node was killed, with the node
        self.had_two_owners = self.had_no_majority = False
        self.decisions = Decisions(self.cluster)
        self.drawing = Drawing(self.cluster)

    def advance(self, to_ms: int) -> None:
        """Look at the nodes at fixed moments, however the page cuts time."""
        while self.looked_ms + LOOK_MS <= to_ms:
            self.looked_ms += LOOK_MS
            self.cluster.queue.run_until(self.zero_s + self.looked_ms / 1000)
            self._look()
        self.cluster.queue.run_until(self.zero_s + to_ms / 1000)

    def _look(self) -> None:
        for order in self.cluster.orders:
            self.decisions.look(order)
        for order in self.unfinished():
            self.had_two_owners |= len(self.cluster.owners(order)) > 1
            self.had_no_majority = self.had_no_majority or self.stands_still(order)
        self.drawing.history.look()
        self.drawing.forget_old_packets()

    def close(self) -> None:
        self.cluster.close()

    # What the reader does: k kills the chosen node or starts it, p pauses it or wakes it, c cuts it off or heals the cut.
    # s4 chooses node-4, and k4 does both. o2 chooses order-2, and n is a new order.

    def do(self, what: str) -> None:
        verb = what[0]
        number = what[1:]
        name = f"node-{number}" if number else self.chosen
        order = f"order-{number}"
        if what == "n" and len(self.cluster.orders) < ORDERS_MAX:
            self._choose(self.cluster.submit())
        elif verb == "o" and order in self.cluster.orders:
            self._choose(order)
        elif verb in "kpcs" and name in NAMES:
            self.chosen = name
            self._harm(verb, name)
        else:
            return
        self.restless_s = self.cluster.now

    def _choose(self, order: str) -> None:
        self.order = order
        if owners := self.cluster.owners(order):
            self.chosen = owners[0][1]

    def _harm(self, verb: str, name: str) -> None:
        state = self.cluster.state(name)
        if verb == "k" and state == "dead":
            self.cluster.start(name)
        elif verb == "k":
            self.hit |= {order: name for order in self.unfinished() if [name] == [owner for _, owner in self.cluster.owners(order)]}
            self.cluster.crash(name)
        elif verb == "p" and state == "paused":
            self.cluster.resume(name)
        elif verb == "p":
            self.cluster.pause(name)
        elif verb == "c":
            self.cluster.cut_or_heal(name)

    def buttons(self) -> list[Button]:
        state = self.cluster.state(self.chosen)
        is_dead = state == "dead"
        is_cut = self.chosen in self.cluster.cut_off
        return [
            Button("k", f"{'Start' if is_dead else 'Kill'} {self.chosen}", "k", "" if is_dead else "danger"),
            Button("p", "Wake it" if state == "paused" else "Pause it", "p", enabled=not is_dead),
            Button("c", "Heal the cut" if is_cut else "Cut it off", "c"),
            Button("n", "New order", "n", enabled=len(self.cluster.orders) < ORDERS_MAX),
            *(Button(f"s{name[-1]}", f"Look at {name}", name[-1], "five-pick") for name in NAMES),
        ]

    # What can be said of an order

    def unfinished(self) -> list[str]:
        return [order for order, is_done in self.cluster.orders.items() if not is_done]

    def lacks_majority(self, order: str) -> bool:
        """Whether too few replicas can speak to each other."""
        if sum(bool(self.cluster.state(name)) for name in NAMES) < 2:
            return False
        holders = list(self.cluster.replicas(order))
        return 2 * sum(not self.cluster.state(name) for name in holders) <= len(holders)

    def stands_still(self, order: str) -> bool:
        """Whether it lacks a majority, and no owner goes on in the hope of one."""
        return self.lacks_majority(order) and all(self.cluster.state(name) == "paused" for _, name in self.cluster.owners(order))

    def over(self) -> bool:
        return not self.unfinished() and self.cluster.now > self.restless_s + CALM_S

    def goals(self) -> list[Goal]:
        bank = self.cluster.bank
        bodies = {order: bank.bodies(order) for order in self.cluster.orders}
        moved = [order for order, name in self.hit.items() if self.cluster.orders[order] and bodies[order][-1].node != name]
        places = {(order, body.step, body.node) for order in bodies for body in bodies[order]}
        return [
            Goal(
                "failover",
                "Kill the node that runs an order, and see who finishes it.",
                bool(moved),
                "Another node had a replica of the journal, and carried on from there.",
            ),
            Goal(
                "twice",
                "Make one step of an order run on two nodes.",
                len(places) > len({place[:2] for place in places}),
                "At least once is all that anybody can promise. The second request had the same key, so the customer pays once.",
            ),
            Goal(
                "owners",
                "Make two nodes believe that they own the same order.",
                self.had_two_owners,
                "One of them has been replaced, and does not know it yet. Its epoch is the older one, so no majority follows it.",
            ),
            Goal(
                "majority",
                "Take two of the three replicas of an unfinished order away.",
                self.had_no_majority,
                "It waits, because nobody may decide alone. Nothing is lost: bring one of the two back.",
            ),
            Goal(
                "never",
                "Make two owners commit different entries. Nobody has; if you do, send us the link.",
                self.decisions.differ,
                "You have found a bug.",
            ),
        ]

    # The line under the picture: about the order that the reader looks at

    def said(self) -> str:
        """“Next event” stops when these words change, so they name whatever the lanes show."""
        return " ".join([self.told_situation(), *self._told_steps()])

    def told_situation(self) -> str:
        cluster = self.cluster
        order = self.order
        if cluster.orders[order]:
            return self._told_done()
        owners = cluster.owners(order)
        if self.stands_still(order):
            which = "Two of the three" if any(not cluster.state(name) for name in cluster.replicas(order)) else "All three"
            return f"{which} replicas of {order} are out of reach. It waits, because nobody may decide alone."
        if not owners:
            rule = "After three seconds of silence the others give up on an owner, and the next node with a replica takes over."
            return f"Nobody runs {order}. {rule}"
        (epoch, owner), *others = owners
        if others:
            past, zombie = others[0]
            belief = f"{zombie} still believes that it does, in epoch {past}, and can commit nothing."
            return f"{owner} owns {order}, in epoch {epoch}. {belief}"
        match cluster.state(owner):
            case "paused":
                return f"{owner} is frozen. The others cannot tell whether it is dead, and replace it after three seconds."
            case "cut off":
                return f"{owner} is cut off. It still takes {order} for its own, and can commit nothing."
        if self.lacks_majority(order):
            return f"{owner} reaches no other replica of {order}, and can commit nothing."
        return self._told_work(owner, epoch) + self._told_bystanders(owner)

    def _told_done(self) -> str:
        nodes = sorted({body.node for body in self.cluster.bank.bodies(self.order)})
        at = f"{' and '.join(nodes)} worked on it" if len(nodes) > 1 else f"{nodes[0]} ran all of it"
        return f"{self.order} is done: {at}, and the customer has paid {times(self.cluster.bank.paid(self.order))}."

    def _told_work(self, owner: str, epoch: int) -> str:
        """What an owner does that is well."""
        bodies = self.cluster.bank.bodies(self.order)
        if not bodies:
            return f"{self.order} belongs to {owner}."
        last = bodies[-1]
        if last.ended and last.step == "ship":
            return f"{owner} has finished {self.order}, and its customer does not know yet."
        is_heir = any(body.node != owner for body in bodies)
        took = f"has taken over {self.order}, in epoch {epoch}" if is_heir else f"runs {self.order}"
        return f"{owner} {took}." + " It waits for the goods." * bool(last.ended)

    def _told_steps(self) -> Iterator[str]:
        """A sentence for each step that is under way on a node that is awake."""
        bodies = self.cluster.bank.bodies(self.order)
        for _, name in self.cluster.owners(self.order):
            body = self.cluster.step_under_way(self.order, name)
            if body is None or self.cluster.state(name) == "paused":
                continue
            service, wish = ("the bank", "for the money") if body.step == "charge" else ("the carrier", "to come")
            if body.did is not None:
                yield f"{name} waits for {service}’s answer."
            else:
                is_repeat = any(earlier.step == body.step and earlier.began < body.began for earlier in bodies)
                yield f"{name} asks {service} {wish}{self.again * is_repeat}."

    def _told_bystanders(self, owner: str) -> str:
        """What the order has to do with nodes that are not well."""
        away = [name for name in NAMES if name != owner and self.cluster.state(name)]
        if any(name in self.cluster.replicas(self.order) for name in away):
            return " Two of the three replicas are enough."
        return f" There is no replica on {' and '.join(away)}." if away else ""

    def picture(self) -> Markup:
        return self.drawing.made(self.order, self.chosen)
