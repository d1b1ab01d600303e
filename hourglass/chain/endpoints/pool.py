"""A pool of RPC endpoints for one chain, with failover and optional quorum reads.

Requests are routed as follows:

- Transactions are broadcast to all healthy endpoints, and succeed if any endpoint accepts them.
- With a quorum, state reads and simulations go to all endpoints for the same block, and a quorum must agree.
- With a quorum, logs, receipts and blocks by number need a quorum of the endpoints that have the block.
- With a quorum, the finalized block is the highest block that a quorum reports as finalized.
- With a quorum, the gas price is the median of the endpoints' prices.
- All other requests go to one endpoint for as long as it is healthy, so that a watcher sees a consistent history.

An endpoint that fails, stalls, lags or contradicts the others is marked unhealthy, and retried with exponential
backoff. There are no background tasks: all health checks run as part of a request.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from hourglass.chain.endpoints.agreement import (
    MAX_HEAD_AGE_S,
    Vote,
    canonicalize_response,
    comparable_header,
    comparable_logs,
    comparable_proof,
    comparable_receipt,
    comparable_simulation,
    comparable_transaction,
    tally_votes,
    with_median_fees,
)
from hourglass.chain.endpoints.head_votes import is_head_voted_on
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.pacing import Pacer
from hourglass.chain.endpoints.provider_errors import OUT_OF_GAS, is_already_known, mentions
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcConnection, RpcRefusedError, answered_by
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import backoff_s
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import PROVIDER_LIMIT_REASONS, RETRYABLE_RPC_REASONS, Reason

INITIAL_BACKOFF_S = 1.0
MAX_BACKOFF_S = 60.0
"""Maximum time for which an endpoint is marked unhealthy. The time doubles with each consecutive failure."""
PASSING_FAILURES = 3
"""An endpoint that has failed more often in a row is no longer taken to be merely rate-limited."""
PASSING_S = 10.0
"""A missing quorum is blamed on a rate limit that is this recent."""
STRAGGLER_GRACE_S = 1.0
"""Seconds to wait for the remaining endpoints once enough endpoints have responded."""
HEAD_COMPARISON_INTERVAL_S = 15.0
STATE_READS = {"eth_call": 2, "eth_getBalance": 2, "eth_getCode": 2, "eth_getStorageAt": 3}
"""Methods that read state, mapped to their parameter counts. The last parameter identifies the block."""
HASH_DIGITS = len("0x") + 64

T = TypeVar("T")
FieldExtractor = Callable[[Any], Any]
"""A function that extracts the fields of a response on which honest endpoints must agree."""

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

    @property
    def url(self) -> str:
        """The URL of the active endpoint."""
        return (self._current or self.members[0]).rpc.url

    def isolated(self) -> "EndpointPool":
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
        outcomes = await asyncio.gather(*map(self._check_chain_id, self.members), return_exceptions=True)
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
        match method, parameters:
            case "eth_sendRawTransaction", _:
                return await self._broadcast(method, parameters)
            case _, (*_, block) if self.quorum > 1 and STATE_READS.get(method) == len(parameters):
                if block == "latest":
                    return await self._quorum_read_at_head(
                        partial(_pin_read_to_block, method, parameters[:-1]), str
                    )
                if block == "pending":
                    return await self._request_with_failover(method, parameters)
                return await self._quorum_read_state(method, parameters)
            case ("eth_call", (_, dict(), dict())) | ("eth_getTransactionCount", (_, dict())) if (
                self.quorum > 1
            ):
                # A handler's batch, whose last parameter is a state override, or its read of a nonce.
                return await self._quorum_read_state(method, parameters)
            case "eth_getTransactionByHash", _ if self.quorum > 1 and self.is_isolated:
                # A node also looks up its own pending transactions, which only some endpoints may have.
                return await self._quorum_read_or_none((method, *parameters), comparable_transaction)
            case "eth_simulateV1", (simulation, "latest") if self.quorum > 1:
                return await self._quorum_read_at_head(
                    partial(_pin_simulation_to_block, simulation), comparable_simulation
                )
            case "eth_getProof", (account, [], "latest") if self.quorum > 1:
                return await self._quorum_read_at_head(
                    partial(_pin_read_to_block, method, (account, [])), comparable_proof
                )
            case "eth_getProof", _ if self.quorum > 1:
                return await self._quorum_read_or_none((method, *parameters), comparable_proof)
            case "eth_getTransactionReceipt", _ if self.quorum > 1:
                return await self._quorum_read_or_none((method, *parameters), comparable_receipt)
            case "eth_getBlockByNumber", (str(number), _) if self.quorum > 1 and number.startswith("0x"):
                return await self._quorum_read_or_none((method, *parameters), comparable_header)
            case "eth_getLogs", ({"topics": _, "toBlock": last},) if self.quorum > 1:
                return await self._quorum_logs(parameters[0], last)
            case (("eth_maxPriorityFeePerGas" | "eth_gasPrice"), _) if self.quorum > 1:
                return await self._median_price(method)
            case "eth_getBlockByNumber", ("finalized", *_) if self.quorum > 1:
                return await self._quorum_finalized_block(parameters)
            case "eth_getBlockByNumber", ("latest", *_):
                await self._compare_heads()
                if (self.votes_on_head or is_head_voted_on.get()) and self.quorum > 1:
                    return await self._quorum_head(parameters[1:])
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
                    await self._require_block(endpoint, must_have)
                response = await self._query(endpoint, method, *parameters)
                if response is None and method == "eth_getBlockByNumber":
                    # Some endpoints prune old blocks, or do not have the latest block yet.
                    is_missing = True
                    continue
                if self._current is not None and not self._is_healthy(self._current):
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
        healthy = [member for member in self.members if self._is_healthy(member)]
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

    async def _require_block(self, endpoint: Endpoint, block: str) -> None:
        """Raise ChainError(ENDPOINT_LAGS) if the endpoint does not have the block with this number or hash."""
        by, shown = ("Hash", block) if len(block) == HASH_DIGITS else ("Number", str(int(block, 16)))
        if await self._query(endpoint, f"eth_getBlockBy{by}", block, False) is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"{endpoint.name} does not have block {shown} yet.")

    async def _query(self, endpoint: Endpoint, method: str, *parameters: Any) -> Any:
        """Send a request to one endpoint and update its health. Verifies the endpoint's chain ID on first use."""
        if not endpoint.is_checked or method == "eth_chainId":
            await self._check_chain_id(endpoint)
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
                self._mark_unhealthy(endpoint, error.reason, error.detail)
            raise

    async def _check_chain_id(self, endpoint: Endpoint) -> None:
        try:
            served_id = int(str(await self._request(endpoint, "eth_chainId")), 16)
        except (RpcRefusedError, ValueError) as error:
            detail = f"{endpoint.name} did not return its chain ID: {error}"
            self._mark_unhealthy(endpoint, Reason.CHAIN_UNREACHABLE, detail)
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
        endpoint.is_checked = served_id == self.chain_id
        if not endpoint.is_checked:
            detail = f"{endpoint.name} is chain {served_id}, not {self.chain_id}."
            self._mark_unhealthy(endpoint, Reason.WRONG_CHAIN, detail)
            raise ChainError(Reason.WRONG_CHAIN, detail)

    # ── Parallel requests ─────────────────────────────────────────────────────────────────────────────

    async def _broadcast(self, method: str, parameters: Sequence[Any]) -> Any:
        """Broadcast a request to all healthy endpoints and return the first successful response.

        Broadcasting protects against an endpoint that drops the transaction. A rejection is raised only if no endpoint
        can have accepted the transaction; an endpoint that did not respond may have accepted it.
        """
        refusals: list[RpcRefusedError] = []
        failures: list[ChainError] = []

        async def fetch(endpoint: Endpoint) -> tuple[Any] | None:
            try:
                return (await self._query(endpoint, method, *parameters),)
            except RpcRefusedError as error:
                refusals.append(error)
            except ChainError as error:
                failures.append(error)
            return None

        for taken in await self._query_in_parallel(self._failover_order(), fetch, enough=1):
            return taken[0]
        for refusal in refusals:
            if is_already_known(str(refusal)):
                raise refusal
        unanswered = [error for error in failures if error.reason in RETRYABLE_RPC_REASONS]
        # A rate limit comes last, because its retry would forget an endpoint that may have the transaction.
        unanswered.sort(key=lambda error: isinstance(error, RateLimitedError))
        raise (unanswered or refusals or failures)[0]

    async def _quorum_read_at_head(
        self, request_at: Callable[[Head], tuple[Any, ...]], voted: FieldExtractor
    ) -> Any:
        """Read state at the highest block that a quorum of endpoints has in common, and return the agreed response."""
        heads = sorted(await self._fetch_heads(self._voting_endpoints()), key=lambda head: -head.number)
        # Query all endpoints, because others may have received the block since. An endpoint without it does not vote.
        voters = [head.endpoint for head in heads]
        count = len(heads)
        refusals = list[RpcRefusedError]()
        for head in {head.block: head for head in heads[self.quorum - 1 :]}.values():
            count = await self._count_agreeing_endpoints(head, heads)
            if count < self.quorum:
                continue
            request = request_at(head)
            votes, refused = await self._collect_votes(
                voters, partial(self._fetch_vote, request, voted=voted)
            )
            if len(votes) >= self.quorum:
                return self._resolve_votes(votes, f"{request[0]} at block {head.number}")
            if request[0] == "eth_simulateV1" and len(votes) + len(refused) >= self.quorum:
                # Callers have a fallback for endpoints that do not support simulation.
                raise refused[0]
            count = len(votes)
            refusals = refusals + refused
        raise self._no_quorum_error(count, refusals)

    async def _quorum_head(self, options: Sequence[Any]) -> Any:
        """Return the highest block that a quorum of endpoints shares."""
        heads = sorted(await self._fetch_heads(self._voting_endpoints()), key=lambda head: -head.number)
        for head in heads[self.quorum - 1 :]:
            if await self._count_agreeing_endpoints(head, heads) >= self.quorum:
                request = "eth_getBlockByNumber", hex(head.number), *options
                if (block := await self._quorum_read_or_none(request, comparable_header)) is not None:
                    return block
        raise self._no_quorum_error(min(len(heads), self.quorum - 1))

    async def _count_agreeing_endpoints(self, head: Head, heads: Sequence[Head]) -> int:
        """Count the endpoints that have the block `head` and consider it recent.

        All endpoints agree on old blocks. Without the age limit, a malicious endpoint could report an old block as its
        head and make the pool read outdated state.
        """
        heads = [other for other in heads if other.timestamp <= head.timestamp + MAX_HEAD_AGE_S]
        agreeing = sum(other.block == head.block for other in heads)
        if agreeing >= self.quorum:
            return agreeing

        async def agrees(endpoint: Endpoint) -> bool | None:
            other = await self._fetch_head(endpoint, hex(head.number))
            return True if other is not None and other.block == head.block else None

        others = [other.endpoint for other in heads if other.block != head.block]
        return agreeing + len(await self._query_in_parallel(others, agrees, self.quorum - agreeing))

    async def _quorum_read_or_none(self, request: tuple[Any, ...], voted: FieldExtractor) -> Any:
        """Return the receipt or block that a quorum of endpoints agrees on, or None if too few endpoints have it.

        Receipts need a quorum because agents read from them the events that start executions. Blocks need a quorum
        because agents use a block's hash to select the state that they read.
        """
        votes = await self._collect_min_responses(
            self.quorum, partial(self._fetch_vote, request, voted=voted)
        )
        known = [vote for vote in votes if vote.response is not None]
        if len(known) < self.quorum:
            return None
        agreed = self._resolve_votes(known, f"{request[0]} of {request[1]}")
        return with_median_fees(agreed, known) if voted is comparable_receipt else agreed

    async def _quorum_read_state(self, method: str, parameters: Sequence[Any]) -> Any:
        """Return the quorum's response at the requested block. An endpoint without that block does not vote."""
        votes = await self._collect_min_responses(
            self.quorum, partial(self._fetch_vote, (method, *parameters))
        )
        return self._resolve_votes(votes, f"{method} at block {parameters[STATE_READS.get(method, 2) - 1]}")

    async def _quorum_logs(self, query: Any, last: str) -> Any:
        async def fetch(endpoint: Endpoint) -> Vote[Endpoint]:
            await self._require_block(endpoint, last)
            logs = await self._query(endpoint, "eth_getLogs", query)
            return Vote(endpoint, endpoint.name, *canonicalize_response(logs, comparable_logs))

        votes = await self._collect_min_responses(self.quorum, fetch)
        return self._resolve_votes(votes, f"eth_getLogs up to block {int(last, 16)}")

    async def _quorum_finalized_block(self, parameters: Sequence[Any]) -> Any:
        """Return the highest block that a quorum reports as finalized. Only the block numbers are compared."""

        async def fetch(endpoint: Endpoint) -> tuple[int, Any] | None:
            block = await self._query(endpoint, "eth_getBlockByNumber", *parameters)
            return (int(str(block.get("number")), 16), block) if isinstance(block, dict) else None

        responses: list[Any] = await self._collect_min_responses(self.quorum, fetch)
        return sorted(responses, key=lambda response: response[0])[-self.quorum][1]

    async def _median_price(self, method: str) -> str:
        """Return the lower median of the endpoints' gas prices, so that a single endpoint cannot inflate the fee."""

        async def fetch(endpoint: Endpoint) -> int:
            return int(str(await self._query(endpoint, method)), 16)

        advised = await self._collect_min_responses(1, fetch)
        return hex(sorted(advised)[(len(advised) - 1) // 2])

    async def _collect_min_responses(self, count: int, fetch: Callable[[Endpoint], Awaitable[T]]) -> list[T]:
        """Query the voting endpoints and return at least `count` responses.

        If too few endpoints respond and one returned a JSON-RPC error, that error is raised, so that the caller can
        retry with a smaller block range. Otherwise the error reports the missing quorum.
        """
        responses, refusals = await self._collect_votes(self._voting_endpoints(), fetch)
        if len(responses) < count:
            raise refusals[0] if refusals else self._no_quorum_error(len(responses))
        return responses

    def _voting_endpoints(self) -> list[Endpoint]:
        """Return the endpoints that take part in a quorum vote.

        These are the healthy endpoints. If they are too few for a quorum, endpoints with temporary failures are
        included too.
        """
        healthy = [member for member in self.members if self._is_healthy(member)]
        if len(healthy) >= self.quorum:
            return healthy
        return [
            member for member in self.members if member in healthy or member.reason in RETRYABLE_RPC_REASONS
        ]

    async def _fetch_vote(
        self, request: tuple[Any, ...], endpoint: Endpoint, voted: FieldExtractor = str
    ) -> Vote[Endpoint]:
        """Return an endpoint's vote, which is either its response or a revert.

        Raises RpcRefusedError if the endpoint rejects the request, for example because it lacks the block.
        """
        try:
            response = await self._query(endpoint, *request)
        except RpcRefusedError as error:
            if error.is_revert:
                return Vote(endpoint, endpoint.name, f"revert {error.data.hex()}", None, error)
            if mentions(str(error), OUT_OF_GAS):
                return Vote(endpoint, endpoint.name, "out of gas", None, error)
            raise
        return Vote(endpoint, endpoint.name, *canonicalize_response(response, voted))

    async def _collect_votes(
        self, endpoints: Sequence[Endpoint], fetch: Callable[[Endpoint], Awaitable[T]]
    ) -> tuple[list[T], list[RpcRefusedError]]:
        """Query the endpoints until a quorum responds. Returns the responses and the JSON-RPC errors."""
        refusals: list[RpcRefusedError] = []

        async def vote(endpoint: Endpoint) -> T | None:
            with suppress(ChainError, ValueError):
                try:
                    return await fetch(endpoint)
                except RpcRefusedError as error:
                    refusals.append(error)
            return None

        return await self._query_in_parallel(endpoints, vote, self.quorum), refusals

    async def _query_in_parallel(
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
                self._mark_unhealthy(tasks[task], Reason.CHAIN_UNREACHABLE, detail)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        responses = (task.result() for task in tasks if task not in waiting)
        return [response for response in responses if response is not None]

    def _resolve_votes(self, votes: Sequence[Vote[Endpoint]], request_description: str) -> Any:
        """Return the quorum's response and mark dissenting endpoints unhealthy. May raise
        ChainError(ENDPOINTS_DISAGREE).
        """
        agreed, dissenting = tally_votes(votes, self.quorum, request_description)
        against = " and ".join(vote.name for vote in agreed)
        for vote in () if self.is_isolated else dissenting:
            detail = f"{vote.name} against {against}, on {request_description}."
            self._mark_unhealthy(vote.voter, Reason.ENDPOINTS_DISAGREE, detail)
        if agreed[0].revert_error is not None:
            raise agreed[0].revert_error
        return agreed[0].response

    def _no_quorum_error(self, count: int, refusals: Sequence[RpcRefusedError] = ()) -> ChainError:
        detail = (
            f"Only {count} of {len(self.members)} endpoints responded for the same block, but {self.quorum} "
            "must agree."
        )
        last_error = f" One endpoint returned an error: {refusals[-1]}" if refusals else ""
        recent = (member for member in self.members if loop_time() < member.limited_at + PASSING_S)
        passing = [member for member in recent if member.failures <= PASSING_FAILURES]
        limited = [member for member in self.members if member.reason in PROVIDER_LIMIT_REASONS]
        if passing and count + len(passing) >= self.quorum:
            limited = passing
        elif len(self.members) - len(limited) >= self.quorum:
            return ChainError(Reason.CHAIN_UNREACHABLE, detail + last_error)
        detail += f" The provider's limit applies to {' and '.join(member.name for member in limited)}."
        is_exhausted = all(member.reason is Reason.PLAN_EXHAUSTED for member in limited)
        return ChainError(Reason.PLAN_EXHAUSTED, detail) if is_exhausted else RateLimitedError(detail)

    # ── Health checks ─────────────────────────────────────────────────────────────────────────────────

    async def _fetch_heads(self, endpoints: Sequence[Endpoint]) -> list[Head]:
        return await self._query_in_parallel(endpoints, self._fetch_head, min(self.quorum, len(endpoints)))

    async def _fetch_head(self, endpoint: Endpoint, tag: str = "latest") -> Head | None:
        try:
            block = await self._query(endpoint, "eth_getBlockByNumber", tag, False)
            if block is None and tag != "latest":
                return None
            return Head(endpoint, int(block["number"], 16), str(block["hash"]), int(block["timestamp"], 16))
        except (ChainError, RpcRefusedError):
            return None
        except (LookupError, TypeError, ValueError):
            self._mark_unhealthy(
                endpoint, Reason.CHAIN_UNREACHABLE, f"{endpoint.name} returned no valid head block."
            )
            return None

    async def _fetch_checked_head(self, endpoint: Endpoint) -> Head | None:
        try:
            await self._check_chain_id(endpoint)
        except ChainError:
            return None
        return await self._fetch_head(endpoint)

    async def _compare_heads(self) -> None:
        """Mark endpoints as unhealthy if they lag too far behind the others or have switched to another chain.

        Endpoints are compared with a block that a quorum has reached, and at least two endpoints. If three or more
        endpoints respond, one endpoint alone therefore cannot make the others appear to lag.
        """
        if loop_time() < self._compare_at:
            return
        self._compare_at = loop_time() + HEAD_COMPARISON_INTERVAL_S
        healthy = [member for member in self.members if self._is_healthy(member)]
        heads = await self._query_in_parallel(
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
                self._mark_unhealthy(head.endpoint, Reason.ENDPOINT_LAGS, detail)

    def _is_healthy(self, endpoint: Endpoint) -> bool:
        return endpoint.unhealthy_until <= loop_time()

    def _mark_unhealthy(self, endpoint: Endpoint, reason: Reason, detail: str) -> None:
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
        if endpoint.reason is None or not (
            endpoint.reason in RETRYABLE_RPC_REASONS or self._is_healthy(endpoint)
        ):
            return
        if endpoint.reason in RETRYABLE_RPC_REASONS:
            endpoint.failures = 0
        endpoint.reason = None
        endpoint.unhealthy_until = 0.0
        if not self.is_isolated:
            log.info("chain endpoint is back", endpoint=endpoint.name)


def _most_hopeful(failures: Sequence[ChainError]) -> ChainError:
    """Return the first rate limit among the endpoints' failures, because it ends soon, or else the first failure."""
    return min(failures, key=lambda error: not isinstance(error, RateLimitedError))


def _pin_read_to_block(method: str, parameters: Sequence[Any], head: Head) -> tuple[Any, ...]:
    """Build a request that reads state at the block `head`.

    The block is identified by hash (EIP-1898) if all endpoints support that for the method, and otherwise by number.
    """
    by_hash = method in ("eth_call", "eth_getBalance")
    return method, *parameters, {"blockHash": head.hash} if by_hash else hex(head.number)


def _pin_simulation_to_block(simulation: Any, head: Head) -> tuple[Any, ...]:
    """Build a simulation request with explicit timestamps. Clients choose different defaults, which changes results."""
    blocks = [
        {**block, "blockOverrides": {"time": hex(head.timestamp + number)}}
        for number, block in enumerate(simulation["blockStateCalls"], start=1)
    ]
    return "eth_simulateV1", {**simulation, "blockStateCalls": blocks}, {"blockHash": head.hash}
