"""Who says what to whom. These diagrams illustrate the text, and are not recordings of a run."""

from durable.notebook import Figure
from durable.notebook.sequence import BAD, DOUBT, Arrow, Event, Note, Row, sequence

KILLED = Event("the process is killed")


def sketch(label: str, lanes: list[str], *rows: Row) -> Figure:
    return sequence([("", row) for row in rows], lanes, label, unit="")


def a_column() -> Figure:
    return sketch(
        "A shop is killed after the bank has taken the money; the next process finds the order new, and charges it again",
        ["database", "shop", "bank"],
        Arrow("database", "shop", "order-7 is new"),
        Arrow("shop", "bank", "take 42.00"),
        KILLED,
        Arrow("database", "shop", "order-7 is new"),
        Arrow("shop", "bank", "take 42.00"),
        Note("bank", "paid twice", BAD),
    )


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


def log_and_store() -> Figure:
    return sketch(
        "An execution appends a batch to the log, which writes it to the store, syncs, and then answers",
        ["execution", "log", "store"],
        Arrow("execution", "log", "append"),
        Arrow("log", "store", "write"),
        Arrow("log", "store", "sync"),
        Arrow("log", "execution", "it is durable"),
        Note("execution", "effects run"),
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


def a_request() -> Figure:
    return sketch(
        "A web worker passes an order to the host, and answers as soon as the order is on the disk",
        ["browser", "guest", "host", "folder"],
        Arrow("browser", "guest", "POST /orders/order-7"),
        Arrow("guest", "host", "submit"),
        Arrow("host", "folder", "record the order"),
        Arrow("guest", "browser", "accepted"),
        Note("host", "runs it, for two weeks"),
    )


def a_routed_call() -> Figure:
    return sketch(
        "The owner of an execution sends one call to the worker that has a GPU",
        ["store", "owner", "GPU"],
        Arrow("owner", "store", "record the call"),
        Arrow("owner", "GPU", "transcribe talk.wav"),
        Note("GPU", "runs the body"),
        Arrow("GPU", "owner", "the result"),
        Arrow("owner", "store", "record the result"),
    )


def two_workers() -> Figure:
    return sketch(
        "Workers talk only to the database, where one finds the orders of another",
        ["worker A", "PostgreSQL", "worker B"],
        Arrow("worker A", "PostgreSQL", "order-7 is charged"),
        Note("worker A", "is killed", BAD),
        Arrow("worker B", "PostgreSQL", "take over A's partitions"),
        Arrow("PostgreSQL", "worker B", "order-7 is charged"),
        Arrow("worker B", "PostgreSQL", "order-7 is shipped"),
    )


def a_transaction() -> Figure:
    return sketch(
        "A transfer is rolled back when its worker dies, and then commits together with its result",
        ["worker", "PostgreSQL"],
        Arrow("worker", "PostgreSQL", "begin; move 30"),
        KILLED,
        Note("PostgreSQL", "rolls back", DOUBT),
        Arrow("worker", "PostgreSQL", "begin; move 30"),
        Arrow("worker", "PostgreSQL", "record the result; commit"),
        Note("PostgreSQL", "has both"),
    )


def three_nodes() -> Figure:
    return sketch(
        "A node copies each step to the others, one of which continues the order after its death",
        ["node-1", "node-2", "node-3"],
        Arrow("node-1", "node-2", "order-7 waits"),
        Arrow("node-1", "node-3", "order-7 waits"),
        Note("node-1", "is killed", BAD),
        Arrow("node-3", "node-2", "my vote"),
        Note("node-2", "ships order-7"),
    )
