"""`hourglass dev` ends with the cause when a server exits, and outlives a node."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from support.waiting import on_virtual_time

from hourglass.errors import ChainError
from hourglass.localnet.server_exits import supervise
from hourglass.reasons import Reason


def fake_network(folder: Path) -> Any:
    source, second, read = (
        SimpleNamespace(chain_id=n, exit_code=None, last_output="panic") for n in (1, 2, 3)
    )
    (log := folder / "log").write_text("no space left")
    return SimpleNamespace(
        chains=[source, second, read],
        nats=SimpleNamespace(process=SimpleNamespace(returncode=None), log=log),
        nodes=[SimpleNamespace(name="operator-1", is_running=True, log=log)],
    )


@pytest.mark.parametrize("server", range(4))
@on_virtual_time
async def test_a_servers_exit_ends_the_block_with_its_output(server: int, tmp_path: Path) -> None:
    network = fake_network(tmp_path)
    exited = (*network.chains, network.nats.process)[server]
    exited.exit_code = exited.returncode = 1
    with pytest.raises(
        ChainError, match="no space left" if server == 3 else f"chain {server + 1}.*panic"
    ) as raised:
        async with supervise(network.chains, network.nats, network.nodes, print):
            await asyncio.sleep(60)
    assert raised.value.reason is Reason.LOCAL_SERVER_EXITED


@pytest.mark.parametrize(
    ("code", "reason"), [(None, Reason.CHAIN_UNREACHABLE), (1, Reason.LOCAL_SERVER_EXITED)]
)
@on_virtual_time
async def test_a_clients_error_is_replaced_only_if_a_server_has_exited(
    code: int | None, reason: Reason, tmp_path: Path
) -> None:
    network = fake_network(tmp_path)
    asyncio.get_running_loop().call_later(0.01, setattr, network.chains[0], "exit_code", code)
    with pytest.raises(ChainError) as raised:
        async with supervise(network.chains, network.nats, network.nodes, print):
            raise ChainError(Reason.CHAIN_UNREACHABLE, "connection reset")
    assert raised.value.reason is reason


@on_virtual_time
async def test_a_nodes_exit_is_reported_once(tmp_path: Path) -> None:
    network, warnings = fake_network(tmp_path), list[str]()
    async with supervise(network.chains, network.nats, network.nodes, warnings.append):
        network.nodes[0].is_running = False
        await asyncio.sleep(60)
    assert [warning.split()[0] for warning in warnings] == ["operator-1"]
