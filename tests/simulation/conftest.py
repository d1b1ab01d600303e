"""Lets the nodes of a simulation share the results of their signature checks, which are pure functions."""

from functools import lru_cache

import pytest

from hourglass.bls.signatures import default_backend
from hourglass.certificate import ecdsa

CACHE_SIZE = 1_024


@pytest.fixture(autouse=True)
def _share_signature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every simulated node checks the same signatures, in one process."""
    kind = type(default_backend())
    check_pairs = lru_cache(CACHE_SIZE)(kind.pairing_is_one)
    monkeypatch.setattr(kind, "pairing_is_one", lambda backend, pairs: check_pairs(backend, tuple(pairs)))
    monkeypatch.setattr(ecdsa, "recovered_key", lru_cache(CACHE_SIZE)(ecdsa.recovered_key))
