"""Monotonic reads with retries, for commands and client programs.

One URL may be load-balanced over many nodes, some of which lag. Reads are therefore pinned to the highest block seen so
far, so that they never return state from before a mined transaction or an earlier read. A request is retried if the
node lacks that block or applies a rate limit.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.one_reading import share_response
from hourglass.chain.endpoints.pacing import Pacer
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import Backoff
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason

LATEST = "latest"
PENDING = "pending"
RECEIPT = "eth_getTransactionReceipt"
PINNED_BY_HASH = frozenset({"eth_call", "eth_getBalance"})
PINNED_BY_NUMBER = frozenset({"eth_getCode", "eth_estimateGas", "eth_createAccessList"})
"""Methods that are pinned by block number, because not every endpoint accepts a block hash for them (EIP-1898)."""
HEAD_CACHE_S = 0.3
"""Maximum time for which the head block is cached and shared between related reads."""
HEAD_CACHE_ROUND_TRIPS = 2
"""Maximum time for which the head block is cached, measured in RPC round trips.

Another program may send a transaction while the head block is cached. Sending takes more round trips than this limit,
so the cache expires before that transaction is mined.
"""
INITIAL_BACKOFF_S = 0.1
MAX_BACKOFF_S = 5.0
INITIAL_HEAD_POLLS = 3
ATTEMPTS_PER_HEAD = 3
"""Number of times that a request is tried at the same block. After that, the head block is fetched again."""
MAX_NODE_LAG_S = 15.0
"""Maximum expected lag between the nodes behind one URL, in seconds. If the reported head block stays below an earlier
head for longer, the chain is assumed to have rolled back.
"""
LAG_RETRIES_S = (0.1, 0.2, 0.5, 1.0, 2.0)
RETRY_TIMEOUT_S = 60.0
"""Maximum time for which a request is retried."""
RECENT_BLOCKS = 64
"""The age up to which an unknown block means lag. Some providers use the same words for pruned state."""

log = Logger()


@dataclass(frozen=True, slots=True)
class SeenBlock:
    """A block's number and its hash in hexadecimal."""

    number: int
    hash: str


async def is_old_block(rpc: RpcConnection, block: Any) -> bool:
    """Return True if lag cannot explain why a block is missing. `block` is a hash, a number or an EIP-1898 object."""
    try:
        name = (block.get("blockHash") or block["blockNumber"]) if isinstance(block, dict) else block
        number = (await rpc.request("eth_getBlockByHash", name, False))["number"] if len(name) > 64 else name
        return int(await rpc.request("eth_blockNumber"), 16) - int(number, 16) > RECENT_BLOCKS
    except RpcRefusedError, LookupError, TypeError, ValueError:
        return False


