"""pytest plugin: `--record` writes each test's CPU time and the failed tests to a file."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

import psutil
import pytest

from tiers.resources import ALLOWED_BY, marks_of


@dataclass
class Record:
    """One session of pytest."""

    wall_s: float = 0
    cpu_s: float = 0
    """The CPU time of pytest and every process that it started. Containers are not among these."""
    tests: dict[str, float] = field(default_factory=dict)
    """The CPU seconds of each test that ran. A module's fixture counts towards its first test."""
    failed: list[str] = field(default_factory=list)

    @classmethod
    def load(cls, path: Path) -> Record:
        return cls(**json.loads(path.read_text("utf-8"))) if path.exists() else cls()


def descendants_cpu_s() -> float:
    """Return the CPU time of this process's descendants, running or ended."""
    own = psutil.Process()
    total = sum(own.cpu_times()[2:4])
    for child in own.children(recursive=True):
        with suppress(psutil.Error):
            total += sum(child.cpu_times()[:4])
    return total


class Meter:
    """Measures each test, in the process that runs it.

    The session's fixtures and the Solidity compiler do not count. Their cost depends on caches and on the tests' order.
    """

    def __init__(self, compiler_log: Path) -> None:
        self._compiler_log, self._marks, self._began_s = compiler_log, set[str](), 0.0
        compiler_log.write_text("", "utf-8")
        os.environ["SOLC_CPU_LOG"] = str(compiler_log)

    def _read_s(self) -> float:
        if "containers" in self._marks:
            # Containers are not this process's descendants. Assume that they keep one core busy.
            return time.monotonic()
        if not self._marks & ALLOWED_BY["processes"]:
            # Listing the processes takes longer than most unit tests.
            return time.process_time()
        compiler_s = sum(map(float, self._compiler_log.read_text("utf-8").split()))
        return time.process_time() + descendants_cpu_s() - compiler_s

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> None:
        self._marks = marks_of(item)
        self._began_s = self._read_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
        if fixturedef.scope != "session":
            return (yield)
        spent_s = self._read_s() - self._began_s
        try:
            return (yield)
        finally:
            self._began_s = self._read_s() - spent_s

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Iterator[None]:
        report = yield
        if call.when == "teardown":
            report.cpu_s = round(max(0, self._read_s() - self._began_s), 4)
        return report


class Recorder:
    """Collects the measurements of all workers."""

    def __init__(self, path: Path) -> None:
        self._path, self._record, self._began = path, Record(), time.monotonic()
        path.unlink(missing_ok=True)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._record.tests[report.nodeid] = getattr(report, "cpu_s", 0)
        if report.failed and report.nodeid not in self._record.failed:
            self._record.failed.append(report.nodeid)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._record.failed.append(report.nodeid)

    def pytest_terminal_summary(self) -> None:
        self._record.wall_s = time.monotonic() - self._began
        self._record.cpu_s = time.process_time() + descendants_cpu_s()
        self._path.write_text(json.dumps(asdict(self._record), indent=1), "utf-8")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record", type=Path, help="Write each test's CPU time to this JSON file.")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("record"):
        path.parent.mkdir(parents=True, exist_ok=True)
        worker = getattr(config, "workerinput", {}).get("workerid", "main")
        config.pluginmanager.register(Meter(path.absolute().with_suffix(f".{worker}.solc")))
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(Recorder(path))
