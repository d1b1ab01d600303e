"""`make soak`: everything that takes too long for each change, one step after the other.

    PYTHONPATH=tests python -m soak [STEP ...]

A step that fails does not keep the next ones from running. At the end a table says what ran, for how long, and with
which result. To run longer, set SEEDS (simulations), INPUTS (for each decoder) and SECONDS_TO_RUN (executions in a row,
faults, and attacks).
"""

import os
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.table import Table

ROOT = Path(__file__).parents[1]
SEEDS, INPUTS, SECONDS = (
    os.environ.get(name, usual)
    for name, usual in (("SEEDS", "200"), ("INPUTS", "0"), ("SECONDS_TO_RUN", "300"))
)
PYTHON = sys.executable
HOURGLASS = str(Path(PYTHON).with_name("hourglass"))
WORKERS = str((os.cpu_count() or 1) + 2)
PYTEST = (PYTHON, "-m", "pytest", "-n", WORKERS, "--dist", "worksteal", "-m", "not containers")
ELSEWHERE = ("--ignore", "tests/amsterdam")
"""Has a step of its own, which builds what it needs."""
AT_FULL_EFFORT = ("env", "EFFORT=1")
"""Draws all that tests can draw. Mutants are hunted with the effort of each change."""
STEPS: dict[str, tuple[str, ...]] = {
    "tests": (*AT_FULL_EFFORT, *PYTEST, *ELSEWHERE),
    "amsterdam": (PYTHON, "-m", "amsterdam"),
    "containers": (PYTHON, "-m", "containers"),
    "simulation": (HOURGLASS, "sim", "--seeds", SEEDS, "--operators", "5", "--phases", "6"),
    "fuzzing": (PYTHON, "-m", "fuzzing", "--seconds", "5", "--inputs", INPUTS),
    "executions": (PYTHON, "-m", "e2e.soak", SECONDS),
    "chaos": (PYTHON, "-m", "e2e.chaos", "--seconds", SECONDS),
    "strangers": (PYTHON, "-m", "e2e.strangers", "--seconds", SECONDS),
    "flood": (PYTHON, "-m", "e2e.flood", "--seconds", SECONDS),
    "stream": (PYTHON, "-m", "e2e.long_stream", "--seconds", SECONDS),
    "endurance": (PYTHON, "-m", "e2e.chaos.endurance", "--seconds", SECONDS),
    "mutants": (PYTHON, "-m", "mutants"),
    "proofs": (PYTHON, "-m", "proofs"),
}


@dataclass(frozen=True, slots=True)
class Ended:
    """What became of a step."""

    name: str
    seconds: float
    code: int


def run(name: str) -> Ended:
    """Run one step, whose output is the screen's."""
    sys.stdout.write(f"\n── {name}: {' '.join(STEPS[name])}\n")
    sys.stdout.flush()
    settings = {"PATIENCE": "4", "PYTHONPATH": f"{ROOT / 'tests'}"} | os.environ
    begun = time.monotonic()
    code = subprocess.run(STEPS[name], cwd=ROOT, env=settings, check=False).returncode
    return Ended(name, time.monotonic() - begun, code)


def table(ended: Sequence[Ended]) -> Table:
    """What ran, for how long, and what came of it."""
    made = Table(title="make soak")
    for column in ("step", "minutes", "result"):
        made.add_column(column)
    for one in ended:
        made.add_row(
            one.name, f"{one.seconds / 60:.1f}", "green" if one.code == 0 else f"failed ({one.code})"
        )
    return made


def main() -> int:
    """1 if a step failed, 2 if there is none of that name."""
    wanted = sys.argv[1:] or list(STEPS)
    if unknown := set(wanted) - STEPS.keys():
        sys.stderr.write(f"There is no step {min(unknown)}: choose from {', '.join(STEPS)}.\n")
        return 2
    ended = [run(name) for name in wanted]
    Console().print(table(ended))
    return int(any(one.code for one in ended))


if __name__ == "__main__":
    sys.exit(main())
