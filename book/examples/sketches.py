"""Who says what to whom: the diagrams of chapters 1 to 3. They illustrate the text, and are not recordings of a run."""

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


def two_rows() -> Figure:
    return sketch(
        "A command is written before the bank is asked, and a completion after it has answered",
        ["journal", "process", "bank"],
        Arrow("process", "journal", "command 0: charge"),
        Arrow("process", "bank", "take 42.00"),
        Arrow("bank", "process", "payment-of-order-7"),
        Arrow("process", "journal", "completion 0: the payment"),
        Arrow("process", "journal", "command 1: sleep"),
        KILLED,
    )


def replay() -> Figure:
    return sketch(
        "The journal answers the charge and the sleep; only the shipping reaches the world",
        ["journal", "code", "world"],
        Arrow("code", "journal", "0: charge?"),
        Arrow("journal", "code", "done: here is the payment"),
        Arrow("code", "journal", "1: sleep?"),
        Arrow("journal", "code", "begun: wait for the rest"),
        Event("the old journal ends here"),
        Arrow("code", "journal", "2: ship"),
        Arrow("code", "world", "pack order-7"),
    )


def a_coin() -> Figure:
    return sketch(
        "A workflow tosses heads, and tails on replay, so it no longer fits its journal",
        ["code", "journal"],
        Note("code", "heads"),
        Arrow("code", "journal", "0: send a voucher"),
        Event("the process restarts"),
        Note("code", "tails", DOUBT),
        Arrow("code", "journal", "0: charge?"),
        Note("journal", "but entry 0 is a voucher", BAD),
    )


def starting_again() -> Figure:
    return sketch(
        "A node cuts the torn end off its log, and replays only the active orders",
        ["folder", "node", "bank"],
        Event("the power comes back"),
        Arrow("node", "folder", "cut off the half row"),
        Arrow("node", "folder", "who is active?"),
        Arrow("folder", "node", "three journals"),
        Note("node", "replays them"),
        Arrow("node", "bank", "three calls, with their old keys"),
    )


def a_sleeper() -> Figure:
    return sketch(
        "A sleeping execution is dropped from memory, and replayed when its timer is due",
        ["memory", "disk"],
        Arrow("memory", "disk", "a command and a timer: sleep for 30 days"),
        Note("memory", "a second later: parked", DOUBT),
        Event("30 days with nothing in memory"),
        Arrow("disk", "memory", "the timer, just before it is due"),
        Arrow("disk", "memory", "the journal"),
        Note("memory", "replayed, and running"),
    )


def host_and_guest() -> Figure:
    return sketch(
        "A guest takes the lock of a killed host, and repeats its request",
        ["guest", "host", "folder"],
        Arrow("host", "folder", "takes the lock"),
        Arrow("guest", "host", "submit order-7"),
        Arrow("host", "folder", "records order-7"),
        Note("host", "killed", BAD),
        Arrow("guest", "folder", "takes the lock, and submits again"),
        Arrow("folder", "guest", "order-7 exists"),
        Note("guest", "runs it, as the new host"),
    )


def crash_points() -> Figure:
    return sketch(
        "A crash before and after each of the two writes of a call",
        ["journal", "process", "bank"],
        Event("crash here: nothing has happened"),
        Arrow("process", "journal", "command"),
        Event("crash here: the next process runs it"),
        Arrow("process", "bank", "the body runs"),
        Event("crash here: the body runs again"),
        Arrow("process", "journal", "completion"),
        Event("crash here: the result is replayed"),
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
