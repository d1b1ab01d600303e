"""A short-lived cache for contract reads.

The cache saves many requests after a restart, when an aggregator checks thousands of results at once.
"""

from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.loop_time import loop_time

CACHE_TTL_S = 2.0
"""Cache lifetime in seconds.

A stale value cannot cause a duplicate delivery, because every delivery is simulated before it is sent.
"""
MAX_ENTRIES = 1_024


@dataclass(slots=True)
class ViewCache:
    """A short-lived cache of one contract's view results."""

    _entries: dict[tuple[Any, ...], tuple[float, Any]] = field(default_factory=dict)

    async def read_one(self, contract: DeployedContract, function: str, *arguments: Any) -> Any:
        """Call `DeployedContract.read_one`, or return a cached value that is less than `CACHE_TTL_S` seconds old."""
        key = function, *arguments
        if key in self._entries and loop_time() - self._entries[key][0] < CACHE_TTL_S:
            return self._entries[key][1]
        answer = await contract.read_one(function, *arguments)
        if len(self._entries) >= MAX_ENTRIES:
            self._entries.clear()
        self._entries[key] = loop_time(), answer
        return answer
