"""Caches the simulated gas of result submissions, so that similar submissions can skip simulation.

Simulating a submission delays it and makes up half of its load on the endpoint. Without simulation, a submission may
revert and waste its gas. The cache is then cleared, so that the next submissions are simulated again.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from hourglass.common.bounded_cache import BoundedCache

if TYPE_CHECKING:
    from hourglass.chain.calls import SubmitPhaseResult

ESTIMATE_TTL_S = 60.0
"""Seconds for which a cached gas estimate is valid."""
COLD_ACCESS_GAS = 50_000
"""Extra gas that the first call in a transaction needs for cold storage reads (EIP-2929). Measured at 32,000 to 34,000
without a fee vault.
"""
MAX_CACHED_ESTIMATES = 1_024
"""Maximum number of cached gas estimates."""

CacheKey = tuple[object, int]
"""A cache key: the caller's key for similar results, and the calldata length, which affects gas."""


@dataclass(slots=True)
class GasEstimateCache:
    """A cache of gas estimates for one state machine's result submissions."""

    _latest: BoundedCache[CacheKey, tuple[float, int]] = field(
        default_factory=lambda: BoundedCache(MAX_CACHED_ESTIMATES)
    )
    """The time and gas of the latest simulation for each cache key."""

    def lookup(self, calls: "Sequence[SubmitPhaseResult]", now: float) -> list[int] | None:
        """Return the cached gas estimate of each call.

        Returns None if any call has no recent estimate, or may already have been sent by another aggregator.
        """
        found = []
        for call in calls:
            at, gas = self._latest.get(_cache_key(call), (0.0, 0))
            if not gas or call.is_contested or now > at + ESTIMATE_TTL_S:
                return None
            found.append(gas)
        return found

    def record(self, calls: "Sequence[SubmitPhaseResult]", used: Sequence[int | None], now: float) -> None:
        """Cache the gas of calls that were simulated in one batch. An entry of None in `used` means a revert."""
        found: dict[CacheKey, int] = {}
        for index, (call, gas) in enumerate(zip(calls, used, strict=True)):
            if call.gas_profile_key is not None and gas is not None:
                # Keep the highest figure, because the first call also pays for state that later calls reuse, such as a
                # cached non-signer.
                as_first = gas + COLD_ACCESS_GAS if index else gas
                kind = _cache_key(call)
                found[kind] = max(as_first, found.get(kind, 0))
        for kind, gas in found.items():
            self._latest.put_most_recent(kind, (now, gas))

    def clear(self) -> None:
        """Clear the cache. Called when a transaction that was expected to succeed reverts."""
        self._latest.clear()


def _cache_key(call: "SubmitPhaseResult") -> CacheKey:
    return call.gas_profile_key, len(call.calldata)
