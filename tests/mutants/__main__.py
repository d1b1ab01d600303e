"""`make mutants`: plants each mutant into a copy of the project, and runs there what each change runs.

    PYTHONPATH=tests python -m mutants [--only WORD] [--report FILE]
    PYTHONPATH=tests python -m mutants --simulator [--only WORD] [--seed N]

Exits with 1 if more than one of all mutants survives, or any of those that were chosen. With `--simulator`, only
the simulator hunts the Byzantine mutants, and the command prints how many seeds each needed.
"""

import argparse
import asyncio
import os
import signal
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from mutants.copies import snapshot
from mutants.hunting import hunt, hunt_by_simulation
from mutants.planted import BYZANTINE, MUTANTS, Mutant

LEAST = len(MUTANTS) - 1
"""How many must be caught."""
LIMIT_S = 1_800.0
"""How long one hunt may take: a survivor runs all tests, one after the other."""
INTERRUPTED = 130
TITLE = """# Mutants

Faults that are planted into this project's own code, one at a time, and the first test that fails because of each.
The tests are those of `make test`."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of one mutant."""

    mutant: Mutant
    caught_by: str | None
    remark: str = "survived"
    """Stands in place of a test."""

    def __str__(self) -> str:
        found = f"**{self.remark}**" if self.caught_by is None else f"`{self.caught_by}`"
        return f"| {self.mutant.name} | {self.mutant.what} | {found} |"


async def hunt_all(chosen: Sequence[Mutant]) -> list[Outcome]:
    """Hunt as many at a time as there are processors; print each outcome as it is known."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGINT, signal.SIGTERM):
        # Cancelled hunts end their tests and remove their copies.
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    free = asyncio.Semaphore(os.cpu_count() or 1)

    async def outcome(mutant: Mutant, source: Path) -> Outcome:
        async with free:
            try:
                async with asyncio.timeout(LIMIT_S):
                    made = Outcome(mutant, await hunt(mutant, source))
            except TimeoutError:
                made = Outcome(mutant, None, f"nothing found in {LIMIT_S:.0f} s")
        sys.stdout.write(f"{made}\n")
        sys.stdout.flush()
        return made

    with snapshot() as source:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(outcome(mutant, source)) for mutant in chosen]
    return [task.result() for task in tasks]


def count_seeds(chosen: Sequence[Mutant], first_seed: int) -> int:
    """Print how many seeds the simulator needs for each mutant. Return the exit code."""
    survivors = 0
    with snapshot() as source:
        for mutant in chosen:
            found = hunt_by_simulation(mutant, source, first_seed)
            survivors += found is None
            outcome = (
                "**survived** | " if found is None else f"{found.seed - first_seed + 1} | {found.violation}"
            )
            sys.stdout.write(f"| {mutant.name} | {outcome} |\n")
            sys.stdout.flush()
    return 1 if survivors else 0


def main() -> int:
    """Hunt them all, and write the table."""
    arguments = argparse.ArgumentParser()
    arguments.add_argument("--only", default="", metavar="WORD", help="hunt those with this in their name")
    arguments.add_argument("--report", type=Path, metavar="FILE", help="write the table there")
    arguments.add_argument("--simulator", action="store_true", help="hunt with the simulator alone")
    arguments.add_argument("--seed", type=int, default=0, metavar="N", help="the simulator's first seed")
    options = arguments.parse_args()
    if options.simulator:
        return count_seeds([mutant for mutant in BYZANTINE if options.only in mutant.name], options.seed)
    chosen = [mutant for mutant in MUTANTS if options.only in mutant.name]
    try:
        outcomes = asyncio.run(hunt_all(chosen))
    except asyncio.CancelledError:
        return INTERRUPTED
    caught = sum(outcome.caught_by is not None for outcome in outcomes)
    count = f"{caught} of {len(outcomes)} caught."
    sys.stdout.write(f"{count}\n")
    if options.report is not None:
        table = "\n".join(("| fault | what it does | caught by |", "|---|---|---|", *map(str, outcomes)))
        options.report.write_text(f"{TITLE}\n\n{table}\n\n{count} Measured by `make mutants`.\n", "utf-8")
    return 0 if caught >= min(LEAST, len(outcomes)) else 1


if __name__ == "__main__":
    sys.exit(main())
