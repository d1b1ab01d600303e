"""The demo's workflow, over real processes, a real bus and a real chain."""

import asyncio
from functools import partial

import pytest
from support.nodes.local_network_driver import THREE_OPERATORS, LocalNetworkDriver, Start

from hourglass.cli.local.plan import EXAMPLES, FEED_SEED
from hourglass.testing.price_feed import NOISE_CENTS, SERIES_CENTS, serve_prices
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus

pytestmark = pytest.mark.network


WORKFLOW = f"{EXAMPLES}/price_agreement/workflow.py:oracle"
BROKEN = f"{EXAMPLES}/price_agreement/broken.py:oracle"


async def waiting_transactions(play: LocalNetworkDriver) -> int:
    return int((await play.network.anvil.request("txpool_status"))["pending"], 16)


async def test_operators_agree_on_a_price_and_the_contract_holds_the_update(start: Start) -> None:
    async with serve_prices(FEED_SEED) as feed:
        play = await start(
            WORKFLOW, specs={3: BROKEN}, weights=THREE_OPERATORS, price_feed=feed, block_s=3_600
        )
        # Blocks are mined by hand, since the broken operator would sign nothing once a phase is over.
        starting = asyncio.create_task(play.execute(WORKFLOW, b"ETH/USD"))

        async def mine_until_started() -> bool:
            if await waiting_transactions(play) and not starting.done():
                await play.network.anvil.mine()
            return starting.done()

        await play.until("the execution to start", mine_until_started)
        execution = starting.result()

        async def is_decided_without_the_broken_operator(index: int) -> bool:
            is_named = (await play.reasons(execution, index)).get("operator-3") == "outvoted"
            is_over = (await play.phase(execution, index)).status is PhaseStatus.COMPLETED
            if is_named and not is_over and await waiting_transactions(play):
                await play.network.anvil.mine()
            return is_named and is_over

        for index in (0, 1):
            await play.until(f"phase {index}", partial(is_decided_without_the_broken_operator, index))
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED

        agreed = int.from_bytes((await play.phase(execution, 0)).result, "big", signed=True)
        assert abs(agreed - SERIES_CENTS[0]) <= NOISE_CENTS
        assert (
            await play.phase(execution, 1)
        ).result == f"ETH/USD={agreed // 100}.{agreed % 100:02d}".encode()
        for index in (0, 1):
            assert (await play.reasons(execution, index)).get("operator-3") == "outvoted"
