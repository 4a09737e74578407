"""Prints the bank's ledger."""

from bank import LEDGER

print(LEDGER.read_text() if LEDGER.exists() else "", end="")
