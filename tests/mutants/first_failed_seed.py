"""Prints the first seed with a violation that contains a text. Arguments: first seed, number of seeds, text.

The plan is that of `hourglass sim --operators 5 --phases 6`.
"""

import sys

from hourglass.devtools.simulator.campaign import run_seeds
from hourglass.devtools.simulator.plan import Plan

if __name__ == "__main__":
    first, count = map(int, sys.argv[1:3])
    for result in run_seeds(Plan(operators=5, aggregators=2, phases=6), range(first, first + count), jobs=1):
        if matching := [violation for violation in result.violations if sys.argv[3] in violation]:
            sys.stdout.write(f"{result.seed} {matching[0]}\n")
            break
