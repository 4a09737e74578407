"""How `stores/` was made: ``DURABLE_RELEASED_POSTGRES=postgresql://… python make.py``."""

import lzma
import re
import subprocess
import sys
import time

sys.dont_write_bytecode = True

import app  # noqa: E402
from check import STORES, database  # noqa: E402

import durable  # noqa: E402

if __name__ == "__main__":
    app.BANK["is_down"] = True
    for name, keyring in app.KEYRINGS.items():
        with database() as url:
            with durable.open(url, durable.NodeConfig(node_id="worker", park_after=0, keyring=keyring)) as runtime:
                runtime.submit(app.order, False, workflow_id="kept")
                runtime.submit(app.order, True, workflow_id="returned")
                while not runtime.latest(status="retrying"):
                    time.sleep(0.05)
            dump = subprocess.check_output(["pg_dump", "--no-owner", "--no-privileges", "--rows-per-insert=500", url], text=True)
        without_psql_commands = re.sub(r"(?m)^\\.*\n", "", dump)
        (STORES / f"{name}.sql.xz").write_bytes(lzma.compress(without_psql_commands.encode()))
