"""Who says what to whom. These diagrams illustrate the text, and are not recordings of a run."""

from durable.notebook import Figure
from durable.notebook.sequence import BAD, DOUBT, Arrow, Event, Note, Row, sequence

KILLED = Event("the process is killed")


def sketch(label: str, lanes: list[str], *rows: Row) -> Figure:
    return sequence([("", row) for row in rows], lanes, label, unit="")


def a_queue() -> Figure:
    return sketch(
        "A queue delivers a task twice, because its worker died before acknowledging it",
        ["queue", "worker", "bank"],
        Arrow("queue", "worker", "charge order-7"),
        Arrow("worker", "bank", "take 42.00"),
        Event("killed before it acknowledges"),
        Arrow("queue", "worker", "charge order-7"),
        Arrow("worker", "bank", "take 42.00"),
        Note("bank", "paid twice", BAD),
    )


def first_workflow() -> Figure:
    return sketch(
        "One process charges the order and is killed; the next one ships it",
        ["you", "run.py", "folder"],
        Arrow("you", "run.py", "start"),
        Arrow("run.py", "folder", "charged"),
        KILLED,
        Arrow("you", "folder", "the address"),
        Arrow("you", "run.py", "start again"),
        Arrow("folder", "run.py", "charged, and the address"),
        Note("run.py", "ships"),
    )


def restoring() -> Figure:
    return sketch(
        "After a restore, a charge that came after the backup is made again",
        ["backup", "shop", "bank"],
        Arrow("shop", "backup", "order-7 is unpaid"),
        Arrow("shop", "bank", "charge order-7"),
        Event("the disk is lost"),
        Arrow("backup", "shop", "order-7 is unpaid"),
        Arrow("shop", "bank", "charge order-7"),
        Note("bank", "does it still know the key?", DOUBT),
    )
