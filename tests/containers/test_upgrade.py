"""A rolling upgrade that replaces every node while a continuous phase runs."""

import asyncio
import time
from collections.abc import Callable

import pytest
from containers.conftest import FIGURE
from containers.hosts import AGGREGATORS, OPERATORS, Hosts
from containers.workflows.watch import STOP_FILE
from support.nodes.network_driver import NetworkDriver

from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.streams.series import decode_series

pytestmark = [pytest.mark.containers, pytest.mark.timeout(700)]

WATCH = "tests/containers/workflows/watch.py:watch"


@pytest.fixture(scope="module")
def release(previous: str) -> str:
    """Start on the previous release."""
    return previous


async def test_rolling_upgrade_of_all_nodes_misses_no_tick(
    hosts: Hosts, driver: NetworkDriver, record_property: Callable[[str, object], None]
) -> None:
    nodes = (*AGGREGATORS, *OPERATORS)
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
