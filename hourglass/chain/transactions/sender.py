"""Sends one account's transactions in nonce order, and tracks each until it is mined.

Each call is simulated, priced, sent with the next nonce, and then polled for a receipt. Phase results that arrive while
another transaction is being sent are batched. A periodic check of the account's nonces (see `nonces.py`) resends,
replaces or cancels transactions. If another sender consumes a call's nonce, the call is sent again with a new nonce.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from operator import attrgetter
from typing import Self, assert_never

from hourglass.chain.calls import Batch, Call, FeeQuote, Receipt, SubmitPhaseResult
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.batches import MAX_BATCH_CALLS, includes_call, receipt_for_call
from hourglass.chain.transactions.broadcasting import Broadcaster
from hourglass.chain.transactions.nonces import (
    NonceAbandoned,
    NonceMined,
    NonceReplaced,
    NonceTracker,
    TrackedNonce,
)
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.receipt_polling import TransactionMonitor
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.spending import URGENT_MAX_FEE_GWEI, SpendingLimits
from hourglass.common.amounts import ETHER_DECIMALS, to_wei
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason

SPENDING_LIMIT_REASONS = (Reason.SPEND_CAPPED, Reason.STRANGERS_CAPPED)
FEE_QUOTE_TTL_S = 0.5
"""Seconds for which a fee quote is cached.

A slightly old quote is safe: the base fee grows by at most 12.5% per block, and transactions offer up to twice the
quoted base fee.
"""

SendResult = TrackedNonce | ChainError | None
"""The outcome of trying to send a call: the call's tracked nonce, or an error.

