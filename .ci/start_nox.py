"""Installs the locked nox into `.nox/launcher`, and hands over to it. `python3 noxfile.py ARGUMENTS` runs this file.

It needs only Python, with either ensurepip or pip.
"""

from __future__ import annotations

import os
import platform
import signal
import subprocess
import sys
import venv
from pathlib import Path

OLDEST_PYTHON = (3, 11)
IS_WINDOWS = sys.platform == "win32"
ROOT = Path(__file__).resolve().parents[1]
LOCK = ROOT / ".ci" / "locks" / "main.txt"
LAUNCHER = ROOT / ".nox" / "launcher"
PYTHON = str(LAUNCHER / ("Scripts/python.exe" if IS_WINDOWS else "bin/python"))
RECEIPT = LAUNCHER / "installed.txt"
"""Names the Python and the lock of a finished installation. It is written last, so an interrupted one starts again."""


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True).returncode == 0


def find_pip() -> list[str]:
    """Return the command of a pip that installs into the launcher."""
    if succeeds(PYTHON, "-m", "ensurepip"):  # Debian packages it apart from Python
        return [PYTHON, "-m", "pip"]
    outer_pip = [sys.executable, "-m", "pip", "--python", PYTHON]
    if succeeds(*outer_pip, "--version"):
        return outer_pip
    sys.exit(
        f"{sys.executable} has neither ensurepip nor pip 22.3 or later. Install one of them, and run this again.\n"
        "On Debian and Ubuntu: sudo apt-get install python3-venv"
    )


def install_nox() -> None:
    sys.stderr.write("Installing nox into .nox/launcher\n")
    try:
        venv.create(LAUNCHER, clear=True, symlinks=not IS_WINDOWS)
    except OSError as error:
        sys.exit(f"{error}\nRun this in a copy of the project that you may write to, without the folder .nox.")
    if subprocess.call([*find_pip(), "install", "--quiet", "--disable-pip-version-check", "-c", str(LOCK), "nox", "uv"]):
        sys.exit("pip could not install nox: see its message above. Run this again where pip can reach PyPI.")


def main() -> None:
    if sys.version_info < OLDEST_PYTHON:
        sys.exit(f"This is Python {platform.python_version()}. Run the command again with Python 3.11 or later.")
    os.chdir(ROOT)
    receipt = f"{sys.version}\n".encode() + LOCK.read_bytes()
    is_installed = Path(PYTHON).exists() and RECEIPT.exists() and RECEIPT.read_bytes() == receipt
    if not is_installed:
        install_nox()
        RECEIPT.write_bytes(receipt)
    command = [PYTHON, "-m", "nox", *sys.argv[1:]]
    if IS_WINDOWS:  # there `execv` would return to the prompt at once
        signal.signal(signal.SIGINT, lambda *_: None)  # nox hears Ctrl-C too, and needs time to end its commands
        sys.exit(subprocess.call(command))
    os.execv(PYTHON, command)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("Interrupted. Run the same command to start again.")
