"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from typing import Any

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.handlers import context_for, logged
from hourglass.testing.network import memory_network

from workflow import FREEZER, MIN_AMOUNT, MIXER, TOKEN, TRANSFER, desk, investigate

THIEF, CUSTOMER, EMPLOYER = "0x" + "7e" * 20, "0x" + "c0" * 20, "0x" + "e0" * 20
OTHERS = ["0x" + byte * 20 for byte in ("a1", "a2", "a3")]


async def frozen_accounts(
    received: list[tuple[str, str, int]], *sent: tuple[str, int], left: int = MIN_AMOUNT
) -> list[str]:
    """Return the accounts that the workflow freezes.

    Args:
        received: Earlier transfers, as (sender, recipient, amount).
        sent: Transfers to the mixer, as (sender, amount).
        left: Each sender's remaining balance.
    """
    calls: list[DeliveredResult] = []
    token: dict[str, Any] = {
        TRANSFER: received,
        "balanceOf(address)(uint256)": left,
        "isFrozen(address)(bool)": True,
    }
    async with memory_network(desk, consumers={FREEZER: calls.append}, chain={TOKEN: token}) as network:
        for sender, amount in sent:
            await network.ended(await network.execute_on(TOKEN, TRANSFER, sender, MIXER, amount))
    return ["0x" + call.value.hex() for call in calls]


async def test_a_thief_is_frozen_and_a_customer_is_not() -> None:
    received = [(EMPLOYER, CUSTOMER, 100), *((victim, THIEF, 100) for victim in OTHERS)]
    assert await frozen_accounts(received, (CUSTOMER, 50), (THIEF, 300)) == [THIEF]


async def test_dust_transfers_do_not_get_a_customer_frozen() -> None:
    received = [(EMPLOYER, CUSTOMER, 100), *((attacker, CUSTOMER, 3) for attacker in OTHERS)]
    assert await frozen_accounts(received, (CUSTOMER, 50)) == []


async def test_a_small_transfer_to_the_mixer_starts_nothing() -> None:
    with pytest.raises(ValueError, match="at_least"):
        await frozen_accounts([], (CUSTOMER, MIN_AMOUNT - 1))


async def test_the_handler_also_ignores_an_empty_transfer() -> None:
    ctx = context_for(investigate, event=logged(TOKEN, TRANSFER, THIEF, MIXER, 0))
    assert await investigate.handler(ctx) == 0


async def test_nearly_empty_account_is_not_frozen() -> None:
    received = [(victim, THIEF, 100) for victim in OTHERS]
    assert await frozen_accounts(received, (THIEF, 300), left=MIN_AMOUNT - 1) == []
