"""The helpers that keep tests from depending on anvil's speed and on the time of day."""

import asyncio

import pytest
from support.chain.shared_chain import SharedChain
from support.chain.time_of_day import START_S
from support.chain.transactions import enqueue, transact, transact_blocking

from hourglass.workflow.schedules.terms import DAY_S

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("is_blocking", [False, True])
async def test_transact_returns_after_the_block_although_another_transaction_is_stuck(
    shared_chain: SharedChain, is_blocking: bool
) -> None:
    loop = asyncio.get_running_loop()
    async with shared_chain.as_deployed() as (chain, _):
        sender, other = (str(account.address) for account in chain.accounts[:2])
        stuck = await enqueue(chain, {"from": other, "to": other, "nonce": hex(10**6)})

        def request(*arguments: object) -> object:
            return asyncio.run_coroutine_threadsafe(chain.request(*arguments), loop).result()

        payment = {"from": sender, "to": sender, "value": "0x1"}
        receipt = await (
            asyncio.to_thread(transact_blocking, request, payment)
            if is_blocking
            else transact(chain, payment)
        )
        mempool = str(await chain.request("txpool_content"))
        assert (stuck in mempool, receipt["transactionHash"] in mempool) == (True, False)
        assert await chain.request("eth_blockNumber") == receipt["blockNumber"]


async def test_fixed_hour_chain_starts_at_the_same_hour_after_a_test_has_passed_midnight(
    fixed_hour_chain: SharedChain,
) -> None:
    for _ in range(2):
        async with fixed_hour_chain.as_deployed() as (chain, _):
            assert START_S <= await chain.block_timestamp() % DAY_S < 2 * START_S
            await chain.increase_time(DAY_S - 60)
