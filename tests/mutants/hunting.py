"""Runs what each change runs on a copy with one fault in it, nearest tests first, until a test fails."""

import asyncio
import os
import signal
import subprocess
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from mutants.copies import copy_of, python_in
from mutants.planted import Mutant

EACH_CHANGE = "not containers and not soak"
"""The tests that `make test` selects."""
LEFT_OUT = ("tests/contracts", "tests/containers", "tests/unit/test_mutants.py")
"""Tests of the Solidity sources, which no mutant changes; tests that need Docker; and the test that each mutant can
be planted, which fails wherever one is."""
FARTHER = ("tests/unit", "tests/simulation", "tests/conformance", "tests/integration", "tests")
"""Where to look when the unit tests of the changed package find nothing."""
RUNNER = Path("tests/mutants/first_failure.py")
SEED_RUNNER = Path("tests/mutants/first_failed_seed.py")
MAX_SEEDS = 500
CLOSING_S = 20.0
"""How long interrupted tests have to end the processes that they started."""
PASSED_CODES = (0, 5)
"""Pytest's exit codes if all tests pass, and if none is selected."""


async def hunt(mutant: Mutant, source: Path) -> str | None:
    """The id of the first test that fails because of this mutant; None if all pass.

    A test that fails without the mutant, too, does not count.
    """
    unreliable: list[str] = []
    with copy_of(source) as copy:
        for files in nearest_first(copy, mutant.file):
            while True:
                with mutant.planted(copy):
                    failed = await _first_failure(copy, [*files, *unreliable])
                if failed is None:
                    break
                if await _first_failure(copy, [failed]) is None:
                    return failed
                unreliable.append(f"--deselect={failed}")
    return None


class FailedSeed(NamedTuple):
    """A seed, and a guarantee that it broke."""

    seed: int
    violation: str


def hunt_by_simulation(mutant: Mutant, source: Path, first_seed: int) -> FailedSeed | None:
    """Return the first of MAX_SEEDS seeds that fails with the mutant. Raises RuntimeError if it fails without, too."""
    with copy_of(source) as copy:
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


def nearest_first(copy: Path, changed: str) -> Iterator[list[str]]:
    """The files of tests in groups: first the unit tests of the changed file's package, last the slowest.

    Of each folder, files that import the changed module come first, as a group of their own.
    """
    package = Path(changed).parent.parts
    folders = (f"tests/unit/{package[1] if package[0] == 'hourglass' else package[0]}", *FARTHER)
    module = changed.removesuffix(".py").replace("/", ".")

    def distance(file: Path) -> tuple[int, bool]:
        folder = next(place for place, folder in enumerate(folders) if file.is_relative_to(copy / folder))
        return folder, module not in file.read_text("utf-8")

    files = [
        file
        for file in sorted((copy / "tests").rglob("test_*.py"))
        if not any(file.is_relative_to(copy / name) for name in LEFT_OUT)
    ]
    for _, group in groupby(sorted(files, key=distance), distance):
        yield [str(file.relative_to(copy)) for file in group]


async def _first_failure(copy: Path, selected: Iterable[str]) -> str | None:
    """Run these tests until one fails: its id."""
    found = copy / "first-failure"
    found.unlink(missing_ok=True)
    process = await asyncio.create_subprocess_exec(
        python_in(copy),
        "-P",
        copy / RUNNER,
        found,
        *("-q", "--tb=short", "-m", EACH_CHANGE),
        *selected,
        cwd=copy,
        # The copy's environment says what is imported.
        env={name: value for name, value in os.environ.items() if name != "PYTHONPATH"},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        output, _ = await process.communicate()
    finally:
        await _end(process)
    if found.exists():
        return found.read_text("utf-8")
    if process.returncode not in PASSED_CODES:
        raise RuntimeError(f"pytest ended with {process.returncode}:\n{output.decode(errors='replace')}")
    return None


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
