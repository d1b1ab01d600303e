"""The maximum allowed lag of an RPC endpoint."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class LagLimit:
    """Lag limits in blocks and in seconds. An endpoint lags if it exceeds both.

    A block count alone is too strict on fast chains, where five blocks can take one second. A duration alone is too
    strict on slow chains, where healthy endpoints are often one block apart.
    """

    blocks: int = 5
    seconds: float = 10.0
    """The limit in seconds. If 0, only the block limit applies."""

    def is_exceeded(self, blocks_behind: int, seconds_behind: float) -> bool:
        """Return True if being this many blocks and seconds behind another endpoint exceeds the limit."""
        return blocks_behind > self.blocks and (not self.seconds or seconds_behind > self.seconds)

    def in_seconds(self, block_time_s: float) -> float:
        """Return the limit as a duration, on a chain with this block time."""
        return max(self.seconds, self.blocks * block_time_s)
