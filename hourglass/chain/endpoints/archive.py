"""Repeats a read on an archive endpoint if the chain's usual endpoints have pruned the block's state."""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.chain.endpoints.advice import RpcWrapper, archive_advice
from hourglass.chain.endpoints.monotonic_reads import is_old_block
from hourglass.chain.endpoints.provider_errors import (
    OUT_OF_GAS,
    RESPONSE_TOO_LONG,
    is_missing_block_error,
    mentions,
)
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError, isolated
from hourglass.chain.loop_time import loop_time
from hourglass.errors import ChainError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason

NAME = "The archive in `chain.eigenlayer.rpc_url`"
BACKOFF_S = 10.0
"""The pause after an outage. It is shorter than a handler's retries, so a read that needs the archive gets a turn."""
HUNG_S = 2.0
"""A request that is cancelled after this long counts as an outage, because a tick may end before the timeout."""


@dataclass(slots=True)
class _ArchiveHealth:
    is_other_chain: bool = False
    retry_at: float = float("-inf")
    reason: Reason = Reason.CHAIN_UNREACHABLE

    def back_off(self, reason: Reason) -> None:
        self.reason = reason
        self.retry_at = loop_time() + BACKOFF_S


@dataclass(frozen=True, slots=True)
class ArchiveFallback(RpcWrapper):
    """Wraps a connection. Only state reads by block hash are repeated, so the archive never chooses a block."""

    rpc: RpcConnection
    archive: RpcConnection
    """A pool, which verifies the chain ID before it sends a read."""
    _health: _ArchiveHealth = field(default_factory=_ArchiveHealth, compare=False)

    def isolated(self) -> ArchiveFallback:
        """Return a connection whose requests do not change the endpoints' health."""
        return replace(self, rpc=isolated(self.rpc))

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as refusal:
            # A state override may follow the block.
            hashes = [
                given["blockHash"]
                for given in parameters[1:]
                if isinstance(given, dict) and "blockHash" in given
            ]
            # Providers word missing state in many ways, so only failures of the call itself are excluded.
            if _has_run(refusal) or not hashes or self._health.is_other_chain:
                raise
            if is_missing_block_error(str(refusal)) and not await is_old_block(self.rpc, hashes[0]):
                raise  # The caller retries, and the endpoint will have caught up.
            try:
                return await self._request_archive(method, *parameters)
            except ChainError as error:
                if error.reason is Reason.WRONG_CHAIN:  # The stake is on another chain.
                    self._health.is_other_chain = True
                    raise refusal from None
                error.detail = f"{NAME}: {error.detail}"
                error.advice = archive_advice(error.reason)
                raise

    async def _request_archive(self, method: str, *parameters: Any) -> Any:
        health = self._health
        began = loop_time()
        if began < health.retry_at:
            raise ChainError(health.reason, f"a request failed in the last {BACKOFF_S:g} s.")
        try:
            # The pool remembers a failed probe. The read is isolated, because a handler can make it fail.
            await self.archive.request("eth_chainId")
            return await isolated(self.archive).request(method, *parameters)
        except RpcRefusedError as refusal:
            if not _has_run(refusal):
                refusal.args = (f"{NAME}: {refusal}",)
            raise
        except ChainError as error:
            if error.reason in RETRYABLE_RPC_REASONS:
                health.back_off(error.reason)
            raise
        except asyncio.CancelledError:
            if loop_time() - began >= HUNG_S:
                health.back_off(Reason.CHAIN_UNREACHABLE)
            raise


def _has_run(refusal: RpcRefusedError) -> bool:
    return refusal.is_revert or mentions(str(refusal), (*OUT_OF_GAS, RESPONSE_TOO_LONG))
