"""Runs each test that takes `world` on the in-memory chain and on anvil."""

from collections.abc import AsyncIterator

import pytest
from support.chain.backends import ChainUnderTest, open_memory_chain
from support.chain.shared_chain import SharedChain


@pytest.fixture(scope="module", autouse=True)
def _direct_requests() -> None:
    """Override the parent's fixture, because these tests cover the product's HTTP client."""


@pytest.fixture(params=["memory", "anvil"])
async def world(request: pytest.FixtureRequest, shared_chain: SharedChain) -> AsyncIterator[ChainUnderTest]:
    """Each test that takes it runs twice."""
    async with open_memory_chain() if request.param == "memory" else shared_chain.world() as found:
        yield found
