"""Gives each workflow creator separate, rate-limited connections to the chain's RPC endpoints.

Each connection has its own sockets, request batches and record of endpoint health. One creator therefore cannot disturb
the agent or another creator. The limits count RPC requests, so they cover every kind of read, including retries.
"""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from typing import Any

from agent.releases.config import CreatorConfig
from agent.sandbox.quota import CHAIN_READ_BURST_S, MIB
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcConnection
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import Address

MAX_CONCURRENT_REQUESTS = 16
MAX_RESPONSE_BYTES = 4 * MIB
"""Maximum size of one RPC response. A handler may read 1 MiB. The limit leaves room for that data in hexadecimal, plus
a second copy in a revert message.
"""
RESPONSE_BYTES_PER_S, RESPONSE_BURST_BYTES = 4 * MIB, 8 * MIB
"""The average rate and the burst size of the RPC response bytes that one creator may receive. These also limit the time
that the agent spends on decoding responses.
"""


class ChainBudget:
    """One creator's budget of RPC requests and response bytes. It implements `ResponseBudget`."""

    max_bytes = MAX_RESPONSE_BYTES

    def __init__(self, requests_per_s: float) -> None:
        self._requests = TokenBucket(requests_per_s, requests_per_s * CHAIN_READ_BURST_S, loop_time)
        self._bytes = TokenBucket(RESPONSE_BYTES_PER_S, RESPONSE_BURST_BYTES, loop_time)
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)
        self._turn = asyncio.Lock()

    def set_rate(self, requests_per_s: float) -> None:
        """Change the allowed request rate. Requests already made above the old rate still count."""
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
    """An RPC connection that delays requests to stay within a rate limit. A request waits at most `max_wait_s`."""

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
    """The agent's own chain client, used only to look up contract addresses."""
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
