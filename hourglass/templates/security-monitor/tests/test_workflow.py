"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

from workflow import GUARD, VAULT, guard, is_short, pause, vault

ETHER = 10**18


async def is_paused(owed: int, balance: int) -> bool:
    """Return True if the guard pauses a vault with these liabilities and this balance, in ether."""
    calls: list[DeliveredResult] = []
    views = {
        "owed()(uint256)": owed * ETHER,
        "balance": balance * ETHER,
        "paused()(bool)": lambda: bool(calls),
    }
    async with memory_network(guard, consumers={GUARD: calls.append}, chain={VAULT: views}) as network:
        execution = await network.execute()
        if await network.streamed(execution, is_short):
            await network.delivered(execution, pause)
    return [call.value for call in calls] == [vault.pause()]


async def test_a_vault_that_is_being_emptied_is_paused() -> None:
    assert await is_paused(owed=100, balance=95)


async def test_an_attacker_cannot_hide_a_theft_by_putting_money_in() -> None:
    assert await is_paused(owed=100 + 1_000, balance=95 + 1_000)


async def test_legitimate_withdrawal_does_not_pause_the_vault() -> None:
    assert not await is_paused(owed=10, balance=10)
