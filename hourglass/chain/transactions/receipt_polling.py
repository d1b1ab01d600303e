"""Polls for the receipts of one account's transactions, and resends, replaces or cancels them as needed."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial

from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.broadcasting import Broadcaster
from hourglass.chain.transactions.nonces import NonceAction, Outcome, TrackedNonce
from hourglass.common.logger import Logger
from hourglass.errors import ChainError
from hourglass.reasons import Reason

RECEIPT_POLL_S = 0.004
RECEIPT_POLL_GROWTH = 1.5
SLOT_MARGIN_S = 0.1

log = Logger()


@dataclass(slots=True)
class TransactionMonitor:
    """Checks the account's nonces at the tracker's poll interval while any caller is waiting for a transaction."""

    broadcaster: Broadcaster
    lock: asyncio.Lock
    """The lock that must be held to act on the account's nonces."""
    last_error: str = field(default="", init=False)
    """The last error that prevented a nonce check or action, for use in timeout messages."""
    _mining_s: float = field(default=0.0, init=False)
    """Seconds from sending the most recent transaction until its receipt was seen."""
    _polls: CoalescedReads[int, None] = field(default_factory=CoalescedReads, init=False)
    """The running polling loops, by the `id` of their `TrackedNonce`."""

    async def wait_for_outcome(self, tracked: TrackedNonce) -> Outcome:
        """Wait for the outcome of a nonce's call and return it. The callers of one batch share a polling loop."""
        while tracked.outcome is None:
            await self._polls.read(id(tracked), partial(self._poll_until_outcome, tracked))
        return tracked.outcome

    async def _poll_until_outcome(self, tracked: TrackedNonce) -> None:
        nonces = self.broadcaster.nonces
        followed = (self.broadcaster.chain.head_notifier or HeadNotifier()).followed
        unmined_at = None
        # Most transactions take about as long as the previous one, so polling much earlier wastes requests.
        delay = max(RECEIPT_POLL_S, min(self._mining_s, nonces.poll_interval_s) / 4)
        if delay > RECEIPT_POLL_S:
            await asyncio.sleep(max(0.0, tracked.sent_at + delay - loop_time()))
        while True:
            # Poll for the receipt only at first, then rely on the shared nonce check. Many nonces polling separately
            # would exhaust the endpoint's rate limit.
            is_early = unmined_at is not None and followed.head == unmined_at
            if tracked.outcome is None and delay < nonces.poll_interval_s and not is_early:
                unmined_at = unmined_at or followed.head
                try:
                    await self._read_receipts(tracked)
                except ChainError as error:
                    # Keep waiting, because the transaction is in flight even if the endpoint fails.
                    self.last_error = str(error)
            if tracked.outcome is None:
                await self.check_nonces()
            if tracked.outcome is not None:
                return
            if is_early and nonces.mined <= tracked.nonce < nonces.pending:
                # The mempool has the transaction, and nothing can change before the next slot.
                await asyncio.sleep(followed.until - loop_time() + SLOT_MARGIN_S)
                delay = nonces.poll_interval_s / 4
                continue
            await asyncio.sleep(delay)
            delay = min(delay * RECEIPT_POLL_GROWTH, nonces.poll_interval_s)

    async def wait_for_previous_run_transactions(self) -> None:
        """Wait until all pending transactions of a previous run are mined or cancelled."""
        nonces = self.broadcaster.nonces
        account = self.broadcaster.account
        log.info("transactions of an earlier run are under way", account=str(account.address))
        while nonces.nonce_after_previous_run:
            await self.check_nonces(nonces.nonce_after_previous_run)
            if nonces.nonce_after_previous_run:
                await asyncio.sleep(nonces.poll_interval_s)

    async def check_nonces(self, awaited_below: int = 0) -> None:
        """Read the account's nonces and take any action that is due, unless the last check was too recent."""
        nonces = self.broadcaster.nonces
        if loop_time() < nonces.next_poll_at:
            return
        async with self.lock:
            if loop_time() < nonces.next_poll_at:
                return
            self.last_error = ""
            try:
                await self.read_nonces()
                await self._perform_nonce_actions(nonces.nonces_needing_action(loop_time(), awaited_below))
            except ChainError as error:
                self.last_error = str(error)
            finally:
                nonces.next_poll_at = loop_time() + nonces.poll_interval_s

    async def read_nonces(self) -> None:
        """Read the account's mined and pending nonces.

        Raises ChainError if the request fails or they are implausible.
        """
        chain = self.broadcaster.chain
        address = self.broadcaster.account.address
        mined, pending = await asyncio.gather(chain.mined_nonce(address), chain.next_nonce(address))
        if not self.broadcaster.nonces.record_account_nonces(mined, pending, loop_time()):
            detail = (
                f"The endpoint reports implausible nonces for {address}: {mined} mined and {pending} including "
                "pending transactions."
            )
            raise ChainError(Reason.CHAIN_UNREACHABLE, detail)

    async def resolve_consumed_nonces(self) -> None:
        """Find out the outcome of used nonces that no caller is waiting for. This frees the budget reserved for their
        gas.
        """
        due = self.broadcaster.nonces.nonces_needing_action(loop_time())
        used = (NonceAction.USED, NonceAction.SETTLED)
        await self._perform_nonce_actions(
            [(tracked, action) for tracked, action in due if action in used and not tracked.waiters]
        )

    async def _perform_nonce_actions(self, due: Sequence[tuple[TrackedNonce, NonceAction]]) -> None:
        """Take the due action for each nonce. An error for one nonce does not affect the others."""
        for tracked, action in due:
            try:
                if action in (NonceAction.MISSING, NonceAction.STUCK):
                    await self.broadcaster.resend(tracked, action)
                    continue
                # Known hashes come first, because recovering the others needs the endpoint that sends.
                await self._read_receipts(tracked)
                if not tracked.is_consumed and any(sent.tx_hash is None for sent in tracked.transactions):
                    await self.broadcaster.recover_hashes(tracked)
                    await self._read_receipts(tracked)
                if action is NonceAction.SETTLED and not tracked.is_consumed:
                    log.warning("a nonce was used by somebody else", nonce=tracked.nonce)
                    self.broadcaster.nonces.mark_replaced(tracked)
            except ChainError as error:
                self.last_error = str(error)

    async def _read_receipts(self, tracked: TrackedNonce) -> None:
        """Fetch the receipts of a nonce's transactions, and record the one that was mined. Raises ChainError."""
        for transaction in reversed(tracked.transactions):
            if transaction.tx_hash is None:
                continue
            receipt = await self.broadcaster.chain.receipt(transaction.tx_hash)
            if receipt is not None and not tracked.is_consumed:
                if not tracked.is_counted:
                    self._mining_s = loop_time() - tracked.sent_at
                self.broadcaster.spending.record_cost(tracked, transaction, receipt)
                self.broadcaster.nonces.mark_mined(tracked, transaction, receipt, loop_time())
            if tracked.is_consumed:
                return
