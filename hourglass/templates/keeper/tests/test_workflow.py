"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

import pytest
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.handlers import agreed
from hourglass.testing.network import memory_network

from workflow import FORWARDER, TARGET, due, keeper, perform

CHECK_UPKEEP = "checkUpkeep(bytes)(bool,bytes)"


async def test_a_due_upkeep_is_delivered_with_its_perform_data() -> None:
    calls, target = list[DeliveredResult](), {CHECK_UPKEEP: (True, b"auctions 0 and 2")}
    async with memory_network(keeper, consumers={FORWARDER: calls.append}, chain={TARGET: target}) as network:
        execution = await network.execute()
        await network.delivered(execution, perform)
    (call,) = calls
    assert b"auctions 0 and 2" in call.value


async def test_no_alarm_is_raised_while_nothing_is_due() -> None:
    async with memory_network(keeper, chain={TARGET: {CHECK_UPKEEP: (False, b"")}}) as network:
        execution = await network.execute()
        assert await network.streamed(execution, due) is False


def test_a_minority_can_neither_forge_nor_suppress_an_upkeep() -> None:
    for truth in (True, False):
        assert agreed(due, [(not truth, 33), (truth, 67)]) is truth
        with pytest.raises(ValueError, match="no quorum"):  # even 60% can only halt the stream
            agreed(due, [(not truth, 60), (truth, 40)])
