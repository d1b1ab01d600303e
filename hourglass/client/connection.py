"""What a client and its executions share: the chain to read, the chain to write to, and who pays."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.rpc import Requests
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, ConfigError
from hourglass.reasons import UNANSWERED, Reason
from hourglass.records.sources import Sources

T = TypeVar("T")
RETRY_CEILING_S = 5.0
"""An endpoint that is down is asked this often at least."""
PASSES = UNANSWERED | {Reason.ENDPOINT_REFUSED}
"""What endpoints get over by themselves: an outage, a node that lags behind the others."""

LATEST = "latest"

log = Logger()


@dataclass(frozen=True, slots=True)
class Connection:
    """One state machine, and how to reach it."""

    chain: EvmChain
    """The chain as of the newest block, on which transactions are built."""
    sender: TransactionSender | None
    """None: this client only reads."""
    poll_interval_s: float
    confirmations: int = 0
    sources: Sources = field(default_factory=Sources)
    """Asked only why a phase stalls or has failed."""

    @property
    def confirmed(self) -> EvmChain:
        """The chain as of the newest block with enough confirmations, from which results are read."""
        if not self.confirmations:
            return self.chain
        return replace(self.chain, rpc=Confirmed(self.chain.rpc, self.confirmations))

    @property
    def paying(self) -> TransactionSender:
        """Raises ConfigError(KEY_UNUSABLE) without an account."""
        if self.sender is None:
            raise ConfigError(Reason.KEY_UNUSABLE, "This client only reads: give it an account.")
        return self.sender

    async def until(self, read: Callable[[], Awaitable[T | None]]) -> T:
        """Ask until there is an answer. Goes on while the endpoint is down."""
        pause = self.poll_interval_s
        while True:
            try:
                found = await read()
            except ChainError as error:
                if error.reason not in PASSES:
                    raise
                if pause == self.poll_interval_s:
                    log.warning("client waits for the chain", reason=error.reason.code, detail=error.detail)
                pause = min(2 * pause, max(RETRY_CEILING_S, self.poll_interval_s))
            else:
                if found is not None:
                    return found
                pause = self.poll_interval_s
            await asyncio.sleep(pause)


@dataclass(frozen=True, slots=True)
class Confirmed:
    """An endpoint whose latest block is `confirmations` blocks behind the real one. For reading only."""

    rpc: Requests
    confirmations: int

    @property
    def url(self) -> str:
        """The endpoint's URL."""
        return self.rpc.url

    async def request(self, method: str, *parameters: Any) -> Any:
        """The endpoint's answer about the block that counts as the latest."""
        if LATEST in parameters:
            newest = int(await self.rpc.request("eth_blockNumber"), 16)
            behind = hex(max(0, newest - self.confirmations))
            parameters = tuple(behind if one == LATEST else one for one in parameters)
        return await self.rpc.request(method, *parameters)
