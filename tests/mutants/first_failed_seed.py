"""Prints the first seed that breaks a guarantee, and its first violation. Arguments: the first seed, and their number.

The plan is that of `hourglass sim --operators 5 --phases 6`.
"""

import sys

from hourglass.testing.simulation.campaign import run_seeds
from hourglass.testing.simulation.plan import Plan

if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    for result in run_seeds(Plan(operators=5, aggregators=2, phases=6), range(first, first + count), jobs=1):
        if not result.ok:
            sys.stdout.write(f"{result.seed} {result.violations[0]}\n")
            break
