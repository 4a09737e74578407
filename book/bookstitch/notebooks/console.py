"""Prints for the author at once, whichever engine builds the book and however quiet that engine is."""

from __future__ import annotations

import sys

from bookstitch.advice import printable


def say(*lines: str) -> None:
    sys.stderr.write("".join(f"{printable(line)}\n" for line in lines))
    sys.stderr.flush()
