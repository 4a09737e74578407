"""Serves a site as a university's server would: from Debian's nginx, with its own table of types, below a sub-path."""

from __future__ import annotations

import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

STOCK_TYPES = Path("/etc/nginx/mime.types")
CONFIG = """
daemon off;
master_process off;  # one process, of this user, which can read the test's folders
pid nginx.pid;
error_log stderr;
events {{}}
http {{
    include {types};
    default_type application/octet-stream;
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    server {{
        listen 127.0.0.1:{port};
        root www;
    }}
}}
"""


@contextmanager
def nginx(site: Path) -> Iterator[str]:
    """Yield the site's address. The test is skipped if there is no nginx."""
    program = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
    if program is None or not STOCK_TYPES.exists():
        pytest.skip("there is no nginx on this machine (Debian: apt-get install nginx)")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as name:
        prefix = Path(name)
        (prefix / "nginx.conf").write_text(CONFIG.format(types=STOCK_TYPES, port=port), "utf8")
        (prefix / "www/~teacher").mkdir(parents=True)
        (prefix / "www/~teacher/course").symlink_to(site)
        with subprocess.Popen([program, "-p", name, "-c", "nginx.conf", "-e", "stderr"]) as server:
            try:
                while not (prefix / "nginx.pid").exists():  # it writes the file once it listens
                    assert server.poll() is None, "nginx did not start"
                    time.sleep(0.01)
                yield f"http://127.0.0.1:{port}/~teacher/course/"
            finally:
                server.kill()
