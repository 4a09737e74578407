"""Prints for the author at once, whichever engine builds the book and however quiet that engine is."""

from __future__ import annotations

import re
import sys


def say(*lines: str) -> None:
    sys.stderr.write("".join(f"{printable(line)}\n" for line in lines))
    sys.stderr.flush()


def printable(line: str) -> str:
    """Replace the characters that would control a terminal."""
    return re.sub(r"[\x00-\x1f\x7f-\x9f]", "?", line)
