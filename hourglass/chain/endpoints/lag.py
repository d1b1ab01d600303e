"""Detects a lagging RPC endpoint from its head block.

Ethereum and its rollups produce blocks at a steady rate, so an old head block indicates lag. A development chain may
mine only on demand, and its clock may be behind, as on a fork. On such a chain, an endpoint lags if it reports a new
block long after the block was mined.
"""

from dataclasses import dataclass

from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason

MIN_LAG_S = 30.0
"""The age in seconds up to which a head block always counts as current. It allows for clock drift and for short pauses
of rollups.
"""
BLOCK_TIME_SAMPLE_BLOCKS = 1_000
LATE_BLOCK_EXPIRY_S = 60.0
"""Seconds for which an endpoint counts as lagging after it has reported a block late.

A time limit is needed because an idle chain produces no new blocks. The endpoint could then never show that it has
caught up.
"""
DEVELOPMENT_CLIENTS = ("anvil", "hardhat")
"""Prefixes of the `web3_clientVersion` of development nodes, including nodes that fork a real chain."""


@dataclass(slots=True)
class BlockDelayTracker:
    """Measures how late one endpoint reports new blocks. Times are Unix timestamps."""

    _newest: Block | None = None
    _seen_at: float = 0.0
    _clock_offset_s: float = float("inf")
    """The estimated offset between the local clock and the chain's clock: the smallest block delay observed so far."""
    _late_s: float = 0.0
    _late_at: float = float("-inf")

    def record_head(self, newest: Block, now: float) -> None:
        """Record that the endpoint has just reported this block as its head."""
        if self._newest is not None and newest.hash != self._newest.hash:
            # The delay is how long the block had existed when the endpoint last reported the previous head.
            missing_s = max(0.0, self._seen_at - newest.timestamp)
            self._clock_offset_s = min(self._clock_offset_s, missing_s)
            self._late_s = missing_s - self._clock_offset_s
            self._late_at = now
        self._newest = newest
        self._seen_at = now

    def block_delay_s(self, now: float) -> float:
        """Return the minimum number of seconds by which the latest block was reported late. Old measurements count as
        0.
        """
        return self._late_s if now - self._late_at < LATE_BLOCK_EXPIRY_S else 0.0


async def check_lag(
    rpc: RpcConnection, newest: Block, now: float, max_lag: LagLimit, late: BlockDelayTracker | None = None
) -> None:
    """Raise ChainError(ENDPOINT_LAGS) if the endpoint's head block is too old.

    `late` holds earlier observations of the endpoint. Without it, lag cannot be detected on a development chain.
    """
    age_s = now - newest.timestamp
    if age_s <= MIN_LAG_S:
        return
    if await is_development_node(rpc):
        lags = late is not None and late.block_delay_s(now) > MIN_LAG_S
    else:
        lags = age_s > max_lag.in_seconds(await _average_block_time_s(rpc, newest))
    if lags:
        detail = f"{mask_url(rpc.url)}: the head block, {newest.number}, is {age_s:.0f} s old."
        raise ChainError(Reason.ENDPOINT_LAGS, detail)


async def is_development_node(rpc: RpcConnection) -> bool:
    """Return True if the endpoint is a development node (anvil or Hardhat). Raises ChainError if it is unreachable."""
    try:
        client = await rpc.request("web3_clientVersion")
    except RpcRefusedError:
        return False
    return str(client).lower().startswith(DEVELOPMENT_CLIENTS)


async def _average_block_time_s(rpc: RpcConnection, newest: Block) -> float:
    """Return the average block time in seconds, or 0 if the endpoint does not have earlier blocks."""
    blocks = min(BLOCK_TIME_SAMPLE_BLOCKS, newest.number)
    try:
        earlier = decoding.decode_block(
            await rpc.request("eth_getBlockByNumber", hex(newest.number - blocks), False)
        )
    except (RpcRefusedError, *decoding.DECODING_ERRORS):
        return 0.0
    return (newest.timestamp - earlier.timestamp) / max(1, blocks)
