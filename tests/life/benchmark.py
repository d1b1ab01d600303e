"""Measure the CPU time and memory of an author's life. Exits with 1 if a life fails.

PYTHONPATH=tests python -m life.benchmark
"""

import json
import os
import resource
import runpy
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from hourglass.operations.project.templates import write_project
from hourglass.testing.life import live
from life.authors_projects import write_service

LENGTHS = {"a month, a story a day": (30, "1d"), "a year, a story a week": (365, "7d")}
SERVICES = {
    "depeg-guard": (("false_alarm", "depeg"), "pool_is_open"),
    "responder": (
        ("two_bad_loans_in_one_block", "council_is_silent", "reserve_is_refilled_late", "healthy_loan"),
        "books_are_right",
    ),
}
PAGE_BYTES = resource.getpagesize()


def read_megabytes():
    """Return the resident memory of this process and of its anvil."""
    children = [
        pid for task in Path("/proc/self/task").iterdir() for pid in (task / "children").read_text().split()
    ]
    return [
        sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in pids) * PAGE_BYTES // 2**20
        for pids in (["self"], children)
    ]


def measure(service, days, every):
    """Run one life in the current folder's project, and print its figures."""
    sys.path.insert(0, os.getcwd())
    defined, memory = runpy.run_path("tests/test_life.py"), []
    stories, invariant = SERVICES[service]

    async def check(life):
        await defined[invariant](life)
        memory.append(read_megabytes())

    report = live([defined[name] for name in stories], days=days, every=every, invariant=check, project=".")
    chain = resource.getrusage(resource.RUSAGE_CHILDREN)
    figures = {
        "events": report.events,
        "faults": report.faults.total(),
        "CPU s": round(time.process_time() + chain.ru_utime + chain.ru_stime),
        **{
            f"MB of {process} after a half, and at the end": f"{memory[len(memory) // 2][index]}, {memory[-1][index]}"
            for index, process in enumerate(("Python", "anvil"))
        },
    }
    sys.stdout.write(json.dumps(figures))


def main():
    with TemporaryDirectory() as parent:
        write_project(Path(parent, "depeg-guard"), "depeg-guard")
        write_service("responder", Path(parent, "responder"))
        for service in SERVICES:
            for label, length in LENGTHS.items():
                code = f"from life.benchmark import measure; measure({service!r}, *{length!r})"
                settings = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1])}
                done = subprocess.run(
                    [sys.executable, "-c", code],
                    cwd=Path(parent, service),
                    env=settings,
                    stdout=subprocess.PIPE,
                    check=False,
                )
                if done.returncode:
                    return 1
                figures = "; ".join(f"{name}: {value}" for name, value in json.loads(done.stdout).items())
                sys.stdout.write(f"{service}, {label}. {figures}\n")
                sys.stdout.flush()
    return 0


if __name__ == "__main__":
    sys.exit(main())
