"""Learns what became of one account's transactions, and has done what is due about each nonce."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.endpoints.shared_reads import JointReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.broadcasting import Broadcaster
from hourglass.chain.transactions.nonces import NonceAction, Outcome, TrackedNonce
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason

RECEIPT_POLL_S = 0.004
RECEIPT_POLL_GROWTH = 1.5

log = Logger()


@dataclass(slots=True)
class TransactionMonitor:
    """Looks at the whole account every `look_s`, while anybody waits."""

    broadcaster: Broadcaster
    lock: asyncio.Lock
    """Held by whoever acts on the account's nonces."""
    obstacle: str = field(default="", init=False)
    """What kept the latest look from doing what was due."""
    _mining_s: float = field(default=0.0, init=False)
    """How long the latest transaction took until it was seen to be mined."""
    _reading: JointReads[int, None] = field(default_factory=JointReads, init=False)
    """Receipts, by nonce."""

    async def outcome(self, tracked: TrackedNonce) -> Outcome:
        """Returns when it is known what came of this nonce's call."""
        nonces = self.broadcaster.nonces
        # Most take as long as the one before: to ask much earlier is in vain.
        pause = max(RECEIPT_POLL_S, min(self._mining_s, nonces.look_s) / 4)
        while True:
            # Later the look at the account tells when there is a receipt: many that wait for a block would use up an
            # endpoint's rate limit if each of them asked.
            if tracked.outcome is None and pause < nonces.look_s:
                try:
                    # Those whose results share a transaction share its receipt.
                    await self._reading.read(tracked.nonce, partial(self._read_receipts, tracked))
                except ChainError as error:
                    # The transaction is under way whether the endpoint answers or not.
                    self.obstacle = str(error)
            if tracked.outcome is None:
                await self.look()
            if tracked.outcome is not None:
                return tracked.outcome
            await asyncio.sleep(pause)
            pause = min(pause * RECEIPT_POLL_GROWTH, nonces.look_s)

    async def await_earlier_run(self) -> None:
        """Returns when all that an earlier run left is mined or cancelled."""
        nonces, account = self.broadcaster.nonces, self.broadcaster.account
        log.info("transactions of an earlier run are under way", account=str(account.address))
        while nonces.earlier_end:
            await self.look(nonces.earlier_end)
            if nonces.earlier_end:
                await asyncio.sleep(nonces.look_s)

    async def look(self, awaited_below: int = 0) -> None:
        """Do what is due about every nonce, unless somebody has just looked."""
        nonces = self.broadcaster.nonces
        if loop_time() < nonces.look_at:
            return
        async with self.lock:
            if loop_time() < nonces.look_at:
                return
            self.obstacle = ""
            try:
                await self.read_nonces()
                await self._act(nonces.due(loop_time(), awaited_below))
            except ChainError as error:
                self.obstacle = str(error)
            finally:
                nonces.look_at = loop_time() + nonces.look_s

    async def read_nonces(self) -> None:
        """Ask the chain for the account's nonces. Raises ChainError also if its answer makes no sense."""
        chain, address = self.broadcaster.chain, self.broadcaster.account.address
        mined, pending = await asyncio.gather(chain.mined_nonce(address), chain.next_nonce(address))
        if not self.broadcaster.nonces.observe(mined, pending, loop_time()):
            detail = f"{mined} nonces of {address} are said to be mined and {pending} to be used: it was otherwise."
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail)

    async def settle(self) -> None:
        """Learn what became of used nonces that nobody waits for: each holds a part of the budget."""
        due = self.broadcaster.nonces.due(loop_time())
        used = (NonceAction.USED, NonceAction.SETTLED)
        await self._act(
            [(tracked, action) for tracked, action in due if action in used and not tracked.waiters]
        )

    async def _act(self, due: Sequence[tuple[TrackedNonce, NonceAction]]) -> None:
        """An error about one nonce does not affect the others."""
        for tracked, action in due:
            try:
                if action in (NonceAction.MISSING, NonceAction.STUCK):
                    await self.broadcaster.send_again(tracked, action)
                    continue
                await self.broadcaster.learn_hashes(tracked)
                await self._read_receipts(tracked)
                if action is NonceAction.SETTLED and not tracked.is_over:
                    log.warning("a nonce was used by somebody else", nonce=tracked.nonce)
                    self.broadcaster.nonces.mark_replaced(tracked)
            except ChainError as error:
                self.obstacle = str(error)

    async def _read_receipts(self, tracked: TrackedNonce) -> None:
        """Take note if one of its transactions is mined. Raises ChainError."""
        for transaction in reversed(tracked.transactions):
            if transaction.tx_hash is None:
                continue
            receipt = await self.broadcaster.chain.receipt(transaction.tx_hash)
            if receipt is not None and not tracked.is_over:
                if not tracked.is_counted:
                    self._mining_s = loop_time() - tracked.sent_at
                self.broadcaster.spending.count(tracked, transaction, receipt)
                self.broadcaster.nonces.mark_mined(tracked, transaction, receipt, loop_time())
            if tracked.is_over:
                return
