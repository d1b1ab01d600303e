"""The limit on how far an endpoint may be behind. Pure."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class LagLimit:
    """An endpoint lags if it exceeds both limits.

    A count of blocks alone is too short on fast chains: five blocks of Base take one second. A duration alone is too
    short on slow chains, where healthy endpoints are often one block apart.
    """

    blocks: int = 5
    seconds: float = 10.0
    """0: only blocks count."""

    def is_exceeded(self, blocks_behind: int, seconds_behind: float) -> bool:
        """Return True if an endpoint that is so far behind another one lags."""
        return blocks_behind > self.blocks and (not self.seconds or seconds_behind > self.seconds)

    def in_seconds(self, block_time_s: float) -> float:
        """Return the limit as a duration, on a chain with this block time."""
        return max(self.seconds, self.blocks * block_time_s)
