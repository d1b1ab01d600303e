"""Test the workflow on an in-memory network that simulates the operators, the chain and the message bus."""

from hourglass.testing.network import memory_network

from workflow import agree, service


async def test_operators_agree() -> None:
    async with memory_network(service) as network:
        assert await network.result(await network.execute(), agree) == 42
