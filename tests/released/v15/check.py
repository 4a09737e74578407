"""Does this version of durable open schema 4, and show what it was retrying?

    python check.py  # exit status 0, or 1 with a line for everything that differs

It needs the URL of a private server in DURABLE_RELEASED_POSTGRES.
"""

import logging
import lzma
import os
import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

sys.dont_write_bytecode = True

HERE = Path(__file__).resolve().parent
STORES = HERE / "stores"
SERVER = os.environ.get("DURABLE_RELEASED_POSTGRES", "")


@contextmanager
def database() -> Iterator[str]:
    """Yield the URL of a new, empty database."""
    import psycopg

    name = f"released_{uuid.uuid4().hex}"
    with psycopg.connect(SERVER, autocommit=True) as admin:
        admin.execute(f"create database {name}")
        try:
            yield urlsplit(SERVER)._replace(path=f"/{name}").geturl()
        finally:
            admin.execute(f"drop database {name} with (force)")


def differences(name: str, keyring: Any, url: str) -> list[str]:
    import psycopg

    import durable.postgres

    def retrying(client: Any) -> list[Any]:
        with psycopg.connect(url) as connection:
            rows = connection.execute("select workflow_id, retrying from durable.workflows where retrying is not null").fetchall()
        return rows + [(each.workflow_id, each.retrying.message) for each in client.latest(status="retrying")]

    with psycopg.connect(url) as connection:
        connection.execute(lzma.decompress((STORES / f"{name}.sql.xz").read_bytes()))
    durable.postgres.migrate(url)
    with durable.connect(url, keyring=keyring) as client:
        found: dict[str, Any] = {"before": retrying(client)}
    with durable.open(url, durable.NodeConfig(keyring=keyring)) as runtime:
        found |= {"result": runtime.handle("returned").result(120), "after": retrying(runtime)}
    in_view = "(encrypted)" if keyring else "ConnectionError: certificate expired"
    expected = {"before": [("returned", in_view), ("returned", "certificate expired")], "result": "refunded", "after": []}
    return [f"{name}, {fact}: {found[fact]}, and not {value}" for fact, value in expected.items() if found[fact] != value]


def main() -> int:
    if not SERVER:
        print("the dumps are LEFT OUT, for want of DURABLE_RELEASED_POSTGRES")
        return 0
    os.environ.pop("DURABLE_KEYS", None)
    sys.path.insert(0, str(HERE))
    logging.disable()
    import app

    wrong = []
    for name, keyring in app.KEYRINGS.items():
        with database() as url:
            wrong += differences(name, keyring, url)
    for line in wrong:
        print(f"    {line}")
    print(f"2 dumps: {f'{len(wrong)} DIFFERENCES' if wrong else 'as before'}")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
