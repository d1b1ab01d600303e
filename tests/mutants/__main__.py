"""`make mutants`: plants each bug in a copy of the project, and checks that the bug's test catches it.

    PYTHONPATH=tests python -m mutants [--only WORD]... [--report FILE]
    PYTHONPATH=tests python -m mutants --simulator [--only WORD]... [--seed N]

Exits with 1 unless every mutant is caught. With `--simulator`, only the simulator hunts the Byzantine mutants, and the
command prints how many seeds each needed.
"""

import argparse
import asyncio
import os
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from mutants.copies import project_copy
from mutants.hunting import Verdict, hunt, hunt_by_simulation
from mutants.mutant import Mutant
from mutants.planted import BYZANTINE, MUTANTS

MAX_WORKERS = 8
"""Each worker copies and compiles the project, which takes as long as several mutants."""
INTERRUPTED = 130
REPORT_HEAD = """# Mutants

Bugs that are planted into this project's own code, one at a time, and the test that catches each in CI.

| Bug | Effect | Caught by |
|---|---|---|
"""


def format_row(verdict: Verdict) -> str:
    """Return a verdict as a line of the report's table."""
    mutant = verdict.mutant
    problem = f"**not caught: {verdict.problem}** " if verdict.problem else ""
    return f"| {mutant.name} | {mutant.effect} | {problem}`{mutant.test}` |\n"


async def hunt_all(chosen: Sequence[Mutant]) -> list[Verdict]:
    """Share the mutants among the processors, and print each verdict as soon as it is known."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGINT, signal.SIGTERM):
        # Cancelled hunts end their tests and remove their copies.
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    verdicts: dict[Mutant, Verdict] = {}

    async def hunt_share(share: Sequence[Mutant]) -> None:
        with project_copy() as copy:
            async for verdict in hunt(share, copy):
                verdicts[verdict.mutant] = verdict
                sys.stdout.write(format_row(verdict))
                sys.stdout.flush()

    workers = min(len(os.sched_getaffinity(0)), len(chosen), MAX_WORKERS)
    async with asyncio.TaskGroup() as group:
        for first in range(workers):
            group.create_task(hunt_share(chosen[first::workers]))
    return [verdicts[mutant] for mutant in chosen]


def count_seeds(chosen: Sequence[Mutant], first_seed: int) -> int:
    """Print how many seeds the simulator needs for each mutant. Return the exit code."""
    survivors = 0
    with project_copy() as copy:
        for mutant in chosen:
            found = hunt_by_simulation(mutant, copy, first_seed)
            survivors += found is None
            outcome = (
                "**survived** | " if found is None else f"{found.seed - first_seed + 1} | {found.violation}"
            )
            sys.stdout.write(f"| {mutant.name} | {outcome} |\n")
            sys.stdout.flush()
    return 1 if survivors else 0


def main() -> int:
    """Hunt the chosen mutants, and return the exit code."""
    arguments = argparse.ArgumentParser()
    arguments.add_argument(
        "--only", action="append", metavar="WORD", help="hunt mutants with this in their name"
    )
    arguments.add_argument("--report", type=Path, metavar="FILE", help="write the table to this file")
    arguments.add_argument("--simulator", action="store_true", help="hunt with the simulator alone")
    arguments.add_argument("--seed", type=int, default=0, metavar="N", help="the simulator's first seed")
    options = arguments.parse_args()
    candidates, words = BYZANTINE if options.simulator else MUTANTS, options.only or [""]
    chosen = [mutant for mutant in candidates if any(word in mutant.name for word in words)]
    if not chosen:
        arguments.error(f"no mutant's name contains any of {words}; see tests/mutants/planted.py")
    if options.simulator:
        return count_seeds(chosen, options.seed)
    started_at = time.monotonic()
    try:
        verdicts = asyncio.run(hunt_all(chosen))
    except asyncio.CancelledError:
        return INTERRUPTED
    missed = [verdict for verdict in verdicts if verdict.problem]
    sys.stdout.writelines(dict.fromkeys(f"\n{verdict.output}" for verdict in missed))
    sys.stdout.writelines(map(format_row, missed))
    count = f"{len(verdicts) - len(missed)} of {len(verdicts)} caught"
    sys.stdout.write(f"{count} in {time.monotonic() - started_at:.0f} s.\n")
    if options.report is not None:
        table = "".join(map(format_row, verdicts))
        options.report.write_text(f"{REPORT_HEAD}{table}\n{count}. Measured by `make mutants`.\n", "utf-8")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
