"""Fuzz the decoders: every one, or those that are named.

    PYTHONPATH=tests python -m fuzzing                            a minute and a million inputs each
    PYTHONPATH=tests python -m fuzzing trigger --seconds 5 --inputs 0 --seed 7
    PYTHONPATH=tests python -m fuzzing trigger --replay FILE      one input again

An input that breaks a promise is made small and written into a file, and the command that replays it is printed. Once
the decoder is mended, the file belongs into tests/fuzzing/found/<target>/, which every run starts with.
"""

import argparse
import hashlib
import multiprocessing
import os
import sys
from collections.abc import Mapping
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

from fuzzing.engine import Finding, check, fuzz, patience, smaller
from fuzzing.targets import TARGETS

REPORT = (
    "# Fuzzing report",
    "",
    "Every decoder of what somebody else wrote, given valid inputs that were changed in a few places.",
    "Each gives a value or a typed refusal. Made by `python -m fuzzing --report FILE`.",
    "",
)
HEADER = f"{'target':20} {'inputs':>9} {'accepted':>8} {'refused at':>10} {'inputs/s':>9}"


class Outcome(NamedTuple):
    """What became of one target's inputs."""

    inputs: int = 0
    accepted: float = 0.0
    places: int = 0
    speed: float = 0.0
    finding: str = ""
    """The input that broke a promise, if one did."""


def main() -> int:
    """1 if a promise was broken."""
    parser = argparse.ArgumentParser(
        prog="python -m fuzzing", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"one of {', '.join(TARGETS)}")
    parser.add_argument("--inputs", type=int, default=1_000_000, help="at least so many for each target")
    parser.add_argument("--seconds", type=float, default=60.0, help="of CPU time at least for each target")
    parser.add_argument("--seed", type=int, default=0, help="the same gives the same inputs")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="targets at a time")
    parser.add_argument("--report", type=Path, metavar="FILE", help="write what came of it in Markdown")
    parser.add_argument("--findings", type=Path, default=Path("fuzz-findings"), help="where to write inputs")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="give the named target this input only")
    asked = parser.parse_args()
    unknown = [name for name in asked.targets if name not in TARGETS]
    if unknown or (asked.replay and len(asked.targets) != 1):
        parser.error(f"no target is called {unknown[0]}" if unknown else "name the one target to replay for")
    if asked.replay:
        return _replay(asked.targets[0], asked.replay)
    sys.stdout.write(HEADER + "\n")
    sys.stdout.flush()
    names = asked.targets or list(TARGETS)
    rows = _rows_of(asked.report) if asked.report else {}
    broken = False
    # Only a forked worker has the functions of a package's `__main__`.
    with ProcessPoolExecutor(asked.jobs, multiprocessing.get_context("fork")) as pool:
        under_way = {pool.submit(_run, name, asked): name for name in names}
        for ended in as_completed(under_way):
            name, outcome = under_way[ended], ended.result()
            broken |= bool(outcome.finding)
            sys.stdout.write(f"{name:20} {outcome.finding or _row(outcome)}\n")
            sys.stdout.flush()
            if asked.report:
                rows[name] = _reported_row(name, outcome)
                asked.report.write_text(_page(rows), "utf-8")
    return int(broken)


def _run(name: str, asked: argparse.Namespace) -> Outcome:
    try:
        tally = fuzz(TARGETS[name], asked.seed, asked.inputs, asked.seconds)
    except Finding as finding:
        return Outcome(finding=reported(finding, asked.findings))
    share, speed = tally.accepted / tally.inputs, tally.inputs / tally.cpu_s
    return Outcome(tally.inputs, share, len(tally.places), speed)


def _row(one: Outcome) -> str:
    return f"{one.inputs:9} {one.accepted:8.1%} {one.places:10} {one.speed:9.0f}"


def _page(rows: Mapping[str, str]) -> str:
    """A report in Markdown."""
    lines = [
        *REPORT,
        "| decoder | inputs | accepted | refused at so many places | broken promises |",
        "|---|---|---|---|---|",
        *(rows[name] for name in TARGETS if name in rows),
    ]
    return "\n".join(lines) + "\n"


def _reported_row(name: str, one: Outcome) -> str:
    return f"| {name} | {one.inputs:,} | {one.accepted:.1%} | {one.places} | {int(bool(one.finding))} |"


def _rows_of(report: Path) -> dict[str, str]:
    """What an earlier run has written: a run of some targets leaves the others' rows."""
    if not report.exists():
        return {}
    rows = (line for line in report.read_text("utf-8").splitlines() if line.startswith("| "))
    return {row.split("|")[1].strip(): row for row in rows}


def reported(finding: Finding, folder: Path) -> str:
    """What is wrong, and how to see it again. Writes the input, made small, into this folder."""
    small = smaller(finding)
    file = folder / f"{small.target.name}-{hashlib.sha256(small.data).hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    file.write_bytes(small.data)
    command = f"PYTHONPATH=tests .venv/bin/python -m fuzzing {small.target.name} --replay {file}"
    return f"{small}\nAgain: {command}"


def _replay(name: str, file: Path) -> int:
    try:
        with patience():
            place = check(TARGETS[name], file.read_bytes())
    except Finding as finding:
        sys.stdout.write(f"{finding}\n")
        return 1
    sys.stdout.write("accepted\n" if place is None else f"refused as it should be: {place[0].__name__}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
