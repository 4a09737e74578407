"""Whether each order is found with a ring that is out of date, and with few questions."""

from __future__ import annotations

from types import ModuleType

from bookstitch.cell import Wrong
from whose_key import ORDERS, by_ring

from durable.cluster.routing.partitions import partition_of
from durable.errors import NotOwner, Unreachable

YESTERDAY = ("node-1", "node-2", "node-3", "node-4", "node-5")
TODAY = by_ring(("node-1", "node-3", "node-4", "node-5", "node-6"))
QUESTIONS_MAX = 3


class Enough(BaseException):
    """Stops code that catches every `Exception` and asks again."""


class Cluster:
    """The nodes of today, which answer a few questions."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    def ask(self, node: str, order: str) -> str:
        if len(self.asked) == QUESTIONS_MAX:
            raise Enough
        self.asked.append(node)
        if node not in TODAY:
            raise Unreachable(f"{node} does not answer")
        owner = TODAY.get_node(order)
        if node != owner:
            raise NotOwner(partition_of(order), owner, epoch=2)
        return f"parcel-of-{order}"


def check(code: ModuleType) -> str:
    for order in ORDERS:
        cluster = Cluster()
        try:
            got = code.result(order, by_ring(YESTERDAY), cluster.ask)
        except Enough as error:
            asked = ", ".join(cluster.asked)
            raise Wrong(f"Your code has asked {asked} for `{order}`, and asks on. Three questions are enough.") from error
        except NotOwner as error:
            raise Wrong(
                f"`{order}`: {cluster.asked[-1]} says that {error.owner} is the owner, and your code does not ask there."
            ) from error
        except Unreachable as error:
            raise Wrong(f"`{order}`: {cluster.asked[-1]} has left, and your code asks nobody else.") from error
        if got != f"parcel-of-{order}":
            raise Wrong(f"`result` returns `{got!r}` for `{order}`. It should return what `ask` returns.")
    return f"All {len(ORDERS)} orders are found. An old ring costs a question or two, and never gives a wrong answer."
