"""Faults between seven operators, two aggregators and four bus servers, each on its own host."""

import asyncio
import json
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest
from containers.conftest import FIGURE
from containers.hosts import (
    AGGREGATORS,
    LEAF_OPERATORS,
    LEAF_SERVER,
    OPERATORS,
    SERVED_WORKFLOWS,
    SERVERS,
    Hosts,
)
from containers.links import slow_link
from support.nodes.network_driver import NetworkDriver

from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId

pytestmark = [pytest.mark.containers, pytest.mark.timeout(900)]

ORACLE = "examples/price_oracle/workflow.py:quick"
BEAT = "tests/containers/workflows/beat.py:beat"
UNANIMOUS = "tests/containers/workflows/beat.py:unanimous"
INTRUDER = (Path(__file__).parent / "intruder.py").read_text("utf-8")


async def complete_execution(driver: NetworkDriver, spec: str = BEAT, payload: bytes = b"0") -> ExecutionId:
    """Start an execution, and require that it completes."""
    execution = await driver.execute(spec, payload)
    assert await driver.until_ended(execution) is ExecutionStatus.COMPLETED
    return execution


async def assert_all_operators_sign(driver: NetworkDriver) -> None:
    """Require that every operator signs again."""
    await complete_execution(driver, UNANIMOUS)


async def until_late(
    hosts: Hosts, driver: NetworkDriver, execution: ExecutionId, operators: Sequence[str]
) -> None:
    """Wait until the participation record shows exactly these operators as late, and no other miss."""

    async def are_late() -> bool:
        rows = json.loads(hosts.command("operator", "score", "--each", "-o", "json"))
        missed = {
            row["operator"]: row["standing"] for row in rows if row["execution"] == f"0x{execution.hex()}"
        }
        return missed == dict.fromkeys(operators, "late")

    await driver.until(f"{', '.join(operators)} to be late, not lost", are_late)


async def test_price_oracle_completes_across_hosts(driver: NetworkDriver) -> None:
    await complete_execution(driver, ORACLE, b"ETH/USD")


async def test_phase_completes_without_two_partitioned_operators(hosts: Hosts, driver: NetworkDriver) -> None:
    partitioned = ("operator-4", "operator-5")
    with hosts.partition(*partitioned):
        missed = await complete_execution(driver)
    await until_late(hosts, driver, missed, partitioned)
    await assert_all_operators_sign(driver)


async def test_executions_complete_after_any_bus_server_is_killed(
    hosts: Hosts, driver: NetworkDriver
) -> None:
    """Killing each server in turn includes the streams' leader."""
    for server in SERVERS:
        hosts.host(server).kill()
        try:
            await complete_execution(driver)
        finally:
            hosts.host(server).start()
        await asyncio.to_thread(hosts.wait_until_healthy, server)
    await assert_all_operators_sign(driver)


async def test_executions_complete_while_a_bus_minority_is_partitioned(
    hosts: Hosts, driver: NetworkDriver
) -> None:
    with hosts.partition("nats-3", "operator-4", "operator-5", together=True):
        await complete_execution(driver)
    await assert_all_operators_sign(driver)


async def test_executions_complete_while_a_site_is_partitioned_and_after_it_rejoins(
    hosts: Hosts, driver: NetworkDriver
) -> None:
    with hosts.partition(LEAF_SERVER, *LEAF_OPERATORS):
        await complete_execution(driver)
    await assert_all_operators_sign(driver)


async def test_execution_completes_when_one_of_two_paused_aggregators_resumes(
    hosts: Hosts, driver: NetworkDriver
) -> None:
    execution = await driver.execute(BEAT, b"3")
    await driver.until_active(execution, 0)
    # Real time: the fault aims at the middle of the handlers, but the execution must survive it at any moment.
    await asyncio.sleep(1.5)
    for name in AGGREGATORS:
        hosts.host(name).pause()
    # Real time: the length of the outage.
    await asyncio.sleep(4)
    hosts.host(AGGREGATORS[1]).unpause()
    assert await driver.until_ended(execution) is ExecutionStatus.COMPLETED
    hosts.host(AGGREGATORS[0]).unpause()


async def test_execution_completes_over_slow_and_lossy_links(
    hosts: Hosts, driver: NetworkDriver, record_property: Callable[[str, object], None]
) -> None:
    began = time.monotonic()
    await complete_execution(driver)
    quick = time.monotonic() - began
    with ExitStack() as stack:
        for name in OPERATORS:
            pid = hosts.host(name).attrs["State"]["Pid"]
            stack.enter_context(slow_link(pid, delay_ms=150, jitter_ms=50, loss=0.05))
        began = time.monotonic()
        await complete_execution(driver)
        record_property(
            FIGURE,
            f"a phase took {quick:.1f} s, and {time.monotonic() - began:.1f} s over links of 150 ± 50 ms that lose 5 %",
        )
    await assert_all_operators_sign(driver)


async def test_bus_denies_non_members_and_operators_that_impersonate_another(hosts: Hosts) -> None:
    assert hosts.written is not None
    me, other = (hosts.written.operators[name].hex() for name in ("operator-1", "operator-2"))
    avs = hosts.written.deployment.avs.hex()
    subject = f"attest.{avs}-1.{'00' * 32}.0"
    key = "/etc/hourglass/bus.nk"
    for arguments, outcome in (
        ((f"{subject}.{me}",), "bus_denied"),
        ((f"{subject}.{other}", key), "bus_denied"),
        ((f"{subject}.{me}", key), "let through"),
    ):
        code, printed = hosts.run_in("operator-1", "python3", "-c", INTRUDER, *arguments)
        assert (code, printed.rpartition("\n")[2]) == (0, outcome)


async def test_agent_sustains_one_phase_per_second_on_a_quarter_core_and_128_mb(
    hosts: Hosts, driver: NetworkDriver
) -> None:
    small = "operator-3"
    without_http = {
        "HOURGLASS_WORKFLOWS": json.dumps([spec for spec in SERVED_WORKFLOWS if "oracle" not in spec])
    }
    limits = {"mem_limit": "128m", "memswap_limit": "128m", "nano_cpus": 250_000_000}
    await asyncio.to_thread(hosts.replace, small, environment=without_http, **limits)
    await asyncio.to_thread(hosts.wait_until_ready, small)
    started, cpu_before_s = set(), hosts.cpu_time_s(small)
    for _ in range(20):
        started.add((await driver.execute(UNANIMOUS, b"0")).hex())
        # Real time: the rate of the load.
        await asyncio.sleep(1)

    async def all_are_signed() -> bool:
        return started <= hosts.signed_by(small)

    await driver.until("the small host to sign every phase", all_are_signed)
    # A busy machine may not grant the quarter of a core, so the test measures what the agent needs.
    assert (hosts.cpu_time_s(small) - cpu_before_s) / len(started) < 0.25
    # The oracle declares hosts, so it needs a host process, for which the manual allows 60 MiB.
    await asyncio.to_thread(hosts.replace, small, mem_limit="188m", memswap_limit="188m")
    await asyncio.to_thread(hosts.wait_until_ready, small)
