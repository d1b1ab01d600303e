"""Gives each workflow creator separate, rate-limited connections to the chain's RPC endpoints.

Each connection has its own sockets, request batches and record of endpoint health. One creator therefore cannot disturb
the agent or another creator. The limits count RPC requests, so they cover every kind of read, including retries.
"""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from agent.releases.config import CreatorConfig
from agent.sandbox.metering import metered, paying_quota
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


@dataclass(slots=True, eq=False)
class BudgetedRpc:
    """An RPC connection that delays requests to stay within a rate limit. A request waits at most `max_wait_s`.

    A request that has been sent runs to its end even if the caller is cancelled. The endpoint responds either way, so
    an abandoned request keeps its slot and pays for its response like any other, on every transport.
    """

    rpc: RpcConnection
    budget: ChainBudget
    max_wait_s: float
    _sent: set[asyncio.Task[Any]] = field(default_factory=set)
    _is_closed: bool = False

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
        if self._is_closed:
            # The wrapped connection would reconnect, and nothing would close it again.
            self.budget.release()
            raise _closed_error()
        sent = asyncio.create_task(self._send(method, parameters))
        self._sent.add(sent)
        sent.add_done_callback(self._finish)
        await asyncio.wait([sent])
        if sent.cancelled():
            raise _closed_error()
        return sent.result()

    async def _send(self, method: str, parameters: tuple[Any, ...]) -> Any:
        return await metered(self.rpc.request(method, *parameters), paying_quota.get())

    def _finish(self, sent: asyncio.Task[Any]) -> None:
        self._sent.discard(sent)
        self.budget.release()
        if not sent.cancelled():
            sent.exception()  # Otherwise asyncio logs the failure of an abandoned request.

    async def aclose(self) -> None:
        """Fail the requests in flight and all later ones. The wrapped connection stays open."""
        self._is_closed = True
        for sent in self._sent:
            sent.cancel()
        await asyncio.gather(*self._sent, return_exceptions=True)


def _closed_error() -> ChainError:
    return ChainError(Reason.CHAIN_UNREACHABLE, "The agent has closed the creator's connection.")


class _Connection(NamedTuple):
    chain: EvmChain
    budget: ChainBudget
    stack: AsyncExitStack


@dataclass(slots=True)
class CreatorChains:
    """Opens each creator's connections on first use, and keeps them until `disconnect` or `aclose`."""

    config: ConnectionConfig
    agent_chain: EvmChain
    """The agent's own chain client, used only to look up contract addresses."""
    _opened: dict[Address, _Connection] = field(default_factory=dict)

    async def connect(self, creator: CreatorConfig) -> EvmChain:
        """Return the creator's client. Raises ChainError if an endpoint's headers can no longer be read."""
        address, rate = Address.parse(creator.address), creator.limits.chain_reads_per_second
        if address not in self._opened:
            # Opening is lazy and never suspends, so no other task can open the same connection meanwhile.
            self._opened[address] = await self._open(ChainBudget(rate))
        connection = self._opened[address]
        connection.budget.set_rate(rate)
        return connection.chain

    async def _open(self, budget: ChainBudget) -> _Connection:
        async with AsyncExitStack() as stack:
            try:
                rpc = await open_endpoints(self.config, stack, lazy=True, votes_on_head=True, budget=budget)
            except ConfigError as error:
                detail = f"The agent cannot open the creator's connection: {error.reason.code}."
                raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
            budgeted = BudgetedRpc(rpc, budget, self.config.request_timeout_s)
            stack.push_async_callback(budgeted.aclose)
            return _Connection(
                replace(self.agent_chain, rpc=budgeted, eigenlayer=None), budget, stack.pop_all()
            )

    async def disconnect(self, creator: Address) -> None:
        """Close the creator's connections. Clients that `connect` has returned fail from now on."""
        if (connection := self._opened.pop(creator, None)) is not None:
            await connection.stack.aclose()

    async def aclose(self) -> None:
        """Close all connections."""
        for creator in list(self._opened):
            await self.disconnect(creator)
