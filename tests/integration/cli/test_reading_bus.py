"""Commands that can do without the bus say what they lack then, whenever it fails."""

from pathlib import Path

import pytest
from support.closed_port import CLOSED_URL
from support.servers.secured_bus import ALL_MEMBERS, publish_timeout, secured_bus
from support.waiting import TIMEOUT_S

from hourglass.bus.port import StreamReader
from hourglass.bus.secured_bus import BusMember
from hourglass.cli.common.node_network import AgentNetwork
from hourglass.cli.common.open_records import read_from_bus
from hourglass.localnet.nats_server import NatsServer
from hourglass.operations.network_config import NetworkConfig
from hourglass.records.bus import read_execution_messages
from hourglass.workflow.identifiers import Address, ExecutionId
from messages.node_permissions import author_access, author_name
from messages.subjects import PHASES

CHAIN = {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": "0x" + "11" * 20}
WITHOUT = "Without it, nobody knows."


@pytest.fixture(autouse=True)
def logs_as_they_are(monkeypatch: pytest.MonkeyPatch) -> None:
    """A process sets its logs up once, and this one is the tests'."""
    monkeypatch.setattr("hourglass.cli.common.open_records.set_up_lazy_logs", lambda _least: None)


def network(bus: str | None, timeout_s: float = TIMEOUT_S) -> NetworkConfig:
    timeouts = {"connect_timeout_s": timeout_s, "publish_timeout_s": timeout_s}
    named = {} if bus is None else {"bus": {"url": bus, **timeouts}}
    return NetworkConfig.model_validate({"chain": CHAIN} | named)


async def everything(bus: StreamReader) -> int:
    return len([message async for message in bus.read(PHASES.name, PHASES.subjects)])


@pytest.mark.processes
async def test_successful_bus_read_prints_no_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with NatsServer.start(tmp_path) as server:
        assert await read_from_bus(network(server.url), everything, WITHOUT) == 0
    assert capsys.readouterr().err == ""


@pytest.mark.processes
async def test_a_bus_that_fails_midway_costs_the_command_no_more_than_one_that_is_away(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with NatsServer.start(tmp_path) as server:

        async def cut_off(bus: StreamReader) -> int:
            await server.stop()
            with publish_timeout(bus, 1.0):
                return await everything(bus)

        assert await read_from_bus(network(server.url), cut_off, WITHOUT) is None
        assert "Could not finish reading from the bus" in (midway := capsys.readouterr().err)
        assert WITHOUT in midway
        assert await read_from_bus(network(server.url, 1.0), everything, WITHOUT) is None
        assert "Could not connect to the bus" in (away := capsys.readouterr().err)
        assert WITHOUT in away


@pytest.mark.processes
async def test_an_admitted_author_is_advised_to_get_an_observers_key(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    creator = Address(b"\xc0" * 20)
    author = BusMember(author_name(creator), author_access(creator, 2**20))

    async def count_messages(bus: StreamReader) -> int:
        return len([each async for each in read_execution_messages(bus, ExecutionId(bytes(32)))])

    async with secured_bus(tmp_path, *ALL_MEMBERS, author) as bus:
        settings = network(None).model_copy(update={"bus": bus.config(author)})
        assert await read_from_bus(settings, count_messages, WITHOUT) is None
    shown = " ".join(capsys.readouterr().err.split())
    assert "--observer NAME" in shown
    assert "hourglass bus key" not in shown


async def test_a_network_without_a_bus_is_told_so(capsys: pytest.CaptureFixture[str]) -> None:
    assert await read_from_bus(network(None), everything, WITHOUT) is None
    assert "has no `bus` setting" in capsys.readouterr().err


async def test_a_nodes_settings_are_not_said_to_lack_a_bus(capsys: pytest.CaptureFixture[str]) -> None:
    assert await read_from_bus(AgentNetwork.model_validate({"chain": CHAIN}), everything, WITHOUT) is None
    shown = " ".join(capsys.readouterr().err.split())
    assert "has no `bus` setting" not in shown
    assert "observer's key" in shown
