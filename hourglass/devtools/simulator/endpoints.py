"""The RPC endpoints of a simulated node, and their faults.

The fake chain does not speak JSON-RPC. An endpoint therefore only delays or fails a request, and reports how far it
lags. For a node with two endpoints, the production `EndpointPool` decides which of them serves the request.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.endpoint_health import Endpoint
from hourglass.chain.endpoints.pool import EndpointPool
from hourglass.devtools.simulator.oracle.signatures import FaultExposure
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.ledger import Ledger

LATENCY_S = 0.05
SLOW_REQUEST_RATE = 0.25
"""Fraction of RPC requests that are delayed. The rest return immediately, to keep the simulation fast."""


@dataclass(slots=True)
class EndpointFaults:
    """The active faults of an RPC endpoint. They persist across node restarts."""

    random: Random
    failure_rate: float = 0.0
    """The share of failing requests, from 0 to 1."""
    stalls: bool = False
    lag: int = 0
    latency_s: float = 0.0
    """The time that every request takes. It is a property of the endpoint, so `clear` keeps it."""

    def clear(self) -> None:
        """Remove all faults."""
        self.failure_rate = 0.0
        self.stalls = False
        self.lag = 0


@dataclass(frozen=True, slots=True)
class _FaultyEndpoint:
    url: str
    faults: EndpointFaults
    ledger: Ledger
    config: ChainConfig
    exposure: FaultExposure

    async def serve(self) -> int:
        """Delay or fail one request, and return the number of blocks by which its response lags."""
        faults = self.faults
        lag = self.faults.lag
        if lag or faults.stalls:
            self.exposure.slow_at = asyncio.get_running_loop().time()
        if faults.stalls:
            await asyncio.sleep(self.config.request_timeout_s)
            raise ChainError(Reason.CHAIN_UNREACHABLE, "The simulated RPC request timed out.")
        if faults.latency_s:
            await asyncio.sleep(faults.latency_s)
        if faults.random.random() < SLOW_REQUEST_RATE:
            await asyncio.sleep(faults.random.uniform(0.0, LATENCY_S))
        if faults.random.random() < faults.failure_rate:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "The simulated RPC endpoint returned an error.")
        return lag

    async def request(self, method: str, *_: Any) -> Any:
        """Return what the pool needs to judge this endpoint, and the lag."""
        lag = await self.serve()
        if method == "eth_chainId":
            return hex(self.config.chain_id)
        if method != "eth_getBlockByNumber":
            return {"lag": lag}
        mined = self.ledger.get_block(max(0, self.ledger.head.number - lag))
        assert mined is not None
        head = mined.header
        return {"lag": lag, "number": hex(head.number), "hash": head.hash, "timestamp": hex(head.timestamp)}


class NodeEndpoints:
    """The endpoints of one run of a node. A restart forgets which of them were healthy."""

    def __init__(
        self, faults: Sequence[EndpointFaults], ledger: Ledger, config: ChainConfig, exposure: FaultExposure
    ) -> None:
        endpoints = [
            _FaultyEndpoint(f"http://endpoint-{number}", own_faults, ledger, config, exposure)
            for number, own_faults in enumerate(faults)
        ]
        self._first = endpoints[0]
        self._pool = None
        if len(endpoints) > 1:
            members = tuple(map(Endpoint, endpoints))
            self._pool = EndpointPool(members, config.chain_id, config.quorum, config.max_lag)

    async def serve(self, method: str) -> int:
        """Route a call of the `Chain` port, and return the lag of the endpoint that serves it. Raises ChainError."""
        if self._pool is None:
            return await self._first.serve()
        request = ("eth_getBlockByNumber", "latest", False) if method == "head" else ("eth_call",)
        return int((await self._pool.request(*request))["lag"])
