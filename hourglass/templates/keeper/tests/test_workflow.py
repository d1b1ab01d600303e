"""Test the handler with a mock of the contract, and the workflow on an in-memory network of operators."""

from hourglass import contract_address
from hourglass.testing.consumers import DeliveredResult
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network

from workflow import keeper, target, upkeep

DUE = {"checkUpkeep": (True, b"auctions 0 and 2")}


async def test_nothing_is_called_while_no_upkeep_is_due() -> None:
    context = context_for(upkeep, chain={target: {"checkUpkeep": (False, b"")}})
    assert await upkeep.handler(context) is None


async def test_a_due_upkeep_is_performed_once_with_its_perform_data() -> None:
    actions = list[DeliveredResult]()
    forwarder = contract_address("Forwarder")
    async with memory_network(keeper, chain={target: DUE}, consumers={forwarder: actions.append}) as network:
        await network.delivered(await network.execute(), upkeep)
    assert [action.value.calls for action in actions] == [(target.performUpkeep(b"auctions 0 and 2"),)]
