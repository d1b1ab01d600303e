"""pytest plugin: a test fails if it uses a resource that its marks do not declare."""

import os
import re
import sys
import traceback
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from hourglass.localnet import forked_nodes

ALLOWED_BY = {
    "processes": {"processes", "network", "containers", "soak"},
    "network": {"network", "containers", "soak"},
}
"""The marks that allow each resource."""
PROCESS_EVENTS = frozenset(("subprocess.Popen", "os.posix_spawn", "os.fork", "os.forkpty", "os.system"))
NETWORK_COMMAND = re.compile(r"\bhourglass(\.cli)? (dev|demo|aggregator run)( (?!--help)|$)")
CHAIN_FIXTURES = frozenset(("shared_chain", "fixed_hour_chain", "two_chains"))
SYSTEM_PROBES = ("ctypes.util", "platform", "hypothesis.internal.branches")
"""Modules that run a program once per process, in whichever test first needs them.

Hypothesis asks Git for the repository's folder when a property fails. Failing the test for that would hide its cause.
"""


@dataclass
class Guard:
    marks: set[str] | None = None
    """The marks of the running test."""
    violation: str = ""

    def check(self, command: Iterable[object]) -> None:
        """Fail the running test unless its marks allow this command."""
        line = " ".join(map(str, command))
        resource = "network" if NETWORK_COMMAND.search(line) else "processes"
        if self.marks is None or self.marks & ALLOWED_BY[resource]:
            return
        if not any(
            frame.f_globals.get("__name__") in SYSTEM_PROBES for frame, _ in traceback.walk_stack(None)
        ):
            self.violation = f"Mark this test with `pytest.mark.{resource}`, because it runs: {line[:200]}"
            pytest.fail(self.violation, pytrace=False)


GUARD = Guard()


def marks_of(item: pytest.Item) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in PROCESS_EVENTS:
        GUARD.check(arguments[1] if len(arguments) > 1 else (event, *arguments))


def pytest_configure() -> None:
    sys.addaudithook(_audit)
    fork = forked_nodes.ForkServerClient.fork

    # A running fork server starts a node without an audit event in this process.
    def checked_fork(server, launch, descriptors):
        GUARD.check(("hourglass", *launch.arguments))
        return fork(server, launch, descriptors)

    forked_nodes.ForkServerClient.fork = checked_fork


def pytest_itemcollected(item: pytest.Item) -> None:
    # Some fixtures run a test both on the shared chain and in memory.
    is_in_memory = hasattr(item, "callspec") and "memory" in item.callspec.id.split("-")
    if CHAIN_FIXTURES.intersection(item.fixturenames) and not is_in_memory:
        item.add_marker(pytest.mark.processes)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if os.geteuid() != 0:
        for item in items:
            if item.get_closest_marker("root"):
                item.add_marker(pytest.mark.skip(reason="only root can give a file to another user"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Iterator[None]:
    # Teardown is not guarded, because it also ends the shared fixtures of earlier tests.
    GUARD.marks, GUARD.violation = marks_of(item), ""
    try:
        return (yield)
    finally:
        GUARD.marks = None
        # The code under test may have caught the first failure.
        if GUARD.violation:
            pytest.fail(GUARD.violation, pytrace=False)


pytest_runtest_call = pytest_runtest_setup
