"""Run seeded lives on the real contracts, and print each one's work. Exits with 1 if a life has a fault.

PYTHONPATH=tests python -m life [TEMPLATE ...] [--seed 0] [--seeds 1] [--days 90] [--tables own]

Each life writes its stories, faults, transactions and alerts to build/lives/.
"""

import argparse
import gc
import multiprocessing
import os
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from hourglass.cli.common.signals import GC_THRESHOLDS
from hourglass.operations.project.templates import templates
from life.launch import CLAIMS, TWO_CHAINS
from life.real.old_faults import OLD_FAULTS
from life.real.running import run_life
from life.real.services import SERVICES
from life.real.tables import TABLES

TRACES = Path(__file__).parents[2] / "build" / "lives"
COLUMNS = (
    *("lives", "stories", "faults", "due", "on time", "held up", "retried"),
    *("failed", "late", "unannounced", "false alerts", "wrong bill", "unpaid"),
    *("transactions", "reverted", "top-ups", "payouts", "paid gwei", "old pools", "old gwei", "refreshes"),
    *("handovers", "late handovers", "false tables"),
    *("simulated s", "CPU s"),
)


def write(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def read_cpu_s():
    """Return the CPU time of this process, and of the anvils that it has stopped."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def run(template, seed, options):
    gc.set_threshold(*GC_THRESHOLDS)
    began = read_cpu_s()
    with (
        OLD_FAULTS.get(options.put_back, nullcontext)(),
        (TRACES / f"{template}-{seed}.log").open("w", buffering=1) as trace,
    ):
        verdict = run_life(template, options.days, seed, options.tables, trace=partial(print, file=trace))
    verdict.counts.update({"lives": 1, "CPU s": round(read_cpu_s() - began)})
    return template, seed, verdict


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m life", description=__doc__.splitlines()[0])
    parser.add_argument(
        "templates", nargs="*", help=f"any of {', '.join(SERVICES)}; by default the templates and {CLAIMS}"
    )
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="the number of lives of each template")
    parser.add_argument("--days", type=float, default=90)
    parser.add_argument("--tables", choices=TABLES, default="own")
    parser.add_argument("--jobs", type=int, help="the number of processes; by default one per core")
    parser.add_argument("--put-back", choices=OLD_FAULTS, help="run with a planted fault")
    options = parser.parse_args()
    if unknown := set(options.templates) - SERVICES.keys():
        parser.error(f"there is no template {min(unknown)}; choose from {', '.join(SERVICES)}")
    if TWO_CHAINS in options.templates and options.tables != "own":
        parser.error(f"{TWO_CHAINS} hands over the AVS's own tables, so it needs `--tables own`")
    TRACES.mkdir(parents=True, exist_ok=True)
    totals, has_faults = (
        {template: Counter() for template in options.templates or (*templates(), CLAIMS)},
        False,
    )
    # Only a forked worker has the functions of a package's `__main__`.
    with ProcessPoolExecutor(options.jobs, multiprocessing.get_context("fork")) as pool:
        seeds = range(options.seed, options.seed + options.seeds)
        lives = [pool.submit(run, template, seed, options) for seed in seeds for template in totals]
        for number, future in enumerate(as_completed(lives), 1):
            template, seed, verdict = future.result()
            totals[template].update(verdict.counts)
            has_faults |= bool(verdict.faults)
            counts = ", ".join(
                f"{name} {verdict.counts[name]}" for name in COLUMNS[1:] if verdict.counts[name]
            )
            write(
                "\n  ".join([f"[{number}/{len(lives)}] {template} --seed {seed}: {counts}", *verdict.faults])
            )
    write(f"\n| template | {' | '.join(COLUMNS)} |\n{'|---' * (len(COLUMNS) + 1)}|")
    for template, counts in totals.items():
        write(f"| {template} | {' | '.join(f'{counts[name]:,}' for name in COLUMNS)} |")
    return int(has_faults)


if __name__ == "__main__":
    sys.exit(main())
