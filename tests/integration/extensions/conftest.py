"""Runs each test that takes `world` on the in-memory chain and on anvil."""

from integration.chain.conftest import world

__all__ = ["world"]
