"""pytest plugin: with `--tier`, print the tier's CPU time and costliest tests, and record them in a file."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

import psutil
import pytest

from tiers.resources import ALLOWED_BY, marks_of

RECORDS = Path("build", "tiers")
LISTED_TESTS = 15


@dataclass
class TierRecord:
    """One run of a tier."""

    wall_s: float = 0
    cpu_s: float = 0
    """The CPU time of pytest and every process that it started. Containers are not among these."""
    tests: dict[str, float] = field(default_factory=dict)
    """The CPU seconds of each test that ran. A shared fixture counts towards its first test."""
    skipped: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)


def descendants_cpu_s() -> float:
    """Return the CPU time of this process's descendants, running or ended."""
    own = psutil.Process()
    total = sum(own.cpu_times()[2:4])
    for child in own.children(recursive=True):
        with suppress(psutil.Error):
            total += sum(child.cpu_times()[:4])
    return total


def _cpu_s(item: pytest.Item) -> float:
    # Listing the processes takes longer than most unit tests.
    return time.process_time() + (descendants_cpu_s() if marks_of(item) & ALLOWED_BY["processes"] else 0)


class Meter:
    """Measures each test, in the process that runs it."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> None:
        self._began_s = _cpu_s(item)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Iterator[None]:
        report = yield
        if report.when == "teardown":
            report.cpu_s = round(max(0, _cpu_s(item) - self._began_s), 3)
        return report


class Recorder:
    """Collects the measurements of all workers."""

    def __init__(self) -> None:
        self._record, self._began = TierRecord(), time.monotonic()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._record.tests[report.nodeid] = getattr(report, "cpu_s", 0)
        if not report.passed:
            (self._record.failed if report.failed else self._record.skipped).append(report.nodeid)

    def pytest_terminal_summary(
        self, terminalreporter: pytest.TerminalReporter, config: pytest.Config
    ) -> None:
        record, tier = self._record, config.getoption("tier")
        record.wall_s = time.monotonic() - self._began
        record.cpu_s = time.process_time() + descendants_cpu_s()
        terminalreporter.section(f"{tier}: {record.cpu_s:,.0f} CPU seconds, with these costliest tests")
        for test, cpu_s in Counter(record.tests).most_common(LISTED_TESTS):
            terminalreporter.line(f"{cpu_s:6.1f}  {test}")
        (config.rootpath / RECORDS).mkdir(parents=True, exist_ok=True)
        (config.rootpath / RECORDS / f"{tier}.json").write_text(json.dumps(asdict(record), indent=1), "utf-8")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("tier") and not config.getoption("collectonly"):
        config.pluginmanager.register(Meter())
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Recorder())
