"""python -m e2e.chaos: let a storm go over a network of real processes. Exit code 1 if a promise was broken."""

import argparse
import asyncio
import logging
import sys
from pathlib import Path

import structlog
from e2e.chaos.plan import ALL, FaultKind, Plan
from e2e.chaos.report import page, summary
from e2e.chaos.run import Outcome, run

from hourglass.cli.common.signals import run_until_signal


def main() -> int:
    """Run, tell, and judge."""
    names = {kind.name.lower(): kind for kind in FaultKind}
    parser = argparse.ArgumentParser(prog="chaos", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600.0, help="how long the storm goes on")
    parser.add_argument("--seed", type=int, default=0, help="decides which faults come when")
    parser.add_argument("--fault-every", type=float, default=5.0, help="seconds between faults, on average")
    parser.add_argument("--longest", type=float, default=40.0, help="seconds that a fault lasts at the most")
    parser.add_argument("--execution-every", type=float, default=4.0, help="seconds")
    parser.add_argument("--only", nargs="+", choices=sorted(names), help="kinds of faults; without it, all")
    parser.add_argument("--report", type=Path, help="write a page in Markdown into this file")
    wish = parser.parse_args()
    kinds = frozenset(names[name] for name in wish.only) if wish.only else ALL
    plan = Plan(wish.seed, wish.seconds, kinds, wish.fault_every, wish.longest, wish.execution_every)
    # This process's own troubles with bus and chain are of its own making.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    outcomes: list[Outcome] = []

    async def go() -> None:
        outcomes.append(await run(plan, _say))

    asyncio.run(run_until_signal(go()))
    if not outcomes:
        return 1
    (outcome,) = outcomes
    if wish.report is not None:
        wish.report.write_text(page(outcome), "utf-8")
    in_vain = (f"in vain: {fault}" for fault in outcome.in_vain)
    for line in (*summary(outcome), *in_vain, *outcome.broken):
        _say(line)
    if outcome.logs is not None:
        _say(f"Every log is in {outcome.logs}")
    return 1 if outcome.broken else 0


def _say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
