"""Tracks the health of a pool's RPC endpoints through the requests that they serve.

An endpoint that fails, stalls, lags or contradicts the others is marked unhealthy, and retried with exponential
backoff. There are no background tasks: all health checks run as part of a request.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import backoff_s
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason

INITIAL_BACKOFF_S = 1.0
MAX_BACKOFF_S = 60.0
"""Maximum time for which an endpoint is marked unhealthy. The time doubles with each consecutive failure."""
STRAGGLER_GRACE_S = 1.0
"""Seconds to wait for the remaining endpoints once enough endpoints have responded."""
HASH_DIGITS = len("0x") + 64


log = Logger()


@dataclass(slots=True)
class Endpoint:
    """An RPC endpoint in the pool, with its health state."""

    rpc: RpcConnection
    unhealthy_until: float = 0.0
    failures: int = 0
    """Number of consecutive failures. Concurrent requests that fail count as one failure."""
    marked_unhealthy_at: float = float("-inf")
    reason: Reason | None = None
    """The reason why the endpoint was marked unhealthy, or None if it is healthy."""
    limited_at: float = float("-inf")
    """The time of the last rate limit. Unlike `reason`, it outlasts the success of a concurrent request."""
    is_checked: bool = False
    """True once the endpoint has returned the configured chain ID."""

    @property
    def name(self) -> str:
        """The endpoint's URL with secrets removed."""
        return mask_url(self.rpc.url)

    @property
    def is_healthy(self) -> bool:
        """True unless the endpoint is within the backoff of a failure."""
        return self.unhealthy_until <= loop_time()


@dataclass(frozen=True, slots=True)
class Head:
    """The head block that an endpoint reports."""

    endpoint: Endpoint
    number: int
    hash: str
    timestamp: int

    @property
    def block(self) -> tuple[int, str, int]:
        """The block's number, hash and timestamp, for comparison between endpoints."""
        return self.number, self.hash, self.timestamp


@dataclass(slots=True)
class EndpointHealth:
    """Sends requests to endpoints, and records the outcomes in each `Endpoint`."""

    chain_id: int
    is_isolated: bool
    """If True, changes of health are not logged. See `EndpointPool.is_isolated`."""

    async def require_block(self, endpoint: Endpoint, block: str) -> None:
        """Raise ChainError(ENDPOINT_LAGS) if the endpoint does not have the block with this number or hash."""
        by, shown = ("Hash", block) if len(block) == HASH_DIGITS else ("Number", str(int(block, 16)))
        if await self.query(endpoint, f"eth_getBlockBy{by}", block, False) is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"{endpoint.name} does not have block {shown} yet.")

    async def query(self, endpoint: Endpoint, method: str, *parameters: Any) -> Any:
        """Send a request to one endpoint and update its health. Verifies the endpoint's chain ID on first use."""
        if not endpoint.is_checked or method == "eth_chainId":
            await self.check_chain_id(endpoint)
        if method == "eth_chainId":
            self._mark_healthy(endpoint)
            return hex(self.chain_id)
        try:
            response = await self._request(endpoint, method, *parameters)
        except RpcRefusedError:
            self._mark_healthy(endpoint)
            raise
        self._mark_healthy(endpoint)
        return response

    async def _request(self, endpoint: Endpoint, method: str, *parameters: Any) -> Any:
        """Send a request, and mark the endpoint unhealthy if it fails. Concurrent failures count only once."""
        sent_at = loop_time()
        try:
            return await endpoint.rpc.request(method, *parameters)
        except ChainError as error:
            if error.reason is Reason.RATE_LIMITED:
                endpoint.limited_at = loop_time()
            if endpoint.marked_unhealthy_at <= sent_at:
                self.mark_unhealthy(endpoint, error.reason, error.detail)
            raise

    async def check_chain_id(self, endpoint: Endpoint) -> None:
        """Raise ChainError, and mark the endpoint unhealthy, unless it returns the configured chain ID."""
        try:
            served_id = int(str(await self._request(endpoint, "eth_chainId")), 16)
        except (RpcRefusedError, ValueError) as error:
            detail = f"{endpoint.name} did not return its chain ID: {error}"
            self.mark_unhealthy(endpoint, Reason.CHAIN_UNREACHABLE, detail)
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
        endpoint.is_checked = served_id == self.chain_id
        if not endpoint.is_checked:
            detail = f"{endpoint.name} is chain {served_id}, not {self.chain_id}."
            self.mark_unhealthy(endpoint, Reason.WRONG_CHAIN, detail)
            raise ChainError(Reason.WRONG_CHAIN, detail)

    async def query_in_parallel[T](
        self, endpoints: Sequence[Endpoint], fetch: Callable[[Endpoint], Awaitable[T | None]], enough: int
    ) -> list[T]:
        """Query the endpoints in parallel, and return the responses in endpoint order.

        Once `enough` have responded, the others are marked unhealthy unless they respond within a short grace period.
        """
        tasks = {asyncio.ensure_future(fetch(member)): member for member in endpoints}
        waiting = set(tasks)
        try:
            while waiting and sum(task.result() is not None for task in tasks if task.done()) < enough:
                _, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            if waiting:
                _, waiting = await asyncio.wait(waiting, timeout=STRAGGLER_GRACE_S)
            for task in waiting:
                detail = f"{tasks[task].name} takes {STRAGGLER_GRACE_S:g} s longer than the others."
                self.mark_unhealthy(tasks[task], Reason.CHAIN_UNREACHABLE, detail)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        responses = (task.result() for task in tasks if task not in waiting)
        return [response for response in responses if response is not None]

    async def fetch_head(self, endpoint: Endpoint, tag: str = "latest") -> Head | None:
        """Return the endpoint's block with this tag or number, or None if the endpoint returns no valid block."""
        try:
            block = await self.query(endpoint, "eth_getBlockByNumber", tag, False)
            if block is None and tag != "latest":
                return None
            return Head(endpoint, int(block["number"], 16), str(block["hash"]), int(block["timestamp"], 16))
        except ChainError, RpcRefusedError:
            return None
        except LookupError, TypeError, ValueError:
            self.mark_unhealthy(
                endpoint, Reason.CHAIN_UNREACHABLE, f"{endpoint.name} returned no valid head block."
            )
            return None

    def mark_unhealthy(self, endpoint: Endpoint, reason: Reason, detail: str) -> None:
        """Mark an endpoint as unhealthy, for a backoff that doubles with each consecutive failure."""
        endpoint.failures += 1
        backoff = backoff_s(endpoint.failures, INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        endpoint.marked_unhealthy_at = loop_time()
        endpoint.unhealthy_until = loop_time() + backoff
        endpoint.reason = reason
        if not self.is_isolated:
            log.warning("chain endpoint set aside", reason=reason.code, detail=detail, seconds=backoff)

    def _mark_healthy(self, endpoint: Endpoint) -> None:
        """Mark an endpoint as healthy after it has responded.

        An endpoint that lagged or contradicted the quorum stays unhealthy until its backoff ends.
        """
        if endpoint.reason is None or not (endpoint.reason in RETRYABLE_RPC_REASONS or endpoint.is_healthy):
            return
        if endpoint.reason in RETRYABLE_RPC_REASONS:
            endpoint.failures = 0
        endpoint.reason = None
        endpoint.unhealthy_until = 0.0
        if not self.is_isolated:
            log.info("chain endpoint is back", endpoint=endpoint.name)
