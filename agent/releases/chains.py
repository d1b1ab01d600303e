"""Gives each creator its own connections to the chain's endpoints, behind a budget.

Sockets, request batches and endpoint health belong to a connection, so a creator cannot affect those of the agent or of
another creator. The budget applies to RPC requests, so it covers every kind of read, and its retries.
"""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from typing import Any

from agent.releases.config import CreatorConfig
from agent.sandbox.quota import CHAIN_READ_BURST_S, MIB, TokenBucket
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcConnection
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

MAX_CONCURRENT_REQUESTS = 16
MAX_RESPONSE_BYTES = 4 * MIB
"""Enough for the 1 MiB that a handler may read, in hexadecimal and repeated in a revert message."""
RESPONSE_BYTES_PER_S, RESPONSE_BURST_BYTES = 4 * MIB, 8 * MIB
"""Decoding takes time in proportion to size, so this rate also limits a creator's use of the event loop."""


class ChainBudget:
    """One creator's budget of RPC requests and response bytes. It implements `ResponseBudget`."""

    max_bytes = MAX_RESPONSE_BYTES

    def __init__(self, requests_per_s: float) -> None:
        self._requests = TokenBucket(requests_per_s, requests_per_s * CHAIN_READ_BURST_S, loop_time)
        self._bytes = TokenBucket(RESPONSE_BYTES_PER_S, RESPONSE_BURST_BYTES, loop_time)
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)
        self._turn = asyncio.Lock()

    def set_rate(self, requests_per_s: float) -> None:
        """Change the request rate. Debt is kept."""
        self._requests.rate, self._requests.capacity = requests_per_s, requests_per_s * CHAIN_READ_BURST_S

    async def acquire(self) -> None:
        """Wait until a request may be sent. Call `release` when it has ended."""
        async with self._turn:
            if debt_s := max(self._requests.debt_s, self._bytes.debt_s):
                await asyncio.sleep(debt_s)
            await self._slots.acquire()
            self._requests.spend(1)

    def release(self) -> None:
        """Record that a request has ended."""
        self._slots.release()

    async def charge(self, size: int) -> None:
        """Count a response's bytes, and wait until it may be decoded."""
        self._bytes.spend(size)
        if debt_s := self._bytes.debt_s:
            await asyncio.sleep(debt_s)


@dataclass(frozen=True, slots=True)
class BudgetedRpc:
    """An `RpcConnection` whose requests wait for a budget, for at most `max_wait_s`."""

    rpc: RpcConnection
    budget: ChainBudget
    max_wait_s: float

    @property
    def url(self) -> str:
        """The wrapped endpoint's URL."""
        return self.rpc.url

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        try:
            async with asyncio.timeout(self.max_wait_s):
                await self.budget.acquire()
        except TimeoutError:
            detail = f"{method} waited {self.max_wait_s:g} s for the creator's budget of chain reads."
            raise RateLimitedError(detail) from None
        try:
            return await self.rpc.request(method, *parameters)
        finally:
            self.budget.release()


@dataclass(slots=True)
class CreatorChains:
    """Opens each creator's connections on first use, and keeps them until `aclose`."""

    config: ConnectionConfig
    agent_chain: EvmChain
    """Supplies the contracts' addresses. Its connection is not used."""
    _opened: dict[Address, tuple[EvmChain, ChainBudget]] = field(default_factory=dict)
    _stack: AsyncExitStack = field(default_factory=AsyncExitStack)

    async def connect(self, creator: CreatorConfig) -> EvmChain:
        """Return the creator's client. Raises ChainError if an endpoint's headers can no longer be read."""
        address, rate = Address.parse(creator.address), creator.limits.chain_reads_per_second
        if address not in self._opened:
            budget = ChainBudget(rate)
            try:
                rpc = await open_endpoints(
                    self.config, self._stack, lazy=True, votes_on_head=True, budget=budget
                )
            except ConfigError as error:
                detail = f"The agent cannot open the creator's connection: {error.reason.code}."
                raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
            budgeted = BudgetedRpc(rpc, budget, self.config.request_timeout_s)
            self._opened.setdefault(
                address, (replace(self.agent_chain, rpc=budgeted, eigenlayer=None), budget)
            )
        chain, budget = self._opened[address]
        budget.set_rate(rate)
        return chain

    async def aclose(self) -> None:
        """Close all connections."""
        await self._stack.aclose()
