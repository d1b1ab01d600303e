"""Runs each mutant's test in a copy of the project, first without the mutant and then with it."""

import asyncio
import json
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from mutants.copies import python_in
from mutants.mutant import Mutant
from mutants.outcomes import FAILED, PASSED

CI_TESTS = "not containers and not soak"
"""The tests that CI runs without a Docker engine."""
RUNNER = Path("tests/mutants/outcomes.py")
SEED_RUNNER = Path("tests/mutants/first_failed_seed.py")
MAX_SEEDS = 500
RUN_LIMIT_S = 1_800.0
"""The time limit for one run of pytest. Each test also has its usual timeout, but collection has none."""
CLOSING_S = 20.0
"""How long interrupted tests have to end the processes that they started."""


class Verdict(NamedTuple):
    """The result of hunting one mutant."""

    mutant: Mutant
    problem: str = ""
    """The reason why the mutant does not count as caught."""
    output: str = ""
    """The output of the pytest run that had the problem."""


class Run(NamedTuple):
    """The result of one run of pytest."""

    outcomes: dict[str, str]
    output: str

    def outcome_of(self, test: str) -> str:
        """Return a test's outcome. A test has none if collection failed, or if CI_TESTS omits it."""
        return self.outcomes.get(test, "did not run")


async def hunt(mutants: Sequence[Mutant], copy: Path) -> AsyncIterator[Verdict]:
    """Yield each mutant's verdict. A mutant is caught if its test passes without it, and fails with it."""
    control = await run_tests(copy, dict.fromkeys(mutant.test for mutant in mutants))
    for mutant in mutants:
        if (outcome := control.outcome_of(mutant.test)) != PASSED:
            yield Verdict(mutant, f"without the mutant, the test {outcome}", control.output)
            continue
        with mutant.planted(copy):
            run = await run_tests(copy, ["--exitfirst", mutant.test])
        outcome = run.outcome_of(mutant.test)
        yield Verdict(mutant) if outcome == FAILED else Verdict(mutant, f"the test {outcome}", run.output)


async def run_tests(copy: Path, arguments: Iterable[str]) -> Run:
    """Run pytest in a copy of the project. Raises TimeoutError after RUN_LIMIT_S."""
    file = copy / "outcomes.json"
    file.write_text("{}", "utf-8")
    process = await asyncio.create_subprocess_exec(
        *(python_in(copy), "-P", copy / RUNNER, file),
        *("-q", "--tb=short", "-m", CI_TESTS, *arguments),
        cwd=copy,
        # Only the copy's virtual environment may decide what is imported.
        env={name: value for name, value in os.environ.items() if name != "PYTHONPATH"},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        async with asyncio.timeout(RUN_LIMIT_S):
            output, _ = await process.communicate()
    finally:
        await _end(process)
    return Run(json.loads(file.read_text("utf-8")), output.decode(errors="replace"))


async def _end(process: asyncio.subprocess.Process) -> None:
    """Interrupt the tests, so that they end what they started; kill them if that takes too long."""
    if process.returncode is not None:
        return
    process.send_signal(signal.SIGINT)
    try:
        async with asyncio.timeout(CLOSING_S):
            await process.communicate()
    except TimeoutError:
        os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


class FailedSeed(NamedTuple):
    """A seed, and a guarantee that it broke."""

    seed: int
    violation: str


def hunt_by_simulation(mutant: Mutant, copy: Path, first_seed: int) -> FailedSeed | None:
    """Return the first of MAX_SEEDS seeds that fails with the mutant. Raises RuntimeError if it fails without, too."""
    with mutant.planted(copy):
        found = _first_failed_seed(copy, first_seed, MAX_SEEDS, mutant.symptom)
    if found is not None and (unrelated := _first_failed_seed(copy, found.seed, 1)) is not None:
        raise RuntimeError(f"seed {found.seed} fails without the mutant: {unrelated.violation}")
    return found


def _first_failed_seed(copy: Path, first: int, count: int, symptom: str = "") -> FailedSeed | None:
    command = [str(python_in(copy)), "-I", str(copy / SEED_RUNNER), str(first), str(count), symptom]
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    seed, _, violation = output.strip().partition(" ")
    return FailedSeed(int(seed), violation) if seed else None
