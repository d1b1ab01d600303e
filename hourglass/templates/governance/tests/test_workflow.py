"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.network import memory_network

from workflow import GOVERNOR, MIN_VOTING_PERIOD_S, PERIOD, PROPOSED, VOTES, governance


async def executed(in_favour: int, against: int, period: int = MIN_VOTING_PERIOD_S) -> list[int]:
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
    return [call.value for call in calls]


async def test_proposal_with_a_majority_is_executed() -> None:
    assert await executed(70, 30) == [1]


@pytest.mark.parametrize(("in_favour", "against"), [(19, 0), (30, 70), (50, 50)])
async def test_proposal_without_majority_or_quorum_is_not_executed(in_favour: int, against: int) -> None:
    assert await executed(in_favour, against) == []


async def test_proposal_with_a_short_voting_period_is_not_executed() -> None:
    assert await executed(100, 0, period=MIN_VOTING_PERIOD_S - 1) == []
