"""Does this version of durable continue a journal with steps that a retry has passed over, and finish a listed rollback?

python check.py  # exit status 0, or 1 with a line for everything that differs
"""

import importlib.util
import logging
import os
import sys
import tarfile
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True

HERE = Path(__file__).resolve().parent


def differences(store: Path) -> list[str]:
    import app

    import durable

    with durable.open(store) as runtime:
        runtime.handle("order-7").send("go")
        found = {"order": runtime.handle("order-7").result(120), "retried": len(runtime.retry(detached=True))}
        deadline_s = time.monotonic() + 120
        while runtime.totals().failed and time.monotonic() < deadline_s:
            time.sleep(0.05)
        found |= {"failed": runtime.totals().failed, "sale": runtime.handle("sale-7").result(120), "calls": app.CALLS}
    expected = {"order": "shipped", "retried": 1, "failed": 0, "sale": "not available", "calls": [("ship", 4), ("refund", 1)]}
    return [f"{name}: {found[name]}, and not {value}" for name, value in expected.items() if found[name] != value]


def main() -> int:
    if importlib.util.find_spec("rocksdict") is None:
        print("the store is LEFT OUT, for want of rocksdict")
        return 1
    os.environ.pop("DURABLE_KEYS", None)
    sys.path.insert(0, str(HERE))
    logging.disable()
    with tempfile.TemporaryDirectory(prefix="released-", ignore_cleanup_errors=True) as folder:
        with tarfile.open(HERE / "stores" / "folder.tar.xz") as archive:
            archive.extractall(folder, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
        wrong = differences(Path(folder) / "shop.db")
    for line in wrong:
        print(f"    {line}")
    print(f"3 executions: {f'{len(wrong)} DIFFERENCES' if wrong else 'as before'}")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
