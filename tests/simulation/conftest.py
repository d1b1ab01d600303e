"""Fixtures for all nodes of a simulation."""

from functools import lru_cache

import pytest
from simulation.known_keys import CACHE_SIZE, check_pairings_with_known_keys

from hourglass.bls.signatures import default_backend
from hourglass.certificate import ecdsa
from hourglass.devtools.simulator import node_wiring
from hourglass.testing import memory_settings


@pytest.fixture(autouse=True)
def _share_signature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every simulated node checks the same signatures in one process, and the checks are pure functions."""
    check_pairings_with_known_keys(monkeypatch, type(default_backend()))
    monkeypatch.setattr(ecdsa, "recovered_key", lru_cache(CACHE_SIZE)(ecdsa.recovered_key))


@pytest.fixture
def no_confirmations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let agents sign in an attempt's start block, for a test whose script counts ticks or blocks from there."""
    monkeypatch.setattr(memory_settings, "joined_agent_chain", lambda: {"confirmations": 0})
    monkeypatch.setattr(node_wiring, "_agent_config", node_wiring._agent_config.__wrapped__)
