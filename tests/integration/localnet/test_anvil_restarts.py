"""The local chain can be ended and started again, and goes on from where it was."""

import asyncio
import time
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import pytest
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.anvil_restarts import restart_from_state, save_and_stop
from support.chain.transactions import enqueue

from hourglass.errors import ChainError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.nats_server import free_port

pytestmark = pytest.mark.processes

DAY_S = 86_400


async def test_a_chain_that_was_ended_goes_on_with_the_same_blocks(tmp_path: Path) -> None:
    async with Anvil.start(port=await free_port()) as anvil:
        await anvil.mine(3)
        before = await anvil.request("eth_getBlockByNumber", "latest", False)
        first_process = anvil.pid
        await save_and_stop(anvil, tmp_path / "chain.json")
        await restart_from_state(anvil, tmp_path / "chain.json")
        assert anvil.pid != first_process
        assert await anvil.request("eth_getBlockByNumber", before["number"], False) == before
        await anvil.mine()
        following = await anvil.request("eth_getBlockByNumber", hex(int(before["number"], 16) + 1), False)
        assert following["parentHash"] == before["hash"]


@pytest.mark.parametrize("genesis", [None, 10**9])
@pytest.mark.parametrize("event", ["restart", "copy", "reorg", "revert"])
async def test_an_advanced_clock_continues_after(event: str, genesis: int | None, tmp_path: Path) -> None:
    """If time ran backwards, agents would refuse new phases as older than their journals."""
    async with AsyncExitStack() as stack:
        anvil = await stack.enter_async_context(Anvil.start(genesis_timestamp=genesis))
        await anvil.increase_time(DAY_S)
        before = await anvil.block_timestamp()
        match event:
            case "restart":
                await save_and_stop(anvil, tmp_path / "chain.json")
                await restart_from_state(anvil, tmp_path / "chain.json")
            case "copy":
                source, anvil = anvil, await stack.enter_async_context(Anvil.start())
                await anvil.copy_from(source)
            case "reorg":
                await anvil.mine(2)
                await reorg_anvil(anvil, 2)
            case "revert":
                snapshot = await anvil.request("evm_snapshot")
                await anvil.increase_time(DAY_S)
                await anvil.request("evm_revert", snapshot)
        await anvil.mine()
        assert before <= await anvil.block_timestamp() < before + DAY_S


async def test_the_clock_runs_while_the_chain_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with Anvil.start() as anvil:
        before = await anvil.block_timestamp()
        await save_and_stop(anvil, tmp_path / "chain.json")
        monkeypatch.setattr("support.chain.anvil_restarts.monotonic", lambda: time.monotonic() + DAY_S)
        await restart_from_state(anvil, tmp_path / "chain.json")
        await anvil.mine()
        assert before + DAY_S <= await anvil.block_timestamp() < before + 2 * DAY_S


async def test_a_restarted_chain_keeps_its_block_time(tmp_path: Path) -> None:
    async with Anvil.start() as anvil:
        await anvil.set_interval_mining(12)
        await save_and_stop(anvil, tmp_path / "chain.json")
        await restart_from_state(anvil, tmp_path / "chain.json")
        assert await anvil.request("anvil_getIntervalMining") == 12
        assert not await anvil.request("anvil_getAutomine")


async def test_a_chain_that_ends_among_transactions_knows_each_whole_or_not_at_all(tmp_path: Path) -> None:
    """Else a contract would hold what no event ever tells."""
    async with Anvil.start(block_time=1) as anvil:
        senders = [str(account.address) for account in anvil.accounts]

        async def spend(sender: str) -> None:
            with suppress(ChainError):
                while True:
                    await enqueue(anvil, {"from": sender, "to": sender, "value": "0x1"})

        for _ in range(20):
            async with asyncio.TaskGroup() as spending:
                for sender in senders:
                    spending.create_task(spend(sender))
                # Real time: the load runs for a moment before the chain stops.
                await asyncio.sleep(0.05)
                await save_and_stop(anvil, tmp_path / "chain.json")
            await restart_from_state(anvil, tmp_path / "chain.json")
            nonces = [
                int(await anvil.request("eth_getTransactionCount", account, "latest"), 16)
                for account in senders
            ]
            head = int(await anvil.request("eth_blockNumber"), 16)
            mined = [
                int(await anvil.request("eth_getBlockTransactionCountByNumber", hex(number)), 16)
                for number in range(head + 1)
            ]
            assert sum(nonces) == sum(mined)
