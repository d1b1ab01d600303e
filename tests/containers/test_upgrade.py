"""A rolling upgrade that replaces every node while a continuous phase runs."""

import asyncio
import re
import subprocess
import time
from collections.abc import Callable

import pytest
from containers.conftest import FIGURE
from containers.hosts import AGGREGATORS, OPERATORS, Hosts
from containers.workflows.watch import STOP_FILE
from support.folders import ROOT
from support.nodes.network_driver import NetworkDriver

from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.streams.series import decode_series

pytestmark = [pytest.mark.containers, pytest.mark.timeout(700)]

WATCH = "tests/containers/workflows/watch.py:watch"


@pytest.fixture(scope="module")
def release(previous: str) -> str:
    """Start on the previous release."""
    return previous


def documented_python(commit: str) -> str:
    """Return the Python version of the base image that a commit's Dockerfile names."""
    dockerfile = subprocess.check_output(["git", "show", f"{commit}:deploy/Dockerfile"], cwd=ROOT, text=True)
    (version,) = re.findall(r"^ARG BASE=python:([\d.]+)", dockerfile, re.MULTILINE)
    return str(version)


def running_pythons(hosts: Hosts, nodes: tuple[str, ...]) -> set[str]:
    """Return the Python versions in the nodes' containers."""
    script = "import sysconfig; print(sysconfig.get_python_version())"
    return {hosts.run_in(name, "python3", "-IS", "-c", script)[1].strip() for name in nodes}


async def test_rolling_upgrade_of_all_nodes_misses_no_tick(
    hosts: Hosts, driver: NetworkDriver, record_property: Callable[[str, object], None]
) -> None:
    nodes = (*AGGREGATORS, *OPERATORS)
    previous_commit = (ROOT / "deploy" / "previous-release").read_text("utf-8").strip()
    assert running_pythons(hosts, nodes) == {documented_python(previous_commit)}
    execution = await driver.execute(WATCH)
    await driver.until_active(execution, 0)
    began = time.monotonic()
    for name in nodes:
        await asyncio.to_thread(hosts.replace, name)
        await asyncio.to_thread(hosts.wait_until_ready, name)
    record_property(
        FIGURE, f"{len(nodes)} nodes were replaced one by one in {time.monotonic() - began:.0f} s"
    )
    for name in OPERATORS:
        (hosts.folder / name / "state" / STOP_FILE.name).touch()
    assert await driver.until_ended(execution) is ExecutionStatus.COMPLETED
    series = decode_series(await driver.result(execution, 0))
    assert series.stopped
    assert series.count > 1
    assert series.missed == (), hosts.logs()
    assert running_pythons(hosts, nodes) == {(ROOT / ".python-version").read_text("utf-8").strip()}
