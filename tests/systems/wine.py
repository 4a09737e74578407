"""Runs Python for Windows on Linux, under Wine: ``python tests/systems/wine.py FOLDER EXTRAS [ARGUMENT ...]``.

The first call installs that Python into the folder, with the wheels that Windows would get for the library and the comma-separated
extras. The arguments go to that Python, which imports the library from this checkout. `nox -s wine` calls it.

It needs x86-64, Debian's packages wine, wine64 and binutils, and micromamba and uv on the path.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION = "3.13"
TOOLS = ("wine", "ld", "micromamba", "uv")
FOR_TESTS = ("pytest", "pytest-timeout", "hypothesis", "pydantic", "attrs", "anyio", "httpx", "nbclient", "jupytext")


def on_drive(path: Path) -> str:
    """Return a path of this machine as Windows programs see it."""
    return "Z:" + str(path).replace("/", "\\")


def environment(folder: Path) -> dict[str, str]:
    own = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "VIRTUAL_ENV", "TMPDIR"))}
    return own | {
        "PYTHONUTF8": os.environ.get("PYTHONUTF8", "0"),
        "WINEPREFIX": str(folder / "prefix"),
        "WINEDEBUG": os.environ.get("WINEDEBUG", "-all"),
        # No Mono, Gecko, debugger or menus, and no mount manager, which slows every `stat`.
        # The C and C++ runtimes are Microsoft's, which come with this Python: with Wine's, NumPy crashes and RocksDB hangs.
        "WINEDLLOVERRIDES": (
            "mscoree,mshtml,winedbg.exe,winemenubuilder.exe,mountmgr.sys=;msvcp140,vcruntime140,vcruntime140_1=n;ucrtbase=n,b"
        ),
        "WINEPATH": ";".join(on_drive(folder / "python" / part) for part in ("", "Library/bin")),
        "LC_ALL": "C.UTF-8",
        # On some machines Wine cannot name the user, whom Jupyter looks up to set the permissions of a kernel's connection file.
        "JUPYTER_ALLOW_INSECURE_WRITES": "1",
    }


def install_python(folder: Path) -> None:
    """Install Python, without the two calls that it can do without and Wine 8 lacks."""
    python = folder / "python"
    channel = ["--override-channels", "--channel", "conda-forge", "--platform", "win-64"]
    subprocess.run(["micromamba", "create", "--quiet", "--yes", *channel, "--prefix", python, f"python={VERSION}"], check=True)
    shutil.rmtree(python / "lib", ignore_errors=True)  # micromamba puts pip there, and Wine would take it for Lib
    (python / "DLLs" / "_wmi.pyd").unlink()
    (python / "Lib" / "site-packages" / "wine.pth").write_text("import _winapi; del _winapi.CopyFile2\n")


def install_windows(folder: Path) -> None:
    """Make a Windows 10, and add the one function that wheels built with Rust need and Wine 8 lacks."""
    subprocess.run(["wine", "winecfg", "-v", "win10"], env=environment(folder), stdout=subprocess.DEVNULL, check=True)
    library = folder / "prefix/drive_c/windows/system32/bcryptprimitives.dll"
    if not library.exists():
        exports = folder / "bcryptprimitives.def"
        exports.write_text("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n")  # which is RtlGenRandom
        subprocess.run(["ld", "-m", "i386pep", "--shared", "--entry=0", "-o", library, exports], check=True)


def install_wheels(folder: Path, extras: list[str]) -> None:
    """Install this checkout, and what it needs."""
    packages = folder / "python" / "Lib" / "site-packages"
    (packages / "checkout.pth").write_text(f"{on_drive(ROOT)}\n{on_drive(ROOT / 'book')}\n")
    (folder / "python" / "durable.bat").write_text("@python -m durable %*\n")
    target = ["--target", packages, "--python-platform", "windows", "--python-version", VERSION]
    wanted = ["--requirements", ROOT / "pyproject.toml", *(f"--extra={extra}" for extra in extras), *FOR_TESTS, "ipykernel"]
    wanted += tomllib.loads((ROOT / "book/pyproject.toml").read_text("utf8"))["project"]["dependencies"]
    subprocess.run(["uv", "pip", "install", "--quiet", "--python", sys.executable, *target, *wanted], check=True)


def run(folder: Path, arguments: list[str]) -> int:
    """Run Python, and then end whatever it has left behind."""
    command = ["wine", folder / "python" / "python.exe", "-u", *arguments]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}  # Wine cannot use every stream
    with subprocess.Popen(command, env=environment(folder), **pipes) as python, subprocess.Popen(["cat"], stdin=python.stdout):
        try:
            return python.wait()
        finally:
            subprocess.run(["wineserver", "--kill"], env=environment(folder), check=False)


def main(place: str, extras: str, *arguments: str) -> int:
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)}: not installed\n\n{__doc__}")
    folder = Path(place).resolve()
    if not (ready := folder / "ready").exists():
        folder.mkdir(parents=True, exist_ok=True)
        install_python(folder)
        install_windows(folder)
        ready.touch()
    install_wheels(folder, extras.split(","))
    return run(folder, list(arguments) or ["--version"])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
