"""`make soak`: run the checks that take too long for CI, one step after the other.

    PYTHONPATH=tests python -m soak [STEP ...]

The run continues after a failed step, and ends with a table of each step's duration and result. No step repeats a test
of `.ci/run` unchanged. To run longer, set SEEDS (simulations), LIVES (for each template), OUTAGES (cases of the sweep),
INPUTS (for each decoder) and SECONDS_TO_RUN (each run of real processes).
"""

import os
import re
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
PYTEST = (PYTHON, "-m", "pytest", "-q", "-n", WORKERS, "--dist", "worksteal")
RANDOMIZED = tuple(
    str(path.relative_to(ROOT))
    for path in sorted((ROOT / "tests").rglob("test_*.py"))
    if re.search(
        r"^from (hypothesis\b|support.effort import .*\b(share|EFFORT)\b)",
        path.read_text("utf-8"),
        re.MULTILINE,
    )
)
"""The test files whose number of random cases depends on EFFORT."""
STEPS: dict[str, tuple[str, ...]] = {
    "sweeps": (*PYTEST, "-m", "soak", "--ignore", "tests/amsterdam", "--ignore", "tests/kubelet"),
    "randomized": ("env", "EFFORT=1", *PYTEST, *RANDOMIZED),
    "lowest": ("make", "--no-print-directory", "test-lowest"),
    "amsterdam": (PYTHON, "-m", "amsterdam", "-q", "-n", WORKERS, "--dist", "worksteal"),
    "kubelet": (PYTHON, "-m", "kubelet", "-v"),
    "simulation": (HOURGLASS, "sim", "--seeds", SEEDS, "--operators", "5", "--phases", "6"),
    "handovers": (HOURGLASS, "sim", "--own-tables", "--seeds", "60", "--operators", "5", "--phases", "2"),
    "lives": (PYTHON, "-m", "life", "--seeds", os.environ.get("LIVES", "1")),
    "two-chains": (PYTHON, "-m", "life", "two-chains", "--seeds", os.environ.get("LIVES", "1")),
    "outages": (PYTHON, "-m", "outages", "--seed", "1", "--cases", os.environ.get("OUTAGES", "500")),
    # A tick of every second makes this stream six times as costly as the template's other one.
    "markets": (PYTHON, "-m", "life", "markets", "--days", "20"),
    "fuzzing": (PYTHON, "-m", "fuzzing", "--seconds", "5", "--inputs", INPUTS),
    "executions": (PYTHON, "-m", "e2e.soak", SECONDS),
    "chaos": (PYTHON, "-m", "e2e.chaos", "--seconds", SECONDS),
    "strangers": (PYTHON, "-m", "e2e.strangers", "--seconds", SECONDS),
    "flood": (PYTHON, "-m", "e2e.flood", "--seconds", SECONDS),
    "stream": (PYTHON, "-m", "e2e.long_stream", "--seconds", SECONDS),
    "restarts": (PYTHON, "-m", "e2e.rolling_restarts"),
    "endurance": (PYTHON, "-m", "e2e.chaos.endurance", "--seconds", SECONDS),
    "mutants": (PYTHON, "-m", "mutants"),
    "proofs": (PYTHON, "-m", "proofs"),
}


@dataclass(frozen=True, slots=True)
class StepResult:
    """The duration and exit code of a step."""

    name: str
    seconds: float
    code: int


def run(name: str) -> StepResult:
    """Run one step without capturing its output."""
    sys.stdout.write(f"\n── {name}: {' '.join(STEPS[name])}\n")
    sys.stdout.flush()
    settings = {"PATIENCE": "4", "PYTHONPATH": f"{ROOT / 'tests'}"} | os.environ
    begun = time.monotonic()
    code = subprocess.run(STEPS[name], cwd=ROOT, env=settings, check=False).returncode
    return StepResult(name, time.monotonic() - begun, code)


def build_summary(results: Sequence[StepResult]) -> Table:
    """Build the table of each step's duration and result."""
    summary = Table(title="make soak")
    for column in ("step", "minutes", "result"):
        summary.add_column(column)
    for step in results:
        summary.add_row(
            step.name, f"{step.seconds / 60:.1f}", "green" if step.code == 0 else f"failed ({step.code})"
        )
    return summary


def main() -> int:
    """Run the named steps, or all. Return 1 if a step failed, and 2 if a name is unknown."""
    wanted = sys.argv[1:] or list(STEPS)
    if unknown := set(wanted) - STEPS.keys():
        sys.stderr.write(f"There is no step {min(unknown)}: choose from {', '.join(STEPS)}.\n")
        return 2
    results = [run(name) for name in wanted]
    Console().print(build_summary(results))
    return int(any(step.code for step in results))


if __name__ == "__main__":
    sys.exit(main())
