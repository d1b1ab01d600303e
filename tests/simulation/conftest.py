"""Lets the nodes of a simulation share the results of their signature checks, which are pure functions."""

from functools import lru_cache

import pytest
from simulation.known_keys import CACHE_SIZE, check_pairings_with_known_keys

from hourglass.bls.signatures import default_backend
from hourglass.certificate import ecdsa


@pytest.fixture(autouse=True)
def _share_signature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every simulated node checks the same signatures, in one process."""
    check_pairings_with_known_keys(monkeypatch, type(default_backend()))
    monkeypatch.setattr(ecdsa, "recovered_key", lru_cache(CACHE_SIZE)(ecdsa.recovered_key))
