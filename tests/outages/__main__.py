"""Inject ordinary faults into generated workflows, and list what goes wrong. Exits with 1 if anything does.

PYTHONPATH=tests python -m outages [--seed 0] [--cases 500]      a seeded sample
PYTHONPATH=tests python -m outages --workflow 7 [--fault NAME]   each fault and length at each step of one workflow
PYTHONPATH=tests python -m outages [--trace] CASE ...            the cases that a failure has printed
"""

import argparse
import gc
import sys
import time
from collections import Counter, defaultdict

from hourglass.cli.common.signals import GC_THRESHOLDS
from outages.faults import FAULTS
from outages.sweep import Case, list_all_cases, run_case, sample_case


def write(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def parse_options():
    parser = argparse.ArgumentParser(prog="python -m outages", description=__doc__.splitlines()[0])
    parser.add_argument("case", nargs="*", type=Case.parse, help="WORKFLOW:FAULT:LENGTH:STEP")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the sample")
    parser.add_argument("--cases", type=int, default=500, help="the size of the sample")
    parser.add_argument("--workflow", type=int, help="run all cases of the workflow with this seed")
    parser.add_argument(
        "--fault", action="append", choices=FAULTS, help="with --workflow, run only this fault"
    )
    parser.add_argument("--trace", action="store_true", help="print blocks, alerts and the nodes' logs")
    return parser.parse_args()


def main() -> int:
    options = parse_options()
    gc.set_threshold(*GC_THRESHOLDS)
    if options.case or options.workflow is not None:
        cases = options.case or list_all_cases(options.workflow, options.fault or FAULTS)
        total = len(cases)
    else:
        cases, total = (sample_case(options.seed, place) for place in range(options.cases)), options.cases
    failures, shown, failed = defaultdict(list), set(), 0
    for number, case in enumerate(cases, 1):
        report = run_case(case, write if options.trace else None)
        write(f"[{number}/{total}] {case}: {'FAILED' if report.findings else 'passed'}")
        if report.findings or options.trace:
            write(report.summarize() if case.workflow in shown else report)
            shown.add(case.workflow)
        failed += bool(report.findings)
        for finding in report.findings:
            failures[finding.kind].append(case)
    write(f"\n{failed} of {total} cases failed, in {time.process_time():.0f} s of CPU time.")
    for kind, cases in failures.items():
        faults = ", ".join(f"{name} {count}" for name, count in Counter(each.fault for each in cases).items())
        write(f"{len(cases):5} × {kind}, such as {cases[0]} ({faults})")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
