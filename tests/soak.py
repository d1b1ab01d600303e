"""`make soak`: run the checks that take too long for CI.

    PYTHONPATH=tests python -m soak [STEP ...]

Steps that depend on real time run first, one after another. The simulations in memory run beside them at idle priority,
so they get only the CPU time that is left over. The remaining steps then run side by side, so that no core is idle. The
run continues after a failed step, and ends with a table of each step's duration and result. No step repeats a test of
`.ci/run` unchanged. To run longer, set SEEDS (simulations), LIVES (for each template), OUTAGES (cases of the sweep),
INPUTS (for each decoder) and SECONDS_TO_RUN (each run of real processes).

After an interruption or a failure, the next whole run continues with the steps that have not passed, provided that the
commit and these settings are the same and no file is changed. Named steps always run, and count as well. Once a
whole run has passed, the next one starts afresh.
"""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from rich.console import Console
from rich.table import Table

ROOT = Path(__file__).parents[1]
SEEDS, INPUTS, SECONDS = (
    os.environ.get(name, usual)
    for name, usual in (("SEEDS", "200"), ("INPUTS", "0"), ("SECONDS_TO_RUN", "300"))
)
SETTINGS = ("SEEDS", "LIVES", "OUTAGES", "INPUTS", "SECONDS_TO_RUN", "PATIENCE")
PYTHON = sys.executable
HOURGLASS = str(Path(PYTHON).with_name("hourglass"))
CORES = os.cpu_count() or 1
WORKERS = str(CORES + 2)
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
REAL_TIME_STEPS: dict[str, tuple[str, ...]] = {
    "sweeps": (*PYTEST, "-m", "soak", "--ignore", "tests/amsterdam", "--ignore", "tests/kubelet"),
    "randomized": ("env", "EFFORT=1", *PYTEST, *RANDOMIZED),
    "lowest": ("make", "--no-print-directory", "test-lowest"),
    "amsterdam": (PYTHON, "-m", "amsterdam", "-q", "-n", WORKERS, "--dist", "worksteal"),
    "kubelet": (PYTHON, "-m", "kubelet", "-v"),
    "fuzzing": (PYTHON, "-m", "fuzzing", "--seconds", "5", "--inputs", INPUTS),
    "executions": (PYTHON, "-m", "e2e.soak", SECONDS),
    "chaos": (PYTHON, "-m", "e2e.chaos", "--seconds", SECONDS),
    "strangers": (PYTHON, "-m", "e2e.strangers", "--seconds", SECONDS),
    "flood": (PYTHON, "-m", "e2e.flood", "--seconds", SECONDS),
    "stream": (PYTHON, "-m", "e2e.long_stream", "--seconds", SECONDS),
    "restarts": (PYTHON, "-m", "e2e.rolling_restarts"),
    "endurance": (PYTHON, "-m", "e2e.chaos.endurance", "--seconds", SECONDS),
    "mutants": (PYTHON, "-m", "mutants"),
}
"""The steps that have deadlines or measure delays, which load of the same priority would falsify."""
COMPUTING_STEPS: dict[str, tuple[str, ...]] = {
    "proofs": (PYTHON, "-m", "proofs"),
    # A tick of every second makes this stream six times as costly as the template's other one.
    "markets": (PYTHON, "-m", "life", "markets", "--days", "20"),
    "two-chains": (PYTHON, "-m", "life", "two-chains", "--seeds", os.environ.get("LIVES", "1")),
    "lives": (PYTHON, "-m", "life", "--seeds", os.environ.get("LIVES", "1")),
}
"""The steps that load only slows down. Those that use one core come first, so that the others fill the gaps."""
BACKGROUND_STEPS: dict[str, tuple[str, ...]] = {
    "outages": (PYTHON, "-m", "outages", "--seed", "1", "--cases", os.environ.get("OUTAGES", "500")),
    "handovers": (HOURGLASS, "sim", "--own-tables", "--seeds", "60", "--operators", "5", "--phases", "2"),
    "simulation": (HOURGLASS, "sim", "--seeds", SEEDS, "--operators", "5", "--phases", "6"),
}
"""The steps without any timeout on the real clock, which can therefore wait for a core indefinitely."""
IDLE_PRIORITY = ("chrt", "--idle", "0")
STEPS = REAL_TIME_STEPS | COMPUTING_STEPS | BACKGROUND_STEPS


