"""The local chain can be ended and started again, and goes on from where it was."""

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from hourglass.errors import ChainError
from hourglass.testing.anvil import Anvil
from hourglass.testing.nats_server import free_port

pytestmark = pytest.mark.processes


async def test_a_chain_that_was_ended_goes_on_with_the_same_blocks(tmp_path: Path) -> None:
    async with Anvil.start(port=await free_port()) as anvil:
        await anvil.mine(3)
        before = await anvil.request("eth_getBlockByNumber", "latest", False)
        first_process = anvil.pid
        await anvil.save_and_stop(tmp_path / "chain.json")
        await anvil.restart_from_state(tmp_path / "chain.json")
        assert anvil.pid != first_process
        assert await anvil.request("eth_getBlockByNumber", before["number"], False) == before
        await anvil.mine()
        following = await anvil.request("eth_getBlockByNumber", hex(int(before["number"], 16) + 1), False)
        assert following["parentHash"] == before["hash"]


async def test_a_chain_that_ends_among_transactions_knows_each_whole_or_not_at_all(tmp_path: Path) -> None:
    """Else a contract would hold what no event ever tells."""
    async with Anvil.start(block_time=1) as anvil:
        senders = [str(account.address) for account in anvil.accounts]

        async def spend(sender: str) -> None:
            with suppress(ChainError):
                while True:
                    await anvil.request("eth_sendTransaction", {"from": sender, "to": sender, "value": "0x1"})

        for _ in range(20):
            async with asyncio.TaskGroup() as spending:
                for sender in senders:
                    spending.create_task(spend(sender))
                # Real time: the load runs for a moment before the chain stops.
                await asyncio.sleep(0.05)
                await anvil.save_and_stop(tmp_path / "chain.json")
            await anvil.restart_from_state(tmp_path / "chain.json")
            nonces = [
                int(await anvil.request("eth_getTransactionCount", one, "latest"), 16) for one in senders
            ]
            head = int(await anvil.request("eth_blockNumber"), 16)
            mined = [
                int(await anvil.request("eth_getBlockTransactionCountByNumber", hex(number)), 16)
                for number in range(head + 1)
            ]
            assert sum(nonces) == sum(mined)
