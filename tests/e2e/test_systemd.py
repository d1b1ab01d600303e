"""The shipped units under a real systemd, with all their restrictions. Every test leaves the services running."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager

import pytest
import pytest_asyncio
import yaml
from support.machines.systemd_machine import Machine, booted_with_checkout
from support.machines.systemd_operator import (
    AGENT,
    AGENT_SETTINGS,
    AGGREGATOR,
    SIGNER,
    SPEC,
    UNITS,
    Operator,
    instance_on,
    operator_on,
)

from agent.self_check.missed_phases import MAX_CONSECUTIVE_MISSES
from hourglass.cli.common.exit_codes import Exit
from hourglass.monitoring.readiness import CACHE_TTL_S
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import ExecutionId

pytestmark = [pytest.mark.network, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300)]

HOURGLASS = ("env", "PATH=/usr/local/bin:/usr/bin", "hourglass")
"""The command, as found on a host's default PATH."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def services() -> AsyncIterator[Operator]:
    with booted_with_checkout() as machine:
        async with operator_on(machine) as operator:
            yield operator


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def numpy_release(services: Operator, tmp_path_factory: pytest.TempPathFactory) -> None:
    await asyncio.to_thread(services.publish_numpy_release, tmp_path_factory.mktemp("numpy"))


@pytest_asyncio.fixture(loop_scope="module")
async def operator(services: Operator) -> Operator:
    await services.until_checks_fail()
    return services


@contextmanager
def changed_agent(machine: Machine, override: str = "", code: int = 0, **changes: object) -> Iterator[None]:
    """Restart the agent with an override of its unit and changed settings, and undo both on exit.

    `code` is the expected exit code of `systemctl restart`.
    """
    settings, drop_in = machine.run("cat", AGENT_SETTINGS), f"/run/systemd/system/{AGENT}.service.d/test.conf"

    def restart(settings: str, override: str, code: int = 0) -> None:
        machine.put(AGENT_SETTINGS, settings.encode(), AGENT)
        machine.put(drop_in, f"[Service]\n{override}\n".encode(), "root")
        machine.run("systemctl", "daemon-reload")
        machine.run("systemctl", "restart", AGENT, code=code)

    restart(yaml.safe_dump(yaml.safe_load(settings) | changes), override, code)
    try:
        yield
    finally:
        restart(settings, "")


@pytest.mark.usefixtures("numpy_release")
async def test_release_with_numpy_signs_under_the_shipped_unit(operator: Operator) -> None:
    execution = await asyncio.to_thread(operator.run_as_author, "workflow", "execute", "matrix")
    assert execution["status"] == "COMPLETED"
    assert int(execution["result"], 16) == 2 * 3 * 7


@pytest.mark.usefixtures("numpy_release")
async def test_release_that_crashes_its_workers_leaves_the_agent_ready(operator: Operator) -> None:
    for _ in range(MAX_CONSECUTIVE_MISSES):
        started = await asyncio.to_thread(operator.run_as_author, "workflow", "execute", "crash", "--no-wait")
        execution = ExecutionId(bytes.fromhex(started["execution"][2:]))

        async def has_crashed(execution: ExecutionId = execution) -> bool:
            return Reason.PERFORMER_CRASHED.code in (await operator.driver.reasons(execution, 0)).values()

        await operator.driver.until("the release to crash", has_crashed)
    # Real time: the agent's cached readiness must expire.
    await asyncio.sleep(CACHE_TTL_S)
    operator.machine.run(*HOURGLASS, "health", operator.api_url)


@pytest.mark.gate
async def test_systemd_runs_agent_signer_and_aggregator_and_restarts_them_when_killed(
    operator: Operator,
) -> None:
    machine, play = operator.machine, operator.driver
    assert await play.until_ended(await play.execute(SPEC, b"carry on")) is ExecutionStatus.COMPLETED
    machine.run("systemctl", "kill", "--signal=KILL", *UNITS)
    assert await play.until_ended(await play.execute(SPEC, b"carry on")) is ExecutionStatus.COMPLETED
    assert {machine.state(unit, "NRestarts") for unit in (SIGNER, AGGREGATOR)} == {"1"}


async def test_template_serves_a_second_avs_as_another_user(operator: Operator) -> None:
    async with instance_on(operator.machine, "fourteen-chars") as second:
        for play in (operator.driver, second):
            assert await play.until_ended(await play.execute(SPEC)) is ExecutionStatus.COMPLETED
        own, other = f"{AGENT}-fourteen-chars", AGENT
        for user, code in ((own, 0), (other, 1)):
            for path in (f"/etc/{own}/agent.yaml", f"/var/lib/{own}"):
                operator.machine.run("runuser", "-u", user, "--", "test", "-r", path, code=code)


async def test_health_and_doctor_fail_if_the_unit_keeps_workers_from_starting(operator: Operator) -> None:
    machine, code = operator.machine, Reason.WORKER_CANNOT_START.code
    doctor = ("runuser", "-u", AGENT, "--", *HOURGLASS, "doctor", "agent", "--config", AGENT_SETTINGS)
    with changed_agent(machine, "SystemCallFilter=~setuid", workflows=[]):
        await operator.until_checks_fail("workers")
        machine.run(*HOURGLASS, "health", operator.api_url, code=1)
        report = json.loads(await asyncio.to_thread(machine.run, *doctor, "-o", "json", code=1))
    failed = [
        (row["check"], row["reason"]) for row in report["checks"] if row["verdict"] in ("fails", "stops")
    ]
    assert failed == [("running", code)]


async def test_a_service_that_no_restart_would_mend_stays_down(operator: Operator) -> None:
    machine = operator.machine

    async def has_failed() -> bool:
        return machine.state(AGENT, "ActiveState") == "failed"

    with changed_agent(machine, code=1, no_such_setting=True):
        await operator.driver.until("the agent to fail", has_failed)
        assert machine.state(AGENT, "ExecMainStatus") == str(int(Exit.USAGE))
        assert machine.state(AGENT, "NRestarts") == "0"

        async def has_logged() -> bool:
            return "no_such_setting" in machine.log("--priority=err")

        await operator.driver.until("the error in the journal", has_logged)
        assert "agent up" in machine.log("--priority=info")
        assert "agent up" not in machine.log("--priority=warning")
