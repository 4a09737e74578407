"""Spells the commands that messages suggest, so that the author can paste them, and the names that messages quote."""

from __future__ import annotations

import shlex
import shutil
import subprocess
import sys
from pathlib import Path


def shell_line(*words: str | Path) -> str:
    """Return a command with the quotes that this system's shell needs."""
    texts = [str(word) for word in words]
    return subprocess.list2cmdline(texts) if sys.platform == "win32" else shlex.join(texts)


def command(*arguments: str | Path) -> str:
    """Return a command of bookstitch, spelled as this program was started. Where it is a tool, `python` cannot import it."""
    script = Path(sys.argv[0])
    if script.stem == "bookstitch":
        return shell_line(shortest_name(script), *arguments)
    return shell_line(shortest_name(Path(sys.executable)), "-m", "bookstitch", *arguments)


def command_for(root: Path, *arguments: str) -> str:
    """Return a command for the book in ``root``. It names that folder unless it is the current one."""
    return command(*arguments) if root.resolve() == Path.cwd().resolve() else command(*arguments, root)


def shortest_name(program: Path) -> str | Path:
    """Return a program's bare name if the shell finds this very program by it, or else its path."""
    found_path = shutil.which(program.name)
    is_on_path = found_path is not None and Path(found_path).parent == program.parent
    return program.name.removesuffix(".exe") if is_on_path else program


def printable(line: str) -> str:
    """Return a line with its control characters spelled out, so that a file's name cannot steer the terminal."""
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in line)
