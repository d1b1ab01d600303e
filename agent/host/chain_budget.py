"""Opens a creator's own rate-limited connection to the chain's RPC endpoints, inside the creator's host.

The connection has its own sockets and record of endpoint health. One creator therefore cannot disturb the agent or
another creator. The limits count RPC requests, so they cover every kind of read, including retries.
"""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any

from agent.sandbox.quota import CHAIN_READ_BURST_S, MIB
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcConnection
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import Reason
from hourglass.runtime.token_bucket import TokenBucket

MAX_CONCURRENT_REQUESTS = 16
MAX_RESPONSE_BYTES = 4 * MIB
"""Maximum size of one RPC response. A handler may read 1 MiB. The limit leaves room for that data in hexadecimal, plus
a second copy in a revert message.
"""
RESPONSE_BYTES_PER_S = 4 * MIB
"""The average rate of RPC response bytes that one creator may receive. It also limits the time that the agent spends on
decoding responses.
"""
RESPONSE_BURST_BYTES = 8 * MIB
"""The response bytes that one creator may receive in a burst."""


class ChainBudget:
    """One creator's budget of RPC requests and response bytes. It implements `ResponseBudget`."""

    max_bytes = MAX_RESPONSE_BYTES

    def __init__(self, requests_per_s: float) -> None:
        self._requests = TokenBucket(requests_per_s, requests_per_s * CHAIN_READ_BURST_S, loop_time)
        self._bytes = TokenBucket(RESPONSE_BYTES_PER_S, RESPONSE_BURST_BYTES, loop_time)
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_REQUESTS)
        self._turn = asyncio.Lock()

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
class BudgetedRpc(RpcWrapper):
    """An RPC connection that delays requests to stay within a rate limit. A request waits at most `max_wait_s`.

    A request that has been sent runs to its end even if the caller is cancelled. The endpoint responds either way, so
    an abandoned request keeps its slot and pays for its response like any other, on every transport.
    """

    rpc: RpcConnection
    budget: ChainBudget
    max_wait_s: float
    _sent: set[asyncio.Task[Any]] = field(default_factory=set)

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        try:
            async with asyncio.timeout(self.max_wait_s):
                await self.budget.acquire()
        except TimeoutError:
            detail = f"{method} waited {self.max_wait_s:g} s for the creator's budget of chain reads."
            raise RateLimitedError(detail) from None
        sent = asyncio.create_task(self.rpc.request(method, *parameters))
        self._sent.add(sent)
        sent.add_done_callback(self._finish)
        await asyncio.wait([sent])
        return sent.result()

    def _finish(self, sent: asyncio.Task[Any]) -> None:
        self._sent.discard(sent)
        self.budget.release()
        if not sent.cancelled():
            sent.exception()  # Otherwise asyncio logs the failure of an abandoned request.


async def open_budgeted_rpc(
    config: ConnectionConfig,
    requests_per_s: float,
    stack: AsyncExitStack,
    checks_chain_id: bool = False,
    archive: ConnectionConfig | None = None,
) -> BudgetedRpc:
    """Open the endpoints without sending a request. Raises ChainError if an endpoint's headers cannot be read.

    The connection has its own sockets and record of endpoint health. One creator therefore cannot disturb the agent or
    another creator. The limits count RPC requests, so they cover every kind of read, including retries.
    """
    budget = ChainBudget(requests_per_s)
    try:
        async with AsyncExitStack() as opened:
            rpc = await open_endpoints(
                config,
                opened,
                lazy=True,
                votes_on_head=True,
                budget=budget,
                always_pooled=checks_chain_id,
                archive=archive,
            )
            stack.push_async_exit(opened.pop_all())
    except ConfigError as error:
        detail = f"The agent cannot open the creator's connection: {error.reason.code}."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
    return BudgetedRpc(rpc, budget, config.request_timeout_s)
