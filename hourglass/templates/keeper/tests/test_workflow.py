"""Test the handler with a mock of the contract, and the workflow on an in-memory network of operators."""

from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network

from workflow import keeper, target, upkeep

DUE = {"checkUpkeep": (True, b"auctions 0 and 2")}


async def test_nothing_is_called_while_no_upkeep_is_due() -> None:
    context = context_for(upkeep, chain={target: {"checkUpkeep": (False, b"")}})
    assert await upkeep.handler(context) is None


async def test_operators_certify_a_due_upkeep_with_its_perform_data() -> None:
    async with memory_network(keeper, chain={target: DUE}) as network:
        action = await network.streamed(await network.execute(), upkeep)
    assert action.calls == (target.performUpkeep(b"auctions 0 and 2"),)