None means that the call was not sent, because transactions of a previous run are still pending.
"""


@dataclass(slots=True, eq=False)
class _PendingBatch:
    """Phase results that queue while another transaction is being sent, and are then batched.

    Batching adds no delay.
    """

    calls: list[Call] = field(default_factory=list)
    task: asyncio.Task[list[SendResult]] = field(init=False)
    waiters: int = 0


@dataclass(slots=True)
class TransactionSender:
    """Sends transactions for one account. Use only one sender per account in a process.

    The sender detects other programs that use the same key. It stores nothing on disk. Before sending anything new, it
    waits for a previous run's pending transactions and cancels stuck ones, because they may contain the same call.
    """

    chain: Chain
    account: SigningAccount
    _: KW_ONLY
    timeout_s: float = 120.0
    nonces: NonceTracker = field(default_factory=NonceTracker)
    """Tracks the transactions sent with each nonce, and decides when to resend them."""
    spending: SpendingLimits = field(default_factory=SpendingLimits)
    """Enforces spending limits and tracks the total cost."""
    _broadcaster: Broadcaster = field(init=False)
    """Prices, signs and sends transactions, their replacements and cancellations."""
    _monitor: TransactionMonitor = field(init=False)
    """Polls for receipts, and resends or cancels transactions when due."""
    _pending_batches: dict[TransactionCause, _PendingBatch] = field(default_factory=dict, init=False)
    """The results waiting for the next batch, grouped by who caused them. Results for the creator and for third parties
    have separate spending limits, so they never share a transaction.
    """
    _fees: CachedRead[FeeQuote] = field(init=False)
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock, init=False)
    """The lock that must be held to act on the account's nonces."""

    def __post_init__(self) -> None:
        self._broadcaster = Broadcaster(self.chain, self.account, self.nonces, self.spending)
        self._monitor = TransactionMonitor(self._broadcaster, self._lock)
        self._fees = CachedRead(self.chain.fees, FEE_QUOTE_TTL_S)

    @classmethod
    def from_config(
        cls,
        chain: Chain,
        account: SigningAccount,
        config: ChainConfig,
        strangers_ether_per_day: float | None = None,
    ) -> Self:
        """Create a sender with the timeouts and spending limits from a node's settings."""
        return cls(
            chain,
            account,
            timeout_s=config.transaction_timeout_s,
            nonces=NonceTracker(
                fee_bump_after_s=config.transaction_patience_s, is_private=bool(config.send_rpc_url)
            ),
            spending=SpendingLimits(
                max_fee_gwei=config.max_fee_gwei,
                urgent_max_fee_gwei=0 if "max_fee_gwei" in config.model_fields_set else URGENT_MAX_FEE_GWEI,
                budget=RollingBudget(_to_wei(config.budget_ether_per_day)),
                third_party_budget=RollingBudget(_to_wei(strangers_ether_per_day)),
            ),
        )

    @property
    def budget_left_wei(self) -> int | None:
        """The remaining 24-hour budget in wei, or None if there is no limit."""
        return self.spending.remaining_budget_wei(self.nonces.reserved_wei())

    async def quote_fees(self) -> FeeQuote:
        """Return the fees on which a transaction that is sent now would be based. Raises ChainError."""
        return await self._fees.read()

    async def send(self, call: Call, cause: TransactionCause = TransactionCause.CREATOR) -> Receipt:
        """Simulate a call, send it, and wait for its receipt.

        Raises:
            RevertedError: The call reverts, in simulation or on chain.
            ChainError: With reason TRANSACTION_FAILED if the transaction is not mined in time. It may still be mined,
                and sending the call again waits for the same transaction. With reason FEE_TOO_LOW, SPEND_CAPPED,
                STRANGERS_CAPPED or INSUFFICIENT_FUNDS if a limit or the balance prevents sending.
        """
        try:
            async with asyncio.timeout(self.timeout_s):
                return await self._send(call, cause)
        except TimeoutError as error:
            detail = (
                f"The transaction was not mined within {self.timeout_s:.0f} s, but may still be mined. "
                f"{self._monitor.last_error}"
            )
            raise ChainError(Reason.TRANSACTION_FAILED, detail.rstrip()) from error

    async def find_last_loss(self, call: Call) -> float | None:
        """Return the event loop time at which this call was last found to have wasted gas, or None.

        That is a revert on chain or a cancellation in a private mempool, even after `send` has failed. Raises
        ChainError.
        """
        if self.nonces.is_open(call):
            async with self._lock:
                await self._monitor.read_nonces()
                await self._monitor.resolve_consumed_nonces()
        return self.nonces.last_lost_at(call)

    async def finish_previous_run(self) -> None:
        """Wait until the account's pending transactions are mined or cancelled. Raises ChainError."""
        try:
            async with asyncio.timeout(self.timeout_s):
                async with self._lock:
                    await self._monitor.read_nonces()
                if self.nonces.nonce_after_previous_run:
                    await self._monitor.wait_for_previous_run_transactions()
        except TimeoutError as error:
            detail = f"Earlier transactions of {self.account.address} are still pending after {self.timeout_s:.0f} s."
            raise ChainError(Reason.TRANSACTION_FAILED, detail) from error

    async def check_inclusion(self) -> None:
        """Raise ChainError if a private mempool accepts transactions, but does not even mine a cancellation."""
        if (ignored := self.nonces.find_ignored_cancellation(loop_time())) is None:
            return
        # No caller may be waiting any more, and only a mined cancellation shows that the mempool has recovered.
        await self._monitor.check_nonces(ignored.nonce + 1)
        if self.nonces.find_ignored_cancellation(loop_time()) is ignored:
            error = ChainError(
                Reason.TRANSACTION_FAILED,
                f"The endpoint in `send_rpc_url` accepts the transactions of {self.account.address}, but has not "
                f"even got the cancellation of nonce {ignored.nonce} mined.",
            )
            error.advice = "Set a `send_rpc_url` that reaches more builders, or remove the setting."
            raise error

    async def _send(self, call: Call, cause: TransactionCause) -> Receipt:
        while True:
            # Anyone can keep the cooldown running with a call that is too large for the limit.
            if not call.is_urgent and call.overdraft_account is None:
                self.spending.require_third_party_cap_not_reached(cause)
            if isinstance(call, SubmitPhaseResult):
                tracked = await self._enqueue_for_batch(call, cause)
            else:
                async with self._lock:
                    (tracked,) = await self._send_batched([call], cause)
            if call.is_urgent and (tracked is None or _lacks_funds(tracked)):
                self.nonces.urgent_until = loop_time() + self.timeout_s
            if isinstance(tracked, ChainError):
                # A private mempool rejects a nonce that follows the transactions that it has dropped.
                may_be_gap = self.nonces.is_private and not isinstance(tracked, RevertedError)
                is_capped = tracked.reason in SPENDING_LIMIT_REASONS
                if may_be_gap or is_capped or (call.is_urgent and _lacks_funds(tracked)):
                    # Abandoned transactions reserve part of the budget and the balance until their nonces are
                    # consumed, so resolve them.
                    await self._monitor.check_nonces(self.nonces.open_nonce_limit)
                raise tracked
            if tracked is None:
                await self._monitor.wait_for_previous_run_transactions()
                continue
            reported = tracked.reported
            tracked.waiters += 1
            try:
                outcome = await self._monitor.wait_for_outcome(tracked)
            finally:
                tracked.waiters -= 1
            match outcome:
                case NonceMined(_, receipt) if receipt == reported and not call.is_single_use:
                    # There was no reorg, only a lagging endpoint. This receipt belongs to an earlier request, so send
                    # the call again.
                    await asyncio.sleep(self.nonces.poll_interval_s)
                case NonceMined(transaction, receipt) if includes_call(transaction.call, call):
                    tracked.reported = receipt
                    return await self._require_success(
                        call, receipt_for_call(receipt, transaction.call, call)
                    )
                case NonceMined() | NonceReplaced():
                    # Simulate again, because the call may no longer be needed, then send it with the next nonce.
                    continue
                case NonceAbandoned(refusal):
                    raise refusal
                case other:
                    assert_never(other)

    async def _require_success(self, call: Call, receipt: Receipt) -> Receipt:
        """Return the receipt if the call succeeded. Otherwise raise RevertedError with the revert reason."""
        if receipt.succeeded:
            return receipt
        detail = f"0x{receipt.tx_hash.hex()} reverted."
        refusal = RevertedError(Reason.TRANSACTION_REVERTED, "unknown", detail)
        if receipt.reverted:
            (reverted_call,) = receipt.reverted
            refusal = RevertedError(reverted_call.reason, reverted_call.error_name, reverted_call.detail)
        else:
            try:
                # Receipts contain no revert reason, so simulate the call again to get it.
                await self.chain.estimate_gas(call, self.account.address)
            except RevertedError as error:
                refusal = error
        refusal.was_mined = True
        raise refusal

    async def _enqueue_for_batch(self, call: Call, cause: TransactionCause) -> SendResult:
        """Add a call to the next batch and return the result of sending it.

        The batch is cancelled if all of its callers stop waiting.
        """
        group = self._pending_batches.get(cause)
        if group is None or len(group.calls) >= MAX_BATCH_CALLS:
            group = self._pending_batches[cause] = _PendingBatch()
            group.task = asyncio.create_task(self._send_pending_batch(group, cause))
        index = [*group.calls, call].index(call)
        if index == len(group.calls):
            group.calls.append(call)
        group.waiters += 1
        try:
            return (await asyncio.shield(group.task))[index]
        finally:
            group.waiters -= 1
            if not group.waiters:
                self._close_batch(group, cause)
                group.task.cancel()

    async def _send_pending_batch(self, group: _PendingBatch, cause: TransactionCause) -> list[SendResult]:
        async with self._lock:
            if _lacks_released_results(group.calls):
                await asyncio.sleep(0.001)  # They were released at the same time, and are about to join.
            self._close_batch(group, cause)
            return await self._send_batched(group.calls, cause)

    def _close_batch(self, group: _PendingBatch, cause: TransactionCause) -> None:
        if self._pending_batches.get(cause) is group:
            del self._pending_batches[cause]

    async def _send_batched(self, calls: Sequence[Call], cause: TransactionCause) -> list[SendResult]:
        """Send the calls, batched where possible, and return the result for each. The caller must hold the lock.

        Raises ChainError if the account's nonces cannot be read.
        """
        # Read the nonces every time. After a reorg, a cached nonce would leave a gap, and a reorged call could be sent
        # twice.
        (batch, simulated), quote, _ = await asyncio.gather(
            self._simulate_batch(calls), self._fees.read(), self._monitor.read_nonces()
        )
        await self._monitor.resolve_consumed_nonces()
        shared: SendResult = None
        if batch is not None and not self.nonces.nonce_after_previous_run:
            shared = await self._capture_error(
                self._broadcaster.send_with_new_nonce(batch, batch.gas, quote, cause)
            )
            if isinstance(shared, ChainError) and shared.reason in SPENDING_LIMIT_REASONS:
                # The batch exceeds a spending limit, but individual calls may not.
                batch = None
                simulated = [await self._simulate(call) for call in calls]
        return [
            shared
            if batch is not None and includes_call(batch, call)
            else await self._capture_error(self._send_unbatched(call, gas, quote, cause))
            for call, gas in zip(calls, simulated, strict=True)
        ]

    async def _capture_error(self, sending: Awaitable[TrackedNonce | None]) -> SendResult:
        """Await a send and return any ChainError as a value, so that one failed call does not affect the others."""
        try:
            return await sending
        except ChainError as error:
            self._fees.invalidate()
            if error.reason is Reason.INSUFFICIENT_FUNDS:
                error.detail = f"The account is {self.account.address}. {error.detail}"
            return error

    async def _send_unbatched(
        self, call: Call, simulated: int | RevertedError, quote: FeeQuote, cause: TransactionCause
    ) -> TrackedNonce | None:
        tracked = self.nonces.find(call)
        if tracked is not None:
            # Reuse the nonce, because with another nonce the call could be mined twice.
            if not isinstance(tracked.outcome, NonceMined):
                if isinstance(simulated, RevertedError):
                    # Check against mined state, because the revert may be caused by the call's own pending transaction.
                    await self.chain.estimate_gas(call, self.account.address)
                tracked.outcome = None
                if cause is TransactionCause.CREATOR:
                    tracked.cause = cause
                # Taking back a private cancellation would begin its wait again. The call follows with a new nonce.
                if not includes_call(tracked.call, call) and tracked.cancelled_at is None:
                    tracked.call = call
                self.nonces.next_poll_at = loop_time()
            return tracked
        if self.nonces.nonce_after_previous_run:
            await self.chain.estimate_gas(call, self.account.address)
            return None
        if isinstance(simulated, RevertedError):
            if self.nonces.should_defer(call, loop_time()):
                simulated.is_foretold = True
                raise simulated
            simulated = await self._broadcaster.estimate(call)
        just_mined = self.nonces.find_recently_mined(call, loop_time())
        return just_mined or await self._broadcaster.send_with_new_nonce(call, simulated, quote, cause)

    async def _simulate_batch(self, calls: Sequence[Call]) -> tuple[Batch | None, list[int | RevertedError]]:
        """Simulate the calls. Return a batch of those that can share a transaction, and each call's gas or revert."""
        batch = None
        new = [
            call
            for call in calls
            if isinstance(call, SubmitPhaseResult)
            and self.nonces.find(call) is None
            and self.nonces.find_recently_mined(call, loop_time()) is None
        ]
        if len(new) > 1:
            batch = await self.chain.build_batch(sorted(new, key=attrgetter("place")), self.account.address)
        shared = [batch.gas if batch is not None and includes_call(batch, call) else None for call in calls]
        alone = [call for call, gas in zip(calls, shared, strict=True) if gas is None]
        simulated = iter(await asyncio.gather(*map(self._simulate, alone)))
        return batch, [next(simulated) if gas is None else gas for gas in shared]

    async def _simulate(self, call: Call) -> int | RevertedError:
        """Simulate a call, and return its gas estimate or its revert error.

        The simulation normally runs after the pending transactions, to detect that another aggregator has already sent
        the call. A result that no other aggregator can have submitted is simulated on the latest block.
        """
        after_pool = not isinstance(call, SubmitPhaseResult) or call.is_contested
        try:
            return await self._broadcaster.estimate(call, after_pool)
        except RevertedError as refusal:
            return refusal


def _lacks_released_results(calls: Sequence[Call]) -> bool:
    """Return True if results that belong before or after these calls are missing from them."""
    results = [call for call in calls if isinstance(call, SubmitPhaseResult)]
    if not results:
        return False
    return all(result.place for result in results) or max(results, key=attrgetter("place")).is_followed


def _lacks_funds(result: SendResult) -> bool:
    """Return True for a rejection that pending transactions can cause, by tying up the balance or a budget."""
    reasons = Reason.INSUFFICIENT_FUNDS, *SPENDING_LIMIT_REASONS
    return isinstance(result, ChainError) and result.reason in reasons


def _to_wei(ether: float | None) -> int | None:
    return None if ether is None else to_wei(ether, ETHER_DECIMALS)
