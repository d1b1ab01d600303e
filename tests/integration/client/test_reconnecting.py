"""An endpoint that goes away and comes back, over HTTP, WebSocket and IPC."""

import asyncio
from contextlib import aclosing
from pathlib import Path

import pytest
from support.chain.anvil_restarts import restart_from_state, save_and_stop
from support.chain.backends import open_anvil_chain, operator_registrations
from support.pacing import record_calls
from support.projects.client_programs import agree, certify, client_of, oracle
from support.waiting import TIMEOUT_S, eventually

from hourglass.client.results import Cursor
from hourglass.errors import ChainError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import deploy_local
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import THIRD_PARTY


@pytest.mark.processes
@pytest.mark.parametrize("kind", ["http", "ws", "ipc"])
async def test_a_client_outlasts_an_endpoint_that_is_down(
    tmp_path: Path, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    state, socket = tmp_path / "state.json", tmp_path / "anvil.ipc"
    async with Anvil.start(ipc=socket) as anvil:
        deployed = await deploy_local(anvil, operator_registrations(), [THIRD_PARTY.address])
        rpc = str(socket) if kind == "ipc" else anvil.rpc_url.replace("http", kind)
        async with (
            open_anvil_chain(anvil, deployed) as world,
            client_of(world, rpc, request_timeout_s=TIMEOUT_S) as client,
        ):
            await client.register(oracle)
            execution = await client.execute(oracle)
            results = client.results(oracle, agree, after=await client.cursor(oracle, agree))
            async with aclosing(results), asyncio.TaskGroup() as tasks:
                waits = tasks.create_task(execution.result(agree))
                follows = tasks.create_task(anext(results))
                heads = record_calls(monkeypatch, Cursor, "advance")
                reads = record_calls(monkeypatch, type(execution), "_read_result")
                await eventually(lambda: heads and len(reads) > 1, "both readers to poll")
                await save_and_stop(anvil, state)
                with pytest.raises(ChainError) as down:
                    await client.execute(oracle)
                assert down.value.reason is Reason.CHAIN_UNREACHABLE
                await restart_from_state(anvil, state)
                await certify(world, execution, 7)
            assert (waits.result(), follows.result().value) == (7, 7)
