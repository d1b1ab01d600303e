"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from typing import Any

from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

from workflow import FREEZER, LEAST, MIXER, TOKEN, TRANSFER, desk

THIEF, CUSTOMER, EMPLOYER = "0x" + "7e" * 20, "0x" + "c0" * 20, "0x" + "e0" * 20
OTHERS = ["0x" + one * 20 for one in ("a1", "a2", "a3")]


async def frozen(
    received: list[tuple[str, str, int]], *sent: tuple[str, int], left: int = LEAST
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
    return ["0x" + one.value.hex() for one in calls]


async def test_a_thief_is_frozen_and_a_customer_is_not() -> None:
    received = [(EMPLOYER, CUSTOMER, 100), *((victim, THIEF, 100) for victim in OTHERS)]
    assert await frozen(received, (CUSTOMER, 50), (THIEF, 300)) == [THIEF]


async def test_an_attacker_cannot_have_a_customer_frozen_for_next_to_nothing() -> None:
    received = [(EMPLOYER, CUSTOMER, 100), *((attacker, CUSTOMER, 3) for attacker in OTHERS)]
    assert await frozen(received, (CUSTOMER, 0), (CUSTOMER, 50)) == []


async def test_an_attacker_cannot_use_up_the_days_freezes_with_empty_accounts() -> None:
    received = [(victim, THIEF, 100) for victim in OTHERS]
    assert await frozen(received, (THIEF, 300), left=LEAST - 1) == []
