"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from typing import Any

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network

from workflow import CHECKPOINT, SHARE_PRICES, TREASURY, choose_vault, confirm, due, keeper

START, DAY_S = 10**24, 86_400
GAIN = START // 10_000


def treasury(*gains: int) -> dict[Any, Any]:
    """Mock a treasury that holds its funds in the first vault, and has its checkpoint at time 0."""
    prices = [START + gain for gain in gains]
    return {TREASURY: {CHECKPOINT: (0, [START] * len(gains)), SHARE_PRICES: prices, "main()(uint256)": 0}}


async def test_funds_move_to_the_vault_with_the_highest_yield() -> None:
    calls, chain = list[DeliveredResult](), treasury(GAIN, 2 * GAIN)
    async with memory_network(keeper, consumers={TREASURY: calls.append}, chain=chain) as network:
        execution = await network.execute()
        assert await network.result(execution, confirm)
    assert [call.value for call in calls] == [[1, START + GAIN, START + 2 * GAIN]]


@pytest.mark.parametrize(
    ("other_gain", "age_s", "is_due"),
    [
        (2 * GAIN, DAY_S, True),
        (2 * GAIN, DAY_S - 1, False),
        (GAIN * 12 // 10, DAY_S, False),
        (GAIN, 4 * DAY_S, True),
    ],
)
async def test_only_a_better_vault_or_an_old_checkpoint_costs_gas(
    other_gain: int, age_s: int, is_due: bool
) -> None:
    assert await due.handler(context_for(due, chain=treasury(GAIN, other_gain), time=age_s)) is is_due


def test_compromised_vault_does_not_block_the_others() -> None:
    assert choose_vault(0, [START, START], [0, START + GAIN]) == 1
    assert choose_vault(0, [START, START], [START + GAIN, 0]) == 0
    assert choose_vault(0, [START, 0], [START + GAIN, 2 * START]) == 0
