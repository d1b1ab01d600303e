"""Reads for commands and programs: never older than what was seen before, and repeated where an endpoint limits them.

One address may stand for many nodes, some of which lag behind. So what follows a transaction, or a block that was seen,
is read as of the newest block that any of them has named. A node without that block is asked again.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.endpoints.provider_errors import lacks_block
from hourglass.chain.endpoints.rpc import RateLimitedError, Requests, RpcRefusedError
from hourglass.chain.endpoints.shared_reads import RecentRead
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.loop_time import loop_time
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason

LATEST, PENDING, RECEIPT = "latest", "pending", "eth_getTransactionReceipt"
BY_HASH = frozenset({"eth_call", "eth_getBalance"})
BY_NUMBER = frozenset({"eth_getCode", "eth_estimateGas", "eth_createAccessList"})
"""Not every endpoint takes a hash here (EIP-1898)."""
SHARED_S = 0.3
"""How long a newest block serves reads that belong together, at most."""
SHARED_LOOKS = 2
"""The same in round trips to the endpoint: what another program sends meanwhile takes more, and is never missed."""
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 5.0
FIRST_LOOKS = 3
TRIES = 3
"""How often one block is asked about before a newer one is looked for."""
LAG_S = 15.0
"""How long nodes may lag behind each other. After that the chain itself has gone back."""
PATIENCE_S = 60.0
"""How long a request is repeated."""

log = Logger()


@dataclass(frozen=True, slots=True)
class SeenBlock:
    """A block, as endpoints write it."""

    number: int
    hash: str


@dataclass(slots=True)
class MonotonicReads:
    """`Requests` to the same endpoint."""

    rpc: Requests
    bridges_outages: bool = False
    """Once a transaction was sent, are requests also repeated while the endpoint is down? For commands, which end."""
    _newest: SeenBlock | None = field(default=None, init=False)
    _older_since: float | None = field(default=None, init=False)
    """Since when all nodes have named older blocks."""
    _looking: RecentRead[SeenBlock] = field(init=False)
    _mined: set[str] = field(default_factory=set, init=False)
    """Transactions whose receipts were read."""
    _rests_until: float = field(default=0.0, init=False)
    _has_sent: bool = field(default=False, init=False)

    def __post_init__(self) -> None:
        self._looking = RecentRead(self._look, SHARED_S)

    @property
    def url(self) -> str:
        """The endpoint's own."""
        return self.rpc.url

    async def request(self, method: str, *parameters: Any) -> Any:
        """The result. Raises as `Requests.request`."""
        match parameters:
            case () if method == "eth_blockNumber":
                return hex((await self._looking.read()).number)
            case (asked, "latest") if method in BY_HASH:
                return await self._as_of_newest(
                    lambda newest: (method, asked, {"blockHash": newest.hash, "requireCanonical": True})
                )
            case (asked, "latest") if method in BY_NUMBER:
                return await self._as_of_newest(lambda newest: (method, asked, hex(newest.number)))
            case ("latest", is_full) if method == "eth_getBlockByNumber":
                found = await self._patiently(method, LATEST, is_full)
                if self._see(found, "number", "hash"):
                    return found
                return await self._as_of_newest(lambda newest: (method, hex(newest.number), is_full))
            case (tx_hash,) if method == RECEIPT and tx_hash in self._mined:
                return await self._as_of_newest(lambda _: (method, tx_hash))
            case (asked, dict() | str() as block) if method in BY_HASH | BY_NUMBER and block != PENDING:
                return await self._as_of_newest(lambda _: (method, asked, block))
            case _:
                return await self._patiently(method, *parameters)

    async def _as_of_newest(self, question: Callable[[SeenBlock], tuple[Any, ...]]) -> Any:
        """Asks until a node answers that has the block. Raises as `Requests.request`."""
        give_up, pause = loop_time() + 2 * LAG_S, FIRST_PAUSE_S
        tries = 0
        while True:
            if tries % TRIES == 0:
                # It may have gone in a reorg. Not each time: where two nodes take turns, one would get all looks.
                newest = await self._looking.read()
            try:
                answer = await self._patiently(*question(newest))
                if answer is not None or loop_time() > give_up:
                    return answer
            except RpcRefusedError as error:
                if error.is_revert or not lacks_block(str(error)) or loop_time() > give_up:
                    raise
            await asyncio.sleep(pause)
            pause, tries = min(2 * pause, LONGEST_PAUSE_S), tries + 1

    async def _look(self) -> SeenBlock:
        # Earlier commands may have sent something that the first node does not know yet.
        for _ in range(1 if self._newest is not None else FIRST_LOOKS):
            began = loop_time()
            self._see(await self._patiently("eth_getBlockByNumber", LATEST, False), "number", "hash")
            self._looking.lasts_s = min(SHARED_S, SHARED_LOOKS * (loop_time() - began))
        assert self._newest is not None
        return self._newest

    def _see(self, answer: Any, number: str, block_hash: str) -> bool:
        """Is the block in these fields the newest by now? Raises ChainError if there is none."""
        try:
            found = SeenBlock(int(answer[number], 16), answer[block_hash])
        except (TypeError, ValueError, LookupError) as error:
            detail = f"{masked(self.url)} answers without a block."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
        if self._newest is not None and found.number < self._newest.number:
            self._older_since = self._older_since or loop_time()
            if loop_time() < self._older_since + LAG_S:
                return False
        self._newest, self._older_since = found, None
        return True

    async def _patiently(self, method: str, *parameters: Any) -> Any:
        """Repeats what all endpoints let one repeat, a signed transaction included."""
        self._has_sent = self._has_sent or method == "eth_sendRawTransaction"
        give_up, pause = loop_time() + PATIENCE_S, FIRST_PAUSE_S
        while True:
            while (rest := self._rests_until - loop_time()) > 0:
                await asyncio.sleep(rest)
            try:
                answer = await self.rpc.request(method, *parameters)
                break
            except ChainError as error:
                is_down = error.reason is Reason.CHAIN_UNREACHABLE
                wait, may_pass = pause, is_down and self._has_sent and self.bridges_outages
                if isinstance(error, RateLimitedError):
                    wait, may_pass = max(pause, error.retry_after_s), True
                if not may_pass or loop_time() + wait > give_up:
                    raise
                log.info("the endpoint is asked again", seconds=wait, detail=error.detail)
                self._rests_until = loop_time() + wait
                pause = min(2 * pause, LONGEST_PAUSE_S)
        if method == RECEIPT and answer is not None:
            self._mined.add(parameters[0])
            self._see(answer, "blockNumber", "blockHash")
            self._looking.forget()
        return answer
