"""Judges by its newest block whether an endpoint lags.

Ethereum and its rollups make blocks at a steady pace, so an old newest block is enough. A development chain may mine on
request only, and its clock may be behind, as that of a forked chain is. There an endpoint lags if it shows a new block
long after that was made.
"""

from dataclasses import dataclass

from hourglass.chain import decoding
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason

LEAST_LAG_S = 30.0
"""Less is no lag on any chain: clocks differ by some seconds, and rollups pause for some."""
PACE_BLOCKS = 1_000
"""Blocks by which a chain's pace is judged."""
LATE_COUNTS_S = 60.0
"""How long a late block counts if no other follows: on a quiet chain it may have been the last one missing."""
DEVELOPMENT = ("anvil", "hardhat")
"""How development clients begin their names, also where they fork a real chain."""


@dataclass(slots=True)
class LateBlocks:
    """How late one endpoint shows new blocks. Pure; times are in seconds since 1970."""

    _newest: Block | None = None
    _seen_at: float = 0.0
    _usual_s: float = float("inf")
    """The least so far: by this much the chain's clock is behind."""
    _late_s: float = 0.0
    _late_at: float = float("-inf")

    def note(self, newest: Block, now: float) -> None:
        """The endpoint has just shown this block as its newest."""
        if self._newest is not None and newest.hash != self._newest.hash:
            # It was made by then, and the endpoint still showed another one.
            missing_s = max(0.0, self._seen_at - newest.timestamp)
            self._usual_s = min(self._usual_s, missing_s)
            self._late_s, self._late_at = missing_s - self._usual_s, now
        self._newest, self._seen_at = newest, now

    def late_s(self, now: float) -> float:
        """How late the latest new block was, at least."""
        return self._late_s if now - self._late_at < LATE_COUNTS_S else 0.0


async def check_lag(
    rpc: Requests, newest: Block, now: float, max_lag: LagLimit, late: LateBlocks | None = None
) -> None:
    """Raises ChainError(ENDPOINT_LAGS) if the endpoint's newest block should not be its newest any more.

    `late`: what was noted of a development chain, which tells nothing at first sight.
    """
    age_s = now - newest.timestamp
    if age_s <= LEAST_LAG_S:
        return
    if await is_for_development(rpc):
        lags = late is not None and late.late_s(now) > LEAST_LAG_S
    else:
        lags = age_s > max_lag.in_seconds(await _pace_s(rpc, newest))
    if lags:
        detail = f"{masked(rpc.url)}: its newest block, {newest.number}, is {age_s:.0f} s old."
        raise ChainError(Reason.ENDPOINT_LAGS, detail)


async def is_for_development(rpc: Requests) -> bool:
    """Is it a local chain, whose ether is worth nothing? Raises ChainError."""
    try:
        client = await rpc.request("web3_clientVersion")
    except RpcRefusedError:
        return False
    return str(client).lower().startswith(DEVELOPMENT)


async def _pace_s(rpc: Requests, newest: Block) -> float:
    """Seconds from one block to the next; 0 if the endpoint does not have earlier ones."""
    blocks = min(PACE_BLOCKS, newest.number)
    try:
        earlier = decoding.block(
            await rpc.request("eth_getBlockByNumber", hex(newest.number - blocks), False)
        )
    except (RpcRefusedError, *decoding.NOT_UNDERSTOOD):
        return 0.0
    return (newest.timestamp - earlier.timestamp) / max(1, blocks)
