"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

from workflow import GOVERNOR, LEAST_PERIOD, PERIOD, PROPOSED, VOTES, governance


async def executed(in_favour: int, against: int, period: int = LEAST_PERIOD) -> list[int]:
    """Return the IDs of the executed proposals, given proposal 1's votes and voting period in seconds."""
    calls = list[DeliveredResult]()
    governor = {VOTES: lambda _, side: in_favour if side else against, PERIOD: period}
    async with memory_network(
        governance, consumers={GOVERNOR: calls.append}, chain={GOVERNOR: governor}
    ) as network:
        ends = network.ledger.head.timestamp + 5
        execution = await network.execute_on(GOVERNOR, PROPOSED, 1, ends, 0, b"")
        network.ledger.advance(5)
        await network.ended(execution)
    return [one.value for one in calls]


async def test_what_has_most_votes_is_executed() -> None:
    assert await executed(70, 30) == [1]


@pytest.mark.parametrize(("own", "others"), [(19, 0), (30, 70), (50, 50)])
async def test_an_attacker_without_a_majority_and_a_quorum_gets_nothing(own: int, others: int) -> None:
    assert await executed(own, others) == []


async def test_an_attacker_cannot_have_a_vote_before_anybody_sees_it() -> None:
    assert await executed(100, 0, period=LEAST_PERIOD - 1) == []
