"""Runs Python with DURABLE_KEYS set, as a secret manager would. A key beside its store is fine only for a demonstration."""

import os
import subprocess
import sys
from pathlib import Path

file = Path("key.txt")
if not file.exists():
    file.write_bytes(subprocess.check_output([sys.executable, "-m", "durable", "seal", "--new-key"]))
sys.exit(subprocess.call([sys.executable, *sys.argv[1:]], env={**os.environ, "DURABLE_KEYS": file.read_text()}))
