"""Probes one endpoint, to find the faulty one."""

import asyncio
from dataclasses import dataclass

from hourglass.chain import decoding
from hourglass.chain.config import EndpointConfig
from hourglass.chain.endpoints.lag import check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, masked
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason

TRIES = 3
"""The fastest counts, so that a busy machine does not pass for a slow endpoint."""


@dataclass(frozen=True, slots=True)
class EndpointSeen:
    """An endpoint's state at one moment."""

    chain_id: int
    head: Block
    latency_s: float
    """Time to return its newest block."""
    announces: bool | None = None
    """Does it announce new blocks? None over HTTP, which has no announcements."""
    lag: ChainError | None = None
    """Set if its newest block is too old."""


async def look_at_endpoint(
    endpoint: EndpointConfig, timeout_s: float, max_lag: LagLimit, now: float
) -> EndpointSeen:
    """Raises ChainError(CHAIN_UNREACHABLE | ENDPOINT_REFUSED), and ConfigError as `open_endpoint`."""
    clock, url = asyncio.get_running_loop().time, endpoint.url
    async with open_endpoint(endpoint, timeout_s) as rpc:
        try:
            chain_id = int(str(await rpc.request("eth_chainId")), 16)
            times: list[float] = []
            for _ in range(TRIES):
                asked_at = clock()
                found = await rpc.request("eth_getBlockByNumber", "latest", False)
                times.append(clock() - asked_at)
            announces = None if is_http(url) else await _announces(rpc)
            head, lag = decoding.block(found), None
            try:
                await check_lag(rpc, head, now, max_lag)
            except ChainError as error:
                lag = error
            return EndpointSeen(chain_id, head, min(times), announces, lag)
        except RpcRefusedError as error:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"{masked(url)}: {error}") from error
        except decoding.NOT_UNDERSTOOD as error:
            detail = f"{masked(url)} gave an invalid answer: {type(error).__name__}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error


async def _announces(rpc: Requests) -> bool:
    try:
        return isinstance(await rpc.request("eth_subscribe", "newHeads"), str)
    except RpcRefusedError:
        return False