@dataclass(frozen=True, slots=True)
class StepResult:
    """The duration and exit code of a step."""

    name: str
    seconds: float
    code: int
    is_earlier: bool = False
    """True if the step passed in the run that this one continues."""

    def describe(self) -> str:
        if self.code:
            return f"failed ({self.code})"
        return "green, earlier" if self.is_earlier else "green"


def find_progress_folder() -> Path | None:
    """Return the folder that records the passed steps of this commit, or None if no commit describes the files."""
    git = partial(subprocess.run, cwd=ROOT, capture_output=True, text=True, check=False)
    commit = git(("git", "rev-parse", "HEAD"))
    if commit.returncode or git(("git", "status", "--porcelain")).stdout:
        return None
    identity = repr([commit.stdout, *map(os.environ.get, SETTINGS)])
    return ROOT / ".setup" / "soak" / hashlib.sha256(identity.encode()).hexdigest()[:16]


def write(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()


def run(name: str, *, has_prefix: bool) -> StepResult:
    """Run one step. With `has_prefix`, each line of its output begins with its name."""
    write(f"\n── {name}: {' '.join(STEPS[name])}\n")
    settings = {"PATIENCE": "4", "PYTHONPATH": f"{ROOT / 'tests'}"} | os.environ
    output = subprocess.PIPE if has_prefix else None
    errors = subprocess.STDOUT if has_prefix else None
    command = (*IDLE_PRIORITY, *STEPS[name]) if name in BACKGROUND_STEPS else STEPS[name]
    begun = time.monotonic()
    with subprocess.Popen(
        command, cwd=ROOT, env=settings, stdout=output, stderr=errors, text=True, errors="replace"
    ) as step:
        for line in step.stdout or ():
            write(f"{name}: {line}")
    return StepResult(name, time.monotonic() - begun, step.returncode)


def list_passed(progress: Path | None) -> list[StepResult]:
    """Return the steps that `progress` records."""
    if progress is None:
        return []
    passed = [name for name in STEPS if (progress / name).exists()]
    return [
        StepResult(name, float((progress / name).read_text("utf-8")), 0, is_earlier=True) for name in passed
    ]


def run_and_record(name: str, progress: Path | None, *, has_prefix: bool) -> StepResult:
    """Run a step, and record its outcome in `progress`."""
    if progress is not None:
        (progress / name).unlink(missing_ok=True)
    result = run(name, has_prefix=has_prefix)
    # A step proves nothing about the commit if someone has edited a file meanwhile.
    if progress is not None and result.code == 0 and find_progress_folder() == progress:
        progress.mkdir(parents=True, exist_ok=True)
        (progress / name).write_text(str(result.seconds), "utf-8")
    return result


def run_steps(names: Sequence[str], progress: Path | None) -> list[StepResult]:
    """Run the real-time steps and then the computing steps, with the background steps beside them throughout."""
    background = [name for name in names if name in BACKGROUND_STEPS]
    computing = [name for name in names if name in COMPUTING_STEPS]
    real_time = [name for name in names if name not in (*background, *computing)]
    run_beside_others = partial(run_and_record, progress=progress, has_prefix=len(names) > 1)
    # Every background step starts at once, so that none is still queued when Ctrl-C interrupts the others.
    with ThreadPoolExecutor(len(background) or 1) as background_pool, ThreadPoolExecutor(CORES) as pool:
        background_results = background_pool.map(run_beside_others, background)
        results = [run_and_record(name, progress, has_prefix=False) for name in real_time]
        return [*results, *pool.map(run_beside_others, computing), *background_results]


def build_summary(results: Sequence[StepResult]) -> Table:
    """Build the table of each step's duration and result."""
    summary = Table(title="make soak")
    for column in ("step", "minutes", "result"):
        summary.add_column(column)
    for step in results:
        summary.add_row(step.name, f"{step.seconds / 60:.1f}", step.describe())
    return summary


def main() -> int:
    """Run the named steps, or all. Return 1 if a step failed, and 2 if a name is unknown."""
    wanted = sys.argv[1:] or list(STEPS)
    if unknown := set(wanted) - STEPS.keys():
        sys.stderr.write(f"There is no step {min(unknown)}: choose from {', '.join(STEPS)}.\n")
        return 2
    is_whole = not sys.argv[1:]
    progress = find_progress_folder()
    results = list_passed(progress) if is_whole else []
    for passed in results:
        write(f"── {passed.name}: not repeated, because it has passed on this commit\n")
        wanted.remove(passed.name)
    results += run_steps(wanted, progress)
    Console().print(build_summary(results))
    if any(step.code for step in results):
        return 1
    if is_whole and progress is not None:
        shutil.rmtree(progress, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
