"""Runs each test that takes `world` on the in-memory chain and on anvil, which starts at a fixed time of day."""

import pytest
from integration.chain.conftest import world
from support.chain.shared_chain import SharedChain

__all__ = ["world"]


@pytest.fixture(scope="session")
def shared_chain(fixed_hour_chain: SharedChain) -> SharedChain:
    """The extensions count budgets by the day, and no test here compares the chain with the real clock."""
    return fixed_hour_chain
