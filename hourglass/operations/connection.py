"""The chain connection and transaction sender shared by a `Client` and its `Execution` handles."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Any, Self

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.advice import RpcWrapper
from hourglass.chain.endpoints.rpc import RpcConnection
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.backoff import Backoff
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.operations.safe.sender import SafeSender
from hourglass.operations.safe_mode import is_for_safe
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.records.sources import Sources
from hourglass.settings.usage_errors import unusable_key_error

MAX_BACKOFF_S = 5.0
"""The longest delay between retries while the RPC endpoint is down, in seconds. A longer poll interval overrides it."""
TRANSIENT_REASONS = RETRYABLE_RPC_REASONS | {Reason.ENDPOINT_REFUSED}
"""Transient errors that are retried, such as an endpoint outage or a lagging node."""

LATEST = "latest"

log = Logger()


@dataclass(frozen=True, slots=True)
class Connection:
    """A connection to one `WorkflowStateMachine` contract."""

    chain: EvmChain
    """The chain client that reads the latest state, without waiting for confirmations. It is used to build
    transactions.
    """
    sender: TransactionSender | None
    """Signs and sends transactions. None for a read-only client."""
    poll_interval_s: float
    confirmations: int = 0
    sources: Sources = field(default_factory=Sources)
    """Aggregator status APIs, queried for failure explanations, stream values and cross-chain reports."""

    @classmethod
    def of_payer(cls, payer: Payer, poll_interval_s: float, sources: Sources) -> Self:
        """Return a connection that sends from the payer's account, and waits for no confirmations."""
        return cls(payer.chain, payer.sender, poll_interval_s, sources=sources)

    @property
    def confirmed_chain(self) -> EvmChain:
        """A view of the chain at the latest block with enough confirmations. Results are read from this view."""
        if not self.confirmations:
            return self.chain
        return replace(self.chain, rpc=ConfirmedRequests(self.chain.rpc, self.confirmations))

    @property
    def required_sender(self) -> TransactionSender:
        """The transaction sender. Raises ConfigError(KEY_UNUSABLE) if the client has no usable account."""
        if is_for_safe() and not isinstance(self.sender, SafeSender):
            raise unusable_key_error(
                "This client cannot send a transaction inside another client's `as_safe` block. Use the client "
                "that opened the block, or make the call outside the block."
            )
        if self.sender is None:
            raise unusable_key_error("This client is read-only: pass an `account` to send transactions.")
        return self.sender

    async def poll_until[T](self, read: Callable[[], Awaitable[T | None]]) -> T:
        """Poll `read` until it returns a value other than None, retrying transient RPC errors with backoff."""
        backoff = Backoff(2 * self.poll_interval_s, max(MAX_BACKOFF_S, self.poll_interval_s))
        while True:
            try:
                value = await read()
            except ChainError as error:
                if error.reason not in TRANSIENT_REASONS:
                    raise
                if not backoff.failures:
                    log.warning("client waits for the chain", reason=error.reason.code, detail=error.detail)
                delay_s = backoff.next_delay_s()
            else:
                if value is not None:
                    return value
                backoff.reset()
                delay_s = self.poll_interval_s
            await asyncio.sleep(delay_s)


@dataclass(frozen=True, slots=True)
class ConfirmedRequests(RpcWrapper):
    """A read-only RPC wrapper that resolves "latest" to `confirmations` blocks before the head block."""

    rpc: RpcConnection
    confirmations: int

    async def request(self, method: str, *parameters: Any) -> Any:
        """Forward the request, replacing the "latest" block tag with the latest confirmed block number."""
        if LATEST in parameters:
            head = int(await self.rpc.request("eth_blockNumber"), 16)
            confirmed_block = hex(max(0, head - self.confirmations))
            parameters = tuple(
                confirmed_block if parameter == LATEST else parameter for parameter in parameters
            )
        return await self.rpc.request(method, *parameters)
