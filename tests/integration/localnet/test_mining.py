"""How a local network's blocks are mined, on a real anvil."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from support.chain.transactions import enqueue
from support.pacing import record_calls, until_more
from support.waiting import TIMEOUT_S, eventually

from hourglass.localnet import development_chain
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import keep_mining

pytestmark = pytest.mark.processes


PAYMENTS = 200


@pytest_asyncio.fixture
async def anvil() -> AsyncIterator[Anvil]:
    async with Anvil.start() as anvil:
        mining = asyncio.create_task(keep_mining(anvil))
        yield anvil
        mining.cancel()


async def head(anvil: Anvil) -> int:
    return int(await anvil.request("eth_blockNumber"), 16)


async def pay(anvil: Anvil) -> str:
    account = str(anvil.accounts[0].address)
    return await enqueue(anvil, {"from": account, "to": account, "value": "0x1"})


async def block_of(anvil: Anvil, tx_hash: str) -> int:
    receipt = await eventually(lambda: anvil.request("eth_getTransactionReceipt", tx_hash))
    return int(receipt["blockNumber"], 16)


async def until_polled(count: int) -> None:
    """Wait for further polls of `keep_mining`, which does not poll while it mines batches."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(development_chain, "MINING_POLL_S", 0.01)
        await until_more(record_calls(patch, development_chain.DevelopmentChain, "head_number"), count)


async def test_the_clock_advances_without_transactions(anvil: Anvil) -> None:
    before = await head(anvil)

    async def has_advanced() -> bool:
        return await head(anvil) >= before + 2

    await eventually(has_advanced)


async def test_many_transactions_share_blocks_and_then_each_has_its_own_again(anvil: Anvil) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while await anvil.request("anvil_getAutomine"):
            await pay(anvil)
    paid = [await pay(anvil) for _ in range(PAYMENTS)]
    blocks = {await block_of(anvil, tx_hash) for tx_hash in paid}
    assert len(blocks) < PAYMENTS / 2

    await eventually(lambda: anvil.request("anvil_getAutomine"))
    first, second = [await block_of(anvil, await pay(anvil)) for _ in range(2)]
    assert first < second


async def test_a_chain_that_a_test_has_stopped_stays_stopped(anvil: Anvil) -> None:
    await anvil.set_automine(False)
    before = await head(anvil)
    await until_polled(3 * development_chain.MAX_IDLE_POLLS)
    assert await head(anvil) == before


async def test_a_block_time_that_is_set_under_load_stays_in_effect(anvil: Anvil) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while await anvil.request("anvil_getAutomine"):
            await pay(anvil)
    await anvil.set_interval_mining(3_600)
    await until_polled(1)  # A batch that had begun may still be mined.
    paid = await pay(anvil)
    await until_polled(3 * development_chain.MAX_IDLE_POLLS)
    assert await anvil.request("eth_getTransactionReceipt", paid) is None
    assert not await anvil.request("anvil_getAutomine")


async def test_with_a_block_time_transactions_wait_for_the_next_block() -> None:
    async with Anvil.start() as anvil:
        await anvil.set_interval_mining(3_600)
        paid = [await pay(anvil) for _ in range(2)]
        assert await anvil.request("eth_getTransactionReceipt", paid[0]) is None
        await anvil.set_interval_mining(1)
        assert len({await block_of(anvil, tx_hash) for tx_hash in paid}) == 1
