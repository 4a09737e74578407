"""Plays seed after seed, and prints every order that differs from the model."""

from __future__ import annotations

import argparse
import logging
import sys

from histories.stores import STORES
from histories.trial import Trial


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m histories", description=__doc__)
    parser.add_argument("--store", choices=STORES, action="append", help="may be given several times (default: all three)")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--seeds", type=int, default=6, help="how many seeds on each store (default: 6)")
    parser.add_argument("--orders", type=int, default=100, help="how many orders in each seed (default: 100)")
    options, failed = parser.parse_args(), False
    logging.disable(logging.CRITICAL)
    for name in options.store or STORES:
        for seed in range(options.first, options.first + options.seeds):
            with STORES[name](seed) as store:
                problems = Trial(store, seed, options.orders).play()
            print(*problems, f"{name}, seed {seed}: {len(problems)} of {options.orders} orders differ", sep="\n", flush=True)
            failed |= bool(problems)
    return failed


if __name__ == "__main__":
    sys.exit(main())
