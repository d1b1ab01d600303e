"""Starts the sessions of pytest, and reads their records."""

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from tiers import Case, Tier
from tiers.costs import Record

RECORDS = Path("build", "tiers")
PYTEST = (sys.executable, "-m", "pytest")
CONTAINERS = (sys.executable, "-m", "containers")
CORES = len(os.sched_getaffinity(0))


def record_of(name: str) -> Record:
    return Record.load(RECORDS / f"{name}.json")


def collect() -> list[Case]:
    """Return every test that CI can run."""
    RECORDS.mkdir(parents=True, exist_ok=True)
    path = RECORDS / "cases.json"
    done = subprocess.run(
        [*PYTEST, "--collect-only", "-qq", f"--list-cases={path}"],
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        sys.exit(f"The tests cannot be collected:\n{done.stdout}{done.stderr}")
    return [Case(test, Tier(tier), *rest) for test, tier, *rest in json.loads(path.read_text("utf-8"))]


def _arguments(name: str, tests: Sequence[str], workers: int) -> list[str]:
    (selected := RECORDS / f"{name}.selected.json").write_text(json.dumps(tests), "utf-8")
    arguments = ["-q", f"--select={selected}", f"--record={RECORDS / name}.json"]
    if (workers := min(workers, len({test.partition("::")[0] for test in tests}))) > 1:
        arguments += [f"-n{workers}", "--dist=loadfile", "--no-loadscope-reorder"]
    return arguments


def run_alone(tests: Sequence[str]) -> bool:
    """Run the tests one by one, and return True if all pass."""
    return subprocess.run([*PYTEST, *_arguments("retry", tests, 1)], check=False).returncode == 0


def run_tiers(due: Mapping[Tier, Sequence[str]]) -> dict[Tier, int]:
    """Run each tier's tests, and return pytest's exit codes. A failure in one tier does not stop the others.

    A live network uses a fifth of a core even while it is idle, so work that delays it adds to the total. Only work
    without real-time deadlines runs beside live networks, at a low priority.
    """
    codes, log = dict[Tier, int](), RECORDS / "slow.log"

    def run(tier: Tier, program: Sequence[str], workers: int) -> None:
        if due[tier]:
            sys.stdout.write(f"── {tier}: {len(due[tier]):,} tests\n")
            sys.stdout.flush()
            codes[tier] = subprocess.run(
                [*program, *_arguments(tier, due[tier], workers)], check=False
            ).returncode

    with ExitStack() as stack:
        if due[Tier.SLOW]:
            sys.stdout.write(
                f"── slow: {len(due[Tier.SLOW]):,} tests in the background, with progress in {log}\n"
            )
            slow = subprocess.Popen(
                ["nice", *PYTEST, *_arguments(Tier.SLOW, due[Tier.SLOW], CORES)],
                env=os.environ | {"PATIENCE": "10"},
                stdout=stack.enter_context(log.open("w")),
                stderr=subprocess.STDOUT,
            )
            stack.enter_context(slow)
        run(Tier.NETWORK, PYTEST, CORES)
        run(Tier.CONTAINERS, CONTAINERS, CORES)
    if due[Tier.SLOW]:
        codes[Tier.SLOW] = slow.returncode
        sys.stdout.write(log.read_text("utf-8"))
    # One more worker keeps the cores busy while a test waits for a server or the disk.
    run(Tier.INTEGRATION, PYTEST, CORES + 1)
    return codes
