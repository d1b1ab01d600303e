"""The loss of the bus's majority and a rolling restart, while an execution starts every second."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import pytest
from containers.conftest import FIGURE
from containers.hosts import AGGREGATORS, OPERATORS, SERVERS, Hosts
from support.nodes.network_driver import NetworkDriver

from hourglass.bus.topology import MONITOR_PORT
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId

pytestmark = [pytest.mark.containers, pytest.mark.timeout(600)]

BEAT = "tests/containers/workflows/beat.py:beat"
DOWN_S = 30
STREAM_STATES = f"""
import urllib.request
print(urllib.request.urlopen("http://127.0.0.1:{MONITOR_PORT}/jsz?streams=1").read().decode())
"""


@dataclass(slots=True)
class Load:
    """The executions started so far, and the monotonic times at which they were seen to complete."""

    driver: NetworkDriver
    started: list[ExecutionId] = field(default_factory=list)
    completed: dict[ExecutionId, float] = field(default_factory=dict)

    async def keep_starting(self) -> None:
        while True:
            # Real time: the rate of the load.
            execution, _ = await asyncio.gather(self.driver.execute(BEAT, b"0"), asyncio.sleep(1))
            self.started.append(execution)

    async def keep_watching(self) -> None:
        while True:
            for execution in [started for started in self.started if started not in self.completed]:
                view = await self.driver.chain.execution(execution)
                if view is not None and view.status is ExecutionStatus.COMPLETED:
                    self.completed[execution] = time.monotonic()
            # Real time: the resolution of the reported completion times.
            await asyncio.sleep(0.5)

    async def until_next_completes(self) -> None:
        """Wait until an execution that starts after this call has completed."""
        count = len(self.started) + 1

        async def has_completed() -> bool:
            return any(execution in self.completed for execution in self.started[count:])

        await self.driver.until("a new execution to complete", has_completed)

    @property
    def longest_gap_s(self) -> float:
        return max(later - earlier for earlier, later in pairwise(self.completed.values()))


@asynccontextmanager
async def under_load(driver: NetworkDriver) -> AsyncIterator[Load]:
    """Run the load, and on leaving require that every execution completes."""
    load = Load(driver)

    async def all_completed() -> bool:
        return len(load.completed) == len(load.started)

    async with asyncio.TaskGroup() as tasks:
        starting, watching = tasks.create_task(load.keep_starting()), tasks.create_task(load.keep_watching())
        await load.until_next_completes()
        yield load
        starting.cancel()
        await driver.until("every execution to complete", all_completed)
        watching.cancel()


def read_response_stream(hosts: Hosts, server: str) -> dict[str, Any]:
    """Return this server's state of the RESPONSES stream, or an empty dict if it has none."""
    code, printed = hosts.run_in(server, "python3", "-IS", "-c", STREAM_STATES)
    accounts = () if code else json.loads(printed).get("account_details", ())
    streams = (stream for account in accounts for stream in account.get("stream_detail", ()))
    return next((stream for stream in streams if stream["name"] == "RESPONSES"), {})


async def leader_seen_by(hosts: Hosts, driver: NetworkDriver, server: str) -> str:
    """Wait until this server reports a leader of the RESPONSES stream, and return the leader's name."""
    leader = ""

    async def is_elected() -> bool:
        nonlocal leader
        leader = (
            (await asyncio.to_thread(read_response_stream, hosts, server))
            .get("cluster", {})
            .get("leader", "")
        )
        return bool(leader)

    await driver.until(f"a leader on {server}", is_elected)
    return leader


def count_in_logs(hosts: Hosts, text: str) -> int:
    return sum(hosts.host(name).logs().count(text.encode()) for name in (*AGGREGATORS, *OPERATORS))


async def test_rolling_restart_keeps_all_responses(
    hosts: Hosts, driver: NetworkDriver, record_property: Callable[[str, object], None]
) -> None:
    waits = []
    async with under_load(driver) as load:
        before = read_response_stream(hosts, SERVERS[0])["state"]
        for server in SERVERS:
            hosts.host(server).kill("SIGUSR2")
            await asyncio.to_thread(hosts.host(server).wait)
            await asyncio.to_thread(hosts.host(server).start)
            started_at = time.monotonic()
            await asyncio.to_thread(hosts.wait_until_healthy, server)
            waits.append(f"{time.monotonic() - started_at:.1f}")
        await load.until_next_completes()
    after = read_response_stream(hosts, SERVERS[0])["state"]
    assert after["first_ts"] == before["first_ts"]
    assert after["messages"] == after["last_seq"] > before["messages"] > 0
    assert count_in_logs(hosts, "bus_full") == 0
    record_property(
        FIGURE,
        f"rolling restart: healthy after {', '.join(waits)} s; {len(load.completed)} executions completed, at most "
        f"{load.longest_gap_s:.1f} s apart; all {after['messages']} answers kept",
    )


@pytest.mark.parametrize("leader_survives", [True, False])
async def test_executions_resume_when_one_of_two_lost_servers_returns(
    hosts: Hosts, driver: NetworkDriver, record_property: Callable[[str, object], None], leader_survives: bool
) -> None:
    async with under_load(driver) as load:
        leader = await leader_seen_by(hosts, driver, SERVERS[0])
        survivor, returning, gone = sorted(SERVERS, key=lambda name: (name == leader) != leader_survives)
        replacements = count_in_logs(hosts, "replacing a stream")
        try:
            for server in (returning, gone):
                hosts.host(server).kill()
            # Real time: the outage must outlast the servers' and the nodes' timers.
            await asyncio.sleep(DOWN_S)
            await asyncio.to_thread(hosts.host(returning).start)
            returned_at = time.monotonic()
            await load.until_next_completes()
            resumed_s = min(at for at in load.completed.values() if at > returned_at) - returned_at
            assert await leader_seen_by(hosts, driver, survivor) in (survivor, returning)
        finally:
            for server in (returning, gone):
                hosts.host(server).start()
    for server in SERVERS:
        await asyncio.to_thread(hosts.wait_until_healthy, server)
    assert count_in_logs(hosts, "bus_full") == 0
    record_property(
        FIGURE,
        f"two servers lost for {DOWN_S} s, the answers' leader {'not ' * leader_survives}among them: first result "
        f"on-chain {resumed_s:.1f} s after one returned; {len(load.completed)} executions completed; "
        f"{count_in_logs(hosts, 'replacing a stream') - replacements} replacements of the stream",
    )
