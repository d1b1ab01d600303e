"""Routes a chain's requests among several RPC endpoints, and fails over between them.

Requests are routed as follows:

- Transactions are broadcast to all healthy endpoints, and succeed if any endpoint accepts them.
- With a quorum, the reads that `quorum_reads` lists need the agreement of several endpoints.
- All other requests go to one endpoint for as long as it is healthy, so that a watcher sees a consistent history.

`endpoint_health` records which endpoints are healthy.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from hourglass.chain.endpoints.endpoint_health import Endpoint, EndpointHealth, Head
from hourglass.chain.endpoints.head_votes import is_head_voted_on
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.pacing import Pacer
from hourglass.chain.endpoints.provider_errors import is_already_known
from hourglass.chain.endpoints.quorum_reads import QuorumReads
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError, answered_by
from hourglass.chain.loop_time import loop_time
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason

HEAD_COMPARISON_INTERVAL_S = 15.0

log = Logger()


@dataclass(slots=True)
class EndpointPool:
    """A pool of RPC endpoints that implements `RpcConnection`. State reads require `quorum` endpoints to agree."""

    members: tuple[Endpoint, ...]
    chain_id: int
    quorum: int = 1
    max_lag: LagLimit = field(default_factory=LagLimit)
    votes_on_head: bool = False
    """If True, the head block also requires an endpoint quorum.

    Agents enable this, because their journal relies on the head block's timestamp. Event watchers leave it off, because
    they follow the history of a single endpoint.
    """
    is_isolated: bool = False
    """True if the pool serves calls to untrusted contracts. Such a contract can make honest endpoints return different
    results. An endpoint that disagrees therefore stays in use, and failures are not logged.
    """
    pacer: Pacer | None = None
    """Repeats a request that no endpoint served because of a rate limit. Isolated copies share it."""
    _current: Endpoint | None = None
    _compare_at: float = 0.0
    _health: EndpointHealth = field(init=False)

    def __post_init__(self) -> None:
        self._health = EndpointHealth(self.chain_id, self.is_isolated)

    @property
    def _quorum_reads(self) -> QuorumReads:
        return QuorumReads(self.members, self.quorum, self._health, self.is_isolated)

    @property
    def url(self) -> str:
        """The URL of the active endpoint."""
        return (self._current or self.members[0]).rpc.url

    def isolated(self) -> EndpointPool:
        """Return a pool that starts with a copy of this pool's health state, and never changes the original."""
        members = tuple(replace(member) for member in self.members)
        pairs = zip(members, self.members, strict=True)
        current = next((copy for copy, member in pairs if member is self._current), None)
        return replace(self, members=members, is_isolated=True, _current=current)

    async def check(self) -> None:
        """Verify at startup that enough endpoints respond, and that all of those serve the configured chain.

        Raises ChainError with reason WRONG_CHAIN or CHAIN_UNREACHABLE.
        """
        await self._paced("eth_chainId", self._check_members)

    async def _paced(self, method: str, send: Callable[[], Awaitable[Any]]) -> Any:
        return await (send() if self.pacer is None else self.pacer.run(method, send))

    async def _check_members(self) -> None:
        outcomes = await asyncio.gather(
            *map(self._health.check_chain_id, self.members), return_exceptions=True
        )
        failed = []
        for error in filter(None, outcomes):
            if not isinstance(error, ChainError) or error.reason is Reason.WRONG_CHAIN:
                raise error
            failed.append(error)
        if len(self.members) - len(failed) < self.quorum:
            raise _most_hopeful(failed)

    async def request(self, method: str, *parameters: Any) -> Any:
        """Route a JSON-RPC request and return its result.

        Raises the same errors as `RpcConnection.request`, and ChainError(ENDPOINTS_DISAGREE) if no response has a
        quorum.
        """
        return await self._paced(method, partial(self._route, method, parameters))

    async def _route(self, method: str, parameters: tuple[Any, ...]) -> Any:
        if method == "eth_sendRawTransaction":
            return await self._broadcast(method, parameters)
        if self.quorum > 1 and (quorum_read := self._quorum_reads.route(method, parameters)) is not None:
            return await quorum_read
        match method, parameters:
            case "eth_getBlockByNumber", ("latest", *_):
                await self._compare_heads()
                if (self.votes_on_head or is_head_voted_on.get()) and self.quorum > 1:
                    return await self._quorum_reads.read_head(parameters[1:])
                return await self._request_with_failover(method, parameters)
            case "eth_getLogs", ({"toBlock": block} | {"blockHash": block},):
                # An endpoint may report no events for blocks that it has not seen yet.
                return await self._request_with_failover(method, parameters, must_have=block)
            case _:
                return await self._request_with_failover(method, parameters)

    # ── Sequential failover ───────────────────────────────────────────────────────────────────────────

    async def _request_with_failover(
        self, method: str, parameters: Sequence[Any], must_have: str | None = None
    ) -> Any:
        refused: RpcRefusedError | None = None
        failed: list[ChainError] = []
        is_missing = False
        for endpoint in self._failover_order():
            try:
                if must_have is not None:
                    await self._health.require_block(endpoint, must_have)
                response = await self._health.query(endpoint, method, *parameters)
                if response is None and method == "eth_getBlockByNumber":
                    # Some endpoints prune old blocks, or do not have the latest block yet.
                    is_missing = True
                    continue
                if self._current is not None and not self._current.is_healthy:
                    self._activate_endpoint(endpoint)
                answered_by.set(endpoint.rpc.url)
                return response
            except RpcRefusedError as error:
                if error.is_revert:
                    raise
                if refused is None:
                    answered_by.set(endpoint.rpc.url)
                refused = refused or error
            except ChainError as error:
                if method == "eth_chainId" and error.reason is Reason.WRONG_CHAIN:
                    # Do not fail over: this endpoint is on the wrong chain, and may have served the preceding requests.
                    raise
                failed.append(error)
        if is_missing:
            return None
        raise refused or _most_hopeful(failed)

    def _failover_order(self) -> list[Endpoint]:
        """Return the endpoints in the order in which to try them.

        These are the healthy endpoints, starting with the active one. If none is healthy, the result is those that
        are only rate-limited, or else the endpoint that is due for a retry first.
        """
        healthy = [member for member in self.members if member.is_healthy]
        if not healthy:
            limited = [member for member in self.members if member.reason is Reason.RATE_LIMITED]
            return limited or [min(self.members, key=lambda member: member.unhealthy_until)]
        if self._current not in healthy:
            self._activate_endpoint(healthy[0])
        return sorted(healthy, key=lambda member: member is not self._current)

    def _activate_endpoint(self, endpoint: Endpoint) -> None:
        self._current = endpoint
        if not self.is_isolated:
            log.info("chain endpoint in use", endpoint=endpoint.name)

    # ── Broadcasts ────────────────────────────────────────────────────────────────────────────────────

    async def _broadcast(self, method: str, parameters: Sequence[Any]) -> Any:
        """Broadcast a request to all healthy endpoints and return the first successful response.

        Broadcasting protects against an endpoint that drops the transaction. A rejection is raised only if no endpoint
        can have accepted the transaction; an endpoint that did not respond may have accepted it.
        """
        refusals: list[RpcRefusedError] = []
        failures: list[ChainError] = []

        async def fetch(endpoint: Endpoint) -> tuple[Any] | None:
            try:
                return (await self._health.query(endpoint, method, *parameters),)
            except RpcRefusedError as error:
                refusals.append(error)
            except ChainError as error:
                failures.append(error)
            return None

        for taken in await self._health.query_in_parallel(self._failover_order(), fetch, enough=1):
            return taken[0]
        for refusal in refusals:
            if is_already_known(str(refusal)):
                raise refusal
        unanswered = [error for error in failures if error.reason in RETRYABLE_RPC_REASONS]
        # A rate limit comes last, because its retry would forget an endpoint that may have the transaction.
        unanswered.sort(key=lambda error: isinstance(error, RateLimitedError))
        raise (unanswered or refusals or failures)[0]

    # ── Health checks ─────────────────────────────────────────────────────────────────────────────────

    async def _fetch_checked_head(self, endpoint: Endpoint) -> Head | None:
        try:
            await self._health.check_chain_id(endpoint)
        except ChainError:
            return None
        return await self._health.fetch_head(endpoint)

    async def _compare_heads(self) -> None:
        """Mark endpoints as unhealthy if they lag too far behind the others or have switched to another chain.

        Endpoints are compared with a block that a quorum has reached, and at least two endpoints. If three or more
        endpoints respond, one endpoint alone therefore cannot make the others appear to lag.
        """
        if loop_time() < self._compare_at:
            return
        self._compare_at = loop_time() + HEAD_COMPARISON_INTERVAL_S
        healthy = [member for member in self.members if member.is_healthy]
        heads = await self._health.query_in_parallel(
            healthy, self._fetch_checked_head, min(self.quorum, len(healthy))
        )
        # If only two endpoints respond, excluding one based on the other's head would break the quorum. A malicious
        # endpoint could repeat that indefinitely.
        if len(heads) < (3 if self.quorum > 1 and len(self.members) > 2 else 2):
            return
        witnesses = 1 if len(heads) == 2 else min(max(self.quorum, 2), len(heads))
        newest = sorted(heads, key=lambda head: -head.number)[witnesses - 1]
        for head in heads:
            if self.max_lag.is_exceeded(newest.number - head.number, newest.timestamp - head.timestamp):
                detail = f"{head.endpoint.name} is at block {head.number}, others at {newest.number}."
                self._health.mark_unhealthy(head.endpoint, Reason.ENDPOINT_LAGS, detail)


def _most_hopeful(failures: Sequence[ChainError]) -> ChainError:
    """Return the first rate limit among the endpoints' failures, because it ends soon, or else the first failure."""
    return min(failures, key=lambda error: not isinstance(error, RateLimitedError))
