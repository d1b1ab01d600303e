"""An operator's services under a real systemd, in all their bounds: they do their work, and what fails comes back."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from effort import PATIENCE
from local_network_driver import LocalNetworkDriver, Start
from served_signer import move_keys_out, secrets_of
from systemd_machine import Machine, booted

from hourglass.cli.common.exit_codes import Exit
from hourglass.workflow.execution import ExecutionStatus

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

SIGNER, AGENT, AGGREGATOR = "hourglass-signer", "hourglass-agent", "hourglass-aggregator"


@pytest.fixture(scope="module")
def machine() -> Iterator[Machine]:
    with booted() as one:
        yield one


def hand_over(machine: Machine, play: LocalNetworkDriver) -> None:
    """The first operator, whose agent and aggregator have ended, has its files on the machine."""
    node = play.network.agents[0]
    signer = move_keys_out(node.process, str(node.account.address)).log.parent
    for file in secrets_of(yaml.safe_load((signer / "config.yaml").read_text())):
        machine.put(f"/etc/{SIGNER}/{file.name}", file.read_bytes(), SIGNER)
    for file in signer.parent.glob("journal.sqlite*"):
        machine.put(f"/var/lib/{SIGNER}/{file.name}", file.read_bytes(), SIGNER)
    settings = yaml.safe_load((signer / "config.yaml").read_text().replace(str(signer), f"/etc/{SIGNER}"))
    settings["journal"] = f"/var/lib/{SIGNER}/journal.sqlite"
    settings["key_locks"] = "/run/lock/hourglass"
    settings["listen"] = {
        "socket": "/run/hourglass/signer.sock",
        "users": [int(machine.run("id", "-u", AGENT))],
    }
    write(machine, f"/etc/{SIGNER}/signer.yaml", settings, SIGNER)

    settings = yaml.safe_load((signer.parent / "config.yaml").read_text())
    settings["signer"]["socket"] = "/run/hourglass/signer.sock"
    write(machine, "/etc/hourglass/agent.yaml", settings, AGENT)

    aggregator = play.network.aggregators[0].process
    settings = yaml.safe_load((aggregator.log.parent / "config.yaml").read_text())
    machine.put("/etc/hourglass/account.key", Path(settings["key"]["file"]).read_bytes(), AGGREGATOR)
    settings["key"]["file"] = "/etc/hourglass/account.key"
    settings["api"]["port"] = int(aggregator.ready_text)
    write(machine, "/etc/hourglass/aggregator.yaml", settings, AGGREGATOR)


def write(machine: Machine, path: str, settings: dict[str, Any], owner: str) -> None:
    machine.put(path, yaml.safe_dump(settings).encode(), owner)


@contextmanager
def telling(machine: Machine) -> Iterator[None]:
    """A failure comes with what the services have said last."""
    try:
        yield
    except BaseException as error:
        error.add_note("\n".join(machine.log().splitlines()[-30:]))
        raise


async def test_a_service_that_no_restart_would_mend_stays_down(machine: Machine) -> None:
    machine.run("systemctl", "start", AGENT)
    async with asyncio.timeout(60 * PATIENCE):
        while machine.state(AGENT, "ActiveState") != "failed":
            await asyncio.sleep(0.1)
    assert machine.state(AGENT, "ExecMainStatus") == str(int(Exit.USAGE))
    assert machine.state(AGENT, "NRestarts") == "0"
    assert "agent.yaml" in machine.log()


async def test_systemd_runs_agent_signer_and_aggregator_and_restarts_them_when_killed(
    machine: Machine, start: Start, workflows: Path
) -> None:
    spec = f"{workflows / 'single.py'}:single"
    play = await start(spec)
    # Without this operator there is no quorum, and without the aggregator nothing at all.
    await play.network.agents[0].process.stop()
    await play.network.aggregators[0].process.stop()
    hand_over(machine, play)
    with telling(machine):
        machine.run("systemctl", "start", SIGNER, AGENT, AGGREGATOR)
        first = await play.execute(spec, b"carry on")
        assert await play.until_ended(first) is ExecutionStatus.COMPLETED

        machine.run("systemctl", "kill", "--signal=KILL", SIGNER, AGENT, AGGREGATOR)
        second = await play.execute(spec, b"carry on")
        assert await play.until_ended(second) is ExecutionStatus.COMPLETED
        assert {machine.state(unit, "NRestarts") for unit in (SIGNER, AGGREGATOR)} == {"1"}
