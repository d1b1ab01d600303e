"""Serves a real chain's state to an anvil fork, so that anvil can send nothing to it and never sees its URL."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.endpoints.provider_errors import STATE_MISSING, mentions
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.loop_time import loop_time
from hourglass.common.backoff import Backoff
from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS

READ_METHODS = ("eth_get", "eth_chainId", "eth_blockNumber", "eth_gasPrice", "eth_feeHistory", "eth_call")
"""Prefixes of the methods that the relay forwards."""
METHOD_NOT_FOUND = -32601
INTERNAL_ERROR = -32603
SERVER_ERROR = -32000
RETRY_S = 15.0
"""How long a read is retried. With one more attempt of 30 s, that is anvil's own timeout."""
INITIAL_BACKOFF_S = 0.1
MAX_BACKOFF_S = 2.0
BLOCK_HASHES = "0x0000f90827f1c53a10cb7a02335b175320002935"
"""The contract of EIP-2935, which stores the hash of block n in slot n % HISTORY_WINDOW."""
BEACON_ROOTS = "0x000f3df6d732807ef1319fb7b8bb8522d0beac02"
"""The contract of EIP-4788. Its slots follow from timestamps, so a block's reads look like those of a contract."""
HISTORY_WINDOW = 8191
EMPTY_SLOT = "0x" + "00" * 32


def is_system_slot(method: str, parameters: Sequence[Any]) -> bool:
    """Return True if the request reads a slot of a contract to which every block writes.

    Anvil panics if such a read fails, so mining must not depend on the endpoint.
    """
    return method == "eth_getStorageAt" and str(parameters[0]).lower() in (BLOCK_HASHES, BEACON_ROOTS)


@dataclass(slots=True)
class OverwrittenHashes:
    """Follows the EIP-2935 slots that the blocks after a forked block overwrite, one after the other.

    The other slots hold hashes that contracts may still read, so they must come from the real chain.
    """

    block: int
    _next: int = 0
    _read: set[int] = field(default_factory=set)
    """The slots that anvil has requested, counted from the first one. Anvil caches them, so mining skips them."""

    def record(self, method: str, parameters: Sequence[Any]) -> bool:
        """Record a request, and return True if it reads a slot that the next block or an earlier one overwrites."""
        if method != "eth_getStorageAt" or str(parameters[0]).lower() != BLOCK_HASHES:
            return False
        slot = int(parameters[1], 16)
        if slot >= HISTORY_WINDOW or parameters[2] != hex(self.block):
            return False
        offset = (slot - self.block) % HISTORY_WINDOW
        is_overwritten = offset <= self._next
        self._read.add(offset)
        while self._next in self._read:
            self._next += 1
        return is_overwritten


def is_state_missing(error: RpcRefusedError) -> bool:
    """Return True if the endpoint has discarded the state that a request needs."""
    return not error.data and mentions(str(error), STATE_MISSING)


def fork_arguments(relay_url: str, block: int) -> tuple[str, ...]:
    """Return the arguments with which anvil forks a block through the relay, and caches nothing on disk."""
    return (
        "--fork-url",
        relay_url,
        "--fork-block-number",
        str(block),
        "--no-storage-caching",
        "--no-rate-limit",
    )


async def read_for_fork(
    real: RpcConnection, hashes: OverwrittenHashes, method: str, parameters: Sequence[Any]
) -> Any:
    """Answer a read of anvil, and retry transient errors. Raises ChainError or RpcRefusedError."""
    if hashes.record(method, parameters):
        return EMPTY_SLOT
    deadline = loop_time() + RETRY_S
    backoff = Backoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
    while True:
        try:
            return await real.request(method, *parameters)
        except (ChainError, RpcRefusedError) as error:
            delay_s = backoff.next_delay_s()
            if not _is_transient(error) or loop_time() + delay_s > deadline:
                if is_system_slot(method, parameters):
                    return EMPTY_SLOT  # both contracts then report an unknown block
                raise
        await asyncio.sleep(delay_s)


def _is_transient(error: ChainError | RpcRefusedError) -> bool:
    if isinstance(error, ChainError):
        return error.reason in RETRYABLE_RPC_REASONS
    # One of the nodes behind a load balancer may not have the forked block yet.
    return error.is_missing_block or (
        error.code == INTERNAL_ERROR and not error.is_revert and not is_state_missing(error)
    )


@asynccontextmanager
async def serve_reads(real: RpcConnection, block: int) -> AsyncIterator[str]:
    """Serve the reads of `real` to forks of a block on the loopback interface, and yield the URL."""
    from aiohttp import web

    from hourglass.runtime.local_server import serve_locally

    hashes = OverwrittenHashes(block)

    async def answer(request: web.Request) -> web.Response:
        body = await request.json()
        reply: dict[str, Any] = {"error": {"code": METHOD_NOT_FOUND, "message": "method not found"}}
        try:
            if body["method"].startswith(READ_METHODS):
                reply = {
                    "result": await read_for_fork(real, hashes, body["method"], body.get("params") or ())
                }
        except RpcRefusedError as error:
            reply = {"error": {"code": error.code or SERVER_ERROR, "message": str(error)}}
        except ChainError as error:
            reply = {"error": {"code": SERVER_ERROR, "message": error.detail}}
        return web.json_response({"jsonrpc": "2.0", "id": body["id"], **reply})

    application = web.Application()
    path = f"/{secrets.token_hex(16)}"
    application.router.add_post(path, answer)
    async with serve_locally(application, shutdown_timeout_s=0.1) as url:
        yield url + path
