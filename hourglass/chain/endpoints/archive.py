"""Repeats a read on an archive endpoint if the chain's usual endpoints have pruned the block's state."""

from dataclasses import dataclass, replace
from typing import Any

from hourglass.chain.endpoints.provider_errors import OUT_OF_GAS, RESPONSE_TOO_LONG
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError, isolated
from hourglass.errors import ChainError
from hourglass.reasons import Reason


@dataclass(frozen=True, slots=True)
class ArchiveFallback:
    """Wraps a connection. Only state reads by block hash are repeated, so the archive never chooses a block."""

    rpc: RpcConnection
    archive: RpcConnection
    """A pool, which verifies the chain ID before it sends a read."""

    @property
    def url(self) -> str:
        """The wrapped endpoint's URL."""
        return self.rpc.url

    def isolated(self) -> "ArchiveFallback":
        """Return a connection whose requests do not change the endpoints' health."""
        return replace(self, rpc=isolated(self.rpc))

    async def request(self, method: str, *parameters: Any) -> Any:
        """Send a JSON-RPC request and return its result. Raises the same errors as `RpcConnection.request`."""
        try:
            return await self.rpc.request(method, *parameters)
        except RpcRefusedError as refusal:
            is_by_hash = (
                len(parameters) > 1 and isinstance(parameters[-1], dict) and "blockHash" in parameters[-1]
            )
            # Providers word missing state in many ways, so only failures of the call itself are excluded.
            has_run = refusal.is_revert or any(
                text in str(refusal).lower() for text in (*OUT_OF_GAS, RESPONSE_TOO_LONG)
            )
            if has_run or not is_by_hash:
                raise
            archive = isolated(self.archive)
            try:
                await archive.request("eth_chainId")
                return await archive.request(method, *parameters)
            except ChainError as error:
                if error.reason is Reason.WRONG_CHAIN:  # The stake is on another chain.
                    raise refusal from None
                raise