@dataclass(slots=True)
class MonotonicReads(RpcWrapper):
    """Wraps an RPC connection so that reads never go back to an older block, and rate-limited requests are retried."""

    rpc: RpcConnection
    retries_outages: bool = False
    """If True, requests are also retried during an outage once a transaction has been sent. Meant for short-lived
    commands.
    """
    _newest: SeenBlock | None = field(default=None, init=False)
    _older_since: float | None = field(default=None, init=False)
    """The time at which the endpoint began to report a head block below the highest block seen so far."""
    _head_cache: CachedRead[SeenBlock] = field(init=False)
    _mined: set[str] = field(default_factory=set, init=False)
    """Hashes of the transactions for which a receipt has been returned."""
    _pacer: Pacer = field(default_factory=lambda: Pacer(RETRY_TIMEOUT_S), init=False)
    _has_sent: bool = field(default=False, init=False)

    def __post_init__(self) -> None:
        self._head_cache = CachedRead(self._fetch_head, HEAD_CACHE_S)

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        match parameters:
            case () if method == "eth_blockNumber":
                return hex((await self._head_cache.read()).number)
            case (argument, "latest") if method in PINNED_BY_HASH:
                return await self._request_at_head(
                    lambda newest: (method, argument, {"blockHash": newest.hash, "requireCanonical": True})
                )
            case (argument, "latest") if method in PINNED_BY_NUMBER:
                return await self._request_at_head(lambda newest: (method, argument, hex(newest.number)))
            case ("latest", is_full) if method == "eth_getBlockByNumber":
                response = await self._request_with_retries(method, LATEST, is_full)
                if self._record_head(response, "number", "hash"):
                    return response
                return await self._request_at_head(lambda newest: (method, hex(newest.number), is_full))
            case (tx_hash,) if method == RECEIPT and tx_hash in self._mined:
                return await self._request_at_head(lambda _: (method, tx_hash))
            case (argument, dict() | str() as block) if (
                method in PINNED_BY_HASH | PINNED_BY_NUMBER and block != PENDING
            ):
                return await self._request_at_head(lambda _: (method, argument, block), block)
            case _:
                return await self._request_despite_lag(method, *parameters)

    async def _request_despite_lag(self, method: str, *parameters: Any) -> Any:
        """Send a request that names its own blocks, and retry for a short time while a node lacks one of them."""
        for wait_s in LAG_RETRIES_S:
            try:
                return await self._request_with_retries(method, *parameters)
            except RpcRefusedError as error:
                if not error.is_missing_block:
                    raise
            await asyncio.sleep(wait_s)
        return await self._request_with_retries(method, *parameters)

    async def _request_at_head(self, build: Callable[[Any], tuple[Any, ...]], block: Any = None) -> Any:
        """Retry a request until a node that has the head block responds, unless it names a `block` that is old."""
        deadline = loop_time() + 2 * MAX_NODE_LAG_S
        backoff = Backoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        tries = 0
        newest = None
        while True:
            if block is None and tries % ATTEMPTS_PER_HEAD == 0:
                # Refresh the head in case of a reorg, but not on every attempt: with two nodes in round-robin, one node
                # would get all the head requests and the other all the reads.
                newest = await self._head_cache.read()
            try:
                response = await self._request_with_retries(*build(newest))
                if response is not None or loop_time() > deadline:
                    return response
            except RpcRefusedError as error:
                is_final = not error.is_missing_block or loop_time() > deadline
                if is_final or (block and not tries and await is_old_block(self, block)):
                    raise
            await asyncio.sleep(backoff.next_delay_s())
            tries += 1

    async def _fetch_head(self) -> SeenBlock:
        # Poll several times at first, because one node may not have seen an earlier command's transaction yet.
        for _ in range(1 if self._newest is not None else INITIAL_HEAD_POLLS):
            began = loop_time()
            self._record_head(
                await self._request_with_retries("eth_getBlockByNumber", LATEST, False), "number", "hash"
            )
            self._head_cache.lasts_s = min(HEAD_CACHE_S, HEAD_CACHE_ROUND_TRIPS * (loop_time() - began))
        assert self._newest is not None
        return self._newest

    def _record_head(self, response: Any, number: str, block_hash: str) -> bool:
        """Record the block in a response, and return True if it is the new head. Raises ChainError if there is no
        block.
        """
        try:
            head = SeenBlock(int(response[number], 16), response[block_hash])
        except (TypeError, ValueError, LookupError) as error:
            detail = f"{mask_url(self.url)} returned a response without a block."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
        if self._newest is not None and head.number < self._newest.number:
            self._older_since = self._older_since or loop_time()
            if loop_time() < self._older_since + MAX_NODE_LAG_S:
                return False
        self._newest = head
        self._older_since = None
        return True

    async def _request_with_retries(self, method: str, *parameters: Any) -> Any:
        """Send a request, retrying with backoff after rate limits and, if enabled, outages. All requests are
        idempotent.
        """
        self._has_sent = self._has_sent or method == "eth_sendRawTransaction"
        deadline = loop_time() + RETRY_TIMEOUT_S
        backoff = Backoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        while True:
            try:
                send = partial(self._pacer.run, method, partial(self.rpc.request, method, *parameters))
                response = await share_response(send, method, id(self), parameters)
                break
            except ChainError as error:
                delay_s = backoff.next_delay_s()
                is_down = error.reason is Reason.CHAIN_UNREACHABLE
                if (
                    not (is_down and self._has_sent and self.retries_outages)
                    or loop_time() + delay_s > deadline
                ):
                    raise
                log.info("the endpoint is asked again", seconds=delay_s, detail=error.detail)
            await asyncio.sleep(delay_s)
        if method == RECEIPT and response is not None:
            self._mined.add(parameters[0])
            self._record_head(response, "blockNumber", "blockHash")
            self._head_cache.invalidate()
        return response
