"""Probes a single RPC endpoint for diagnostics: chain ID, head block, latency and lag."""

import asyncio
from dataclasses import dataclass

from hourglass.chain.config import EndpointConfig
from hourglass.chain.encoding import decoding
from hourglass.chain.endpoints.lag import check_lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import is_http, mask_url
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason

LATENCY_SAMPLES = 3
"""Number of latency samples. The fastest is used, so that local load is not mistaken for a slow endpoint."""


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of probing an RPC endpoint."""

    chain_id: int
    head: Block
    latency_s: float
    """Seconds that the endpoint took to return its head block."""
    announces: bool | None = None
    """True if the endpoint accepts `newHeads` subscriptions. None for HTTP, which has no subscriptions."""
    lag: ChainError | None = None
    """The lag error if the endpoint's head block is too old, otherwise None."""


async def probe_endpoint(
    endpoint: EndpointConfig, timeout_s: float, max_lag: LagLimit, now: float
) -> ProbeResult:
    """Probe an endpoint and return its chain ID, head block, latency and lag.

    Raises ChainError with reason CHAIN_UNREACHABLE or ENDPOINT_REFUSED, or the ConfigError of `open_endpoint`.
    """
    clock, url = asyncio.get_running_loop().time, endpoint.url
    async with open_endpoint(endpoint, timeout_s) as rpc:
        try:
            chain_id = int(str(await rpc.request("eth_chainId")), 16)
            times: list[float] = []
            for _ in range(LATENCY_SAMPLES):
                sent_at = clock()
                found = await rpc.request("eth_getBlockByNumber", "latest", False)
                times.append(clock() - sent_at)
            announces = None if is_http(url) else await _supports_subscriptions(rpc)
            head, lag = decoding.decode_block(found), None
            try:
                await check_lag(rpc, head, now, max_lag)
            except ChainError as error:
                lag = error
            return ProbeResult(chain_id, head, min(times), announces, lag)
        except RpcRefusedError as error:
            raise ChainError(Reason.ENDPOINT_REFUSED, f"{mask_url(url)}: {error}") from error
        except decoding.DECODING_ERRORS as error:
            detail = f"{mask_url(url)} returned an invalid response: {type(error).__name__}."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error


async def _supports_subscriptions(rpc: RpcConnection) -> bool:
    try:
        return isinstance(await rpc.request("eth_subscribe", "newHeads"), str)
    except RpcRefusedError:
        return False
