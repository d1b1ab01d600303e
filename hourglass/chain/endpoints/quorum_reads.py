"""Reads the chain through a quorum of RPC endpoints, so that a smaller number of endpoints cannot forge a response.

- State reads and simulations go to all endpoints for the same block, and a quorum must agree.
- Logs, receipts and blocks by number need a quorum of the endpoints that have the block.
- The finalized block is the highest block that a quorum reports as finalized.
- The gas price is the median of the endpoints' prices.

`agreement` decides whether two responses are the same.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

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
from hourglass.chain.endpoints.endpoint_health import Endpoint, EndpointHealth, Head
from hourglass.chain.endpoints.provider_errors import OUT_OF_GAS, mentions
from hourglass.chain.endpoints.rpc import RateLimitedError, RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.reasons import PROVIDER_LIMIT_REASONS, RETRYABLE_RPC_REASONS, Reason

PASSING_FAILURES = 3
"""An endpoint that has failed more often in a row is no longer taken to be merely rate-limited."""
PASSING_S = 10.0
"""A missing quorum is blamed on a rate limit that is this recent."""
STATE_READS = {"eth_call": 2, "eth_getBalance": 2, "eth_getCode": 2, "eth_getStorageAt": 3}
"""Methods that read state, mapped to their parameter counts. The last parameter identifies the block."""

FieldExtractor = Callable[[Any], Any]
"""A function that extracts the fields of a response on which honest endpoints must agree."""


@dataclass(slots=True)
class QuorumReads:
    """The quorum reads of a pool whose `quorum` is above 1. All state is kept in the members."""

    members: tuple[Endpoint, ...]
    quorum: int
    health: EndpointHealth
    is_isolated: bool
    """If True, an endpoint that disagrees stays in use. See `EndpointPool.is_isolated`."""

    def route(self, method: str, parameters: tuple[Any, ...]) -> Awaitable[Any] | None:
        """Return the quorum read that serves a request, or None if a single endpoint may serve the request."""
        match method, parameters:
            case _, (*_, block) if STATE_READS.get(method) == len(parameters):
                if block == "latest":
                    return self._quorum_read_at_head(
                        partial(_pin_read_to_block, method, parameters[:-1]), str
                    )
                if block == "pending":
                    return None
                return self._quorum_read_state(method, parameters)
            case ("eth_call", (_, dict(), dict())) | ("eth_getTransactionCount", (_, dict())):
                # A handler's batch, whose last parameter is a state override, or its read of a nonce.
                return self._quorum_read_state(method, parameters)
            case "eth_getTransactionByHash", _ if self.is_isolated:
                # A node also looks up its own pending transactions, which only some endpoints may have.
                return self._quorum_read_or_none((method, *parameters), comparable_transaction)
            case "eth_simulateV1", (simulation, "latest"):
                return self._quorum_read_at_head(
                    partial(_pin_simulation_to_block, simulation), comparable_simulation
                )
            case "eth_getProof", (account, [], "latest"):
                return self._quorum_read_at_head(
                    partial(_pin_read_to_block, method, (account, [])), comparable_proof
                )
            case "eth_getProof", _:
                return self._quorum_read_or_none((method, *parameters), comparable_proof)
            case "eth_getTransactionReceipt", _:
                return self._quorum_read_or_none((method, *parameters), comparable_receipt)
            case "eth_getBlockByNumber", (str(number), _) if number.startswith("0x"):
                return self._quorum_read_or_none((method, *parameters), comparable_header)
            case "eth_getLogs", ({"topics": _, "toBlock": last},):
                return self._quorum_logs(parameters[0], last)
            case (("eth_maxPriorityFeePerGas" | "eth_gasPrice"), _):
                return self._median_price(method)
            case "eth_getBlockByNumber", ("finalized", *_):
                return self._quorum_finalized_block(parameters)
            case _:
                return None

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

    async def read_head(self, options: Sequence[Any]) -> Any:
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
            other = await self.health.fetch_head(endpoint, hex(head.number))
            return True if other is not None and other.block == head.block else None

        others = [other.endpoint for other in heads if other.block != head.block]
        return agreeing + len(await self.health.query_in_parallel(others, agrees, self.quorum - agreeing))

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
            await self.health.require_block(endpoint, last)
            logs = await self.health.query(endpoint, "eth_getLogs", query)
            return Vote(endpoint, endpoint.name, *canonicalize_response(logs, comparable_logs))

        votes = await self._collect_min_responses(self.quorum, fetch)
        return self._resolve_votes(votes, f"eth_getLogs up to block {int(last, 16)}")

    async def _quorum_finalized_block(self, parameters: Sequence[Any]) -> Any:
        """Return the highest block that a quorum reports as finalized. Only the block numbers are compared."""

        async def fetch(endpoint: Endpoint) -> tuple[int, Any] | None:
            block = await self.health.query(endpoint, "eth_getBlockByNumber", *parameters)
            return (int(str(block.get("number")), 16), block) if isinstance(block, dict) else None

        responses: list[Any] = await self._collect_min_responses(self.quorum, fetch)
        return sorted(responses, key=lambda response: response[0])[-self.quorum][1]

    async def _median_price(self, method: str) -> str:
        """Return the lower median of the endpoints' gas prices, so that a single endpoint cannot inflate the fee."""

        async def fetch(endpoint: Endpoint) -> int:
            return int(str(await self.health.query(endpoint, method)), 16)

        advised = await self._collect_min_responses(1, fetch)
        return hex(sorted(advised)[(len(advised) - 1) // 2])

    async def _collect_min_responses[T](
        self, count: int, fetch: Callable[[Endpoint], Awaitable[T]]
    ) -> list[T]:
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
        healthy = [member for member in self.members if member.is_healthy]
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
            response = await self.health.query(endpoint, *request)
        except RpcRefusedError as error:
            if error.is_revert:
                return Vote(endpoint, endpoint.name, f"revert {error.data.hex()}", None, error)
            if mentions(str(error), OUT_OF_GAS):
                return Vote(endpoint, endpoint.name, "out of gas", None, error)
            raise
        return Vote(endpoint, endpoint.name, *canonicalize_response(response, voted))

    async def _collect_votes[T](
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

        return await self.health.query_in_parallel(endpoints, vote, self.quorum), refusals

    def _resolve_votes(self, votes: Sequence[Vote[Endpoint]], request_description: str) -> Any:
        """Return the quorum's response and mark dissenting endpoints unhealthy. May raise
        ChainError(ENDPOINTS_DISAGREE).
        """
        agreed, dissenting = tally_votes(votes, self.quorum, request_description)
        against = " and ".join(vote.name for vote in agreed)
        for vote in () if self.is_isolated else dissenting:
            detail = f"{vote.name} against {against}, on {request_description}."
            self.health.mark_unhealthy(vote.voter, Reason.ENDPOINTS_DISAGREE, detail)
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

    async def _fetch_heads(self, endpoints: Sequence[Endpoint]) -> list[Head]:
        return await self.health.query_in_parallel(
            endpoints, self.health.fetch_head, min(self.quorum, len(endpoints))
        )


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
