"""A short-lived cache of contract views: after a restart, an aggregator checks thousands of results at once."""

from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.loop_time import loop_time

FRESH_S = 2.0
"""Cache lifetime in seconds. If a result is delivered within that time, simulation rejects a second delivery."""
MAX_ANSWERS = 1_024


@dataclass(slots=True)
class RecentViews:
    """A short-lived cache of one contract's view results."""

    _answers: dict[tuple[Any, ...], tuple[float, Any]] = field(default_factory=dict)

    async def read_one(self, contract: DeployedContract, function: str, *arguments: Any) -> Any:
        """Call `DeployedContract.read_one`, or return a cached value that is less than `CACHE_TTL_S` seconds old."""
        key = function, *arguments
        if key in self._answers and loop_time() - self._answers[key][0] < FRESH_S:
            return self._answers[key][1]
        answer = await contract.read_one(function, *arguments)
        if len(self._answers) >= MAX_ANSWERS:
            self._answers.clear()
        self._answers[key] = loop_time(), answer
        return answer
