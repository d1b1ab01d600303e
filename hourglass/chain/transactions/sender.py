"""Sends one account's transactions, one nonce after another, and sees each through until it is mined.

send ─▶ simulate, price, next nonce ─▶ poll receipts ─────────────────────────────────────▶ Receipt
        results that arrive meanwhile go into one transaction
            ▲                                        │ every look_s, for the whole account
            │ the nonce went to somebody else        ▼
            └──────────────────── what is due about each nonce (nonces.py): again, more, cancel
"""

import asyncio
from collections.abc import Awaitable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from operator import attrgetter
from typing import Self, assert_never

from hourglass.chain.calls import Batch, Call, FeeQuote, Receipt, SigningAccount, SubmitPhaseResult
from hourglass.chain.config import ChainConfig
from hourglass.chain.endpoints.shared_reads import RecentRead
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.chain.transactions.batches import MOST_CALLS, brings, part_of
from hourglass.chain.transactions.broadcasting import Broadcaster
from hourglass.chain.transactions.nonces import (
    Abandoned,
    Mined,
    NonceTracker,
    Replaced,
    TrackedNonce,
)
from hourglass.chain.transactions.pricing import Cause
from hourglass.chain.transactions.receipt_polling import TransactionMonitor
from hourglass.chain.transactions.spending import Budget, Spending
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason

WEI_PER_ETHER = 10**18
CAPPED = (Reason.SPEND_CAPPED, Reason.STRANGERS_CAPPED)
PRICE_S = 0.5
"""How long a price serves: a base fee grows by an eighth in a block at the most, and offers double it."""

Sending = TrackedNonce | ChainError | None
"""What came of sending a call: the nonce that may bring it about, or why there is none. None: what an earlier run left
must end first."""


@dataclass(slots=True, eq=False)
class _Group:
    """Results that arrive while something else is being sent, and go together after it. None waits for company."""

    calls: list[Call] = field(default_factory=list)
    task: asyncio.Task[list[Sending]] = field(init=False)
    waiters: int = 0


@dataclass(slots=True)
class TransactionSender:
    """The only sender of its account in this process. What another program does with the same key is noticed.

    It keeps nothing on disk. What an earlier run left in the pool is waited for, and cancelled if it is stuck, before
    anything new is sent: it may be the same call.
    """

    chain: Chain
    account: SigningAccount
    _: KW_ONLY
    timeout_s: float = 120.0
    nonces: NonceTracker = field(default_factory=NonceTracker)
    """Knows what was sent with each nonce, and decides what is due about it."""
    spending: Spending = field(default_factory=Spending)
    """Limits what transactions may cost, and sums up what they have cost."""
    _broadcaster: Broadcaster = field(init=False)
    """Prices, signs and sends transactions, their replacements and cancellations."""
    _monitor: TransactionMonitor = field(init=False)
    """Reads receipts, and has done what is due."""
    _next: dict[Cause, _Group] = field(default_factory=dict, init=False)
    """The results for the next transaction. What creators and strangers have caused shares none: each is paid for,
    refused and cancelled alone."""
    _fees: RecentRead[FeeQuote] = field(init=False)
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock, init=False)
    """Held by whoever acts on the account's nonces."""

    def __post_init__(self) -> None:
        self._broadcaster = Broadcaster(self.chain, self.account, self.nonces, self.spending)
        self._monitor = TransactionMonitor(self._broadcaster, self._lock)
        self._fees = RecentRead(self.chain.fees, PRICE_S)

    @classmethod
    def from_config(
        cls,
        chain: Chain,
        account: SigningAccount,
        config: ChainConfig,
        strangers_ether_per_day: float | None = None,
    ) -> Self:
        """A sender with a node's limits."""
        return cls(
            chain,
            account,
            timeout_s=config.transaction_timeout_s,
            nonces=NonceTracker(patience_s=config.transaction_patience_s),
            spending=Spending(
                max_fee_gwei=config.max_fee_gwei,
                budget=Budget(_in_wei(config.budget_ether_per_day)),
                for_strangers=Budget(_in_wei(strangers_ether_per_day)),
            ),
        )

    @property
    def budget_left_wei(self) -> int | None:
        """What may still be spent today; None without a limit."""
        return self.spending.left_wei(self.nonces.reserved_wei())

    async def send(self, call: Call, cause: Cause = Cause.CREATOR) -> Receipt:
        """Simulate, send, wait.

        Raises RevertedError if the contract refuses it, before or after it was sent; ChainError(TRANSACTION_FAILED) if
        it was not mined in time, in which case it may be mined later, and sending it again waits for that; and
        ChainError(FEE_TOO_LOW | SPEND_CAPPED | STRANGERS_CAPPED | INSUFFICIENT_FUNDS) if it may not or cannot be paid
        for now.
        """
        try:
            async with asyncio.timeout(self.timeout_s):
                return await self._send(call, cause)
        except TimeoutError as error:
            told = f"It was not mined within {self.timeout_s:.0f} s, and may be yet. {self._monitor.obstacle}"
            raise ChainError(Reason.TRANSACTION_FAILED, told.rstrip()) from error

    async def _send(self, call: Call, cause: Cause) -> Receipt:
        while True:
            self.spending.require_room(cause)
            if isinstance(call, SubmitPhaseResult):
                tracked = await self._send_in_group(call, cause)
            else:
                async with self._lock:
                    (tracked,) = await self._send_together([call], cause)
            if isinstance(tracked, ChainError):
                if tracked.reason in CAPPED:
                    # What nobody waits for any longer holds a part of the budget until its nonce is used.
                    await self._monitor.look(self.nonces.end)
                raise tracked
            if tracked is None:
                await self._monitor.await_earlier_run()
                continue
            reported = tracked.reported
            tracked.waiters += 1
            try:
                outcome = await self._monitor.outcome(tracked)
            finally:
                tracked.waiters -= 1
            match outcome:
                case Mined(_, receipt) if receipt == reported and not call.is_single_use:
                    # It was never taken back: the endpoint was a block behind, and this is wanted once more.
                    await asyncio.sleep(self.nonces.look_s)
                case Mined(transaction, receipt) if brings(transaction.call, call):
                    tracked.reported = receipt
                    return await self._judged(call, part_of(receipt, transaction.call, call))
                case Mined() | Replaced():
                    # Simulated again, for it may be moot by now, and sent with the next nonce.
                    continue
                case Abandoned(refusal):
                    raise refusal
                case other:
                    assert_never(other)

    async def _judged(self, call: Call, receipt: Receipt) -> Receipt:
        """The receipt. Raises RevertedError if the call has failed."""
        if receipt.succeeded:
            return receipt
        detail = f"0x{receipt.tx_hash.hex()} reverted."
        refusal = RevertedError(Reason.TRANSACTION_REVERTED, "unknown", detail)
        if receipt.reverted:
            (told,) = receipt.reverted
            refusal = RevertedError(told.reason, told.error_name, told.detail)
        else:
            try:
                # Once more as a simulation: it tells the reason that a receipt does not.
                await self.chain.estimate_gas(call, self.account.address)
            except RevertedError as error:
                refusal = error
        refusal.was_mined = True
        raise refusal

    async def _send_in_group(self, call: Call, cause: Cause) -> Sending:
        """What comes of sending it with the next group. A group is given up with its last waiter."""
        group = self._next.get(cause)
        if group is None or len(group.calls) >= MOST_CALLS:
            group = self._next[cause] = _Group()
            group.task = asyncio.create_task(self._send_group(group, cause))
        if call not in group.calls:
            group.calls.append(call)
        index = group.calls.index(call)
        group.waiters += 1
        try:
            return (await asyncio.shield(group.task))[index]
        finally:
            group.waiters -= 1
            if not group.waiters:
                self._close(group, cause)
                group.task.cancel()

    async def _send_group(self, group: _Group, cause: Cause) -> list[Sending]:
        async with self._lock:
            self._close(group, cause)
            return await self._send_together(group.calls, cause)

    def _close(self, group: _Group, cause: Cause) -> None:
        if self._next.get(cause) is group:
            del self._next[cause]

    async def _send_together(self, calls: Sequence[Call], cause: Cause) -> list[Sending]:
        """What comes of sending each of these calls, in one transaction where they can share it. Raises ChainError if
        the account can't be looked at. Whoever calls holds the lock."""
        # Nonces are read each time: after a reorg a remembered one would leave a gap, and what was taken back would be
        # sent beside its repetition.
        (batch, simulated), quote, _ = await asyncio.gather(
            self._simulated_together(calls), self._fees.read(), self._monitor.read_nonces()
        )
        await self._monitor.settle()
        shared: Sending = None
        if batch is not None and not self.nonces.earlier_end:
            shared = await self._caught(self._broadcaster.send_new(batch, batch.gas, quote, cause))
            if isinstance(shared, ChainError) and shared.reason in CAPPED:
                # Some of them may still be paid for.
                batch, simulated = None, [await self._simulated(call) for call in calls]
        return [
            shared
            if batch is not None and brings(batch, call)
            else await self._caught(self._send_alone(call, gas, quote, cause))
            for call, gas in zip(calls, simulated, strict=True)
        ]

    async def _caught(self, sending: Awaitable[TrackedNonce | None]) -> Sending:
        """An error of one call does not affect the others."""
        try:
            return await sending
        except ChainError as error:
            self._fees.forget()
            if error.reason is Reason.INSUFFICIENT_FUNDS:
                error.detail = f"It is {self.account.address}. {error.detail}"
            return error

    async def _send_alone(
        self, call: Call, simulated: int | RevertedError, quote: FeeQuote, cause: Cause
    ) -> TrackedNonce | None:
        tracked = self.nonces.find(call)
        if tracked is not None:
            # Sent again with another nonce it could be mined twice.
            if not isinstance(tracked.outcome, Mined):
                if isinstance(simulated, RevertedError):
                    # By what is mined, or by its own transaction in the pool?
                    await self.chain.estimate_gas(call, self.account.address)
                tracked.outcome = None
                if cause is Cause.CREATOR:
                    tracked.cause = cause
                if not brings(tracked.call, call):
                    tracked.call = call
                self.nonces.look_at = loop_time()
            return tracked
        if self.nonces.earlier_end:
            await self.chain.estimate_gas(call, self.account.address)
            return None
        if isinstance(simulated, RevertedError):
            if self.nonces.defers(call, loop_time()):
                simulated.is_foretold = True
                raise simulated
            simulated = await self._broadcaster.estimate(call)
        just_mined = self.nonces.just_mined(call, loop_time())
        return just_mined or await self._broadcaster.send_new(call, simulated, quote, cause)

    async def _simulated_together(
        self, calls: Sequence[Call]
    ) -> tuple[Batch | None, list[int | RevertedError]]:
        """Those of them that can share a transaction, and what each of the others needs."""
        batch = None
        new = [
            call
            for call in calls
            if isinstance(call, SubmitPhaseResult)
            and self.nonces.find(call) is None
            and self.nonces.just_mined(call, loop_time()) is None
        ]
        if len(new) > 1:
            batch = await self.chain.batch(sorted(new, key=attrgetter("place")), self.account.address)
        alone = [call for call in calls if batch is None or not brings(batch, call)]
        found = iter(await asyncio.gather(*map(self._simulated, alone)))
        return batch, [
            batch.gas if batch is not None and brings(batch, call) else next(found) for call in calls
        ]

    async def _simulated(self, call: Call) -> int | RevertedError:
        """The gas that it needs after what is in the pool, if another aggregator may have sent it: then it need not be
        sent again."""
        after_pool = not isinstance(call, SubmitPhaseResult) or call.is_contested
        try:
            return await self._broadcaster.estimate(call, after_pool)
        except RevertedError as refusal:
            return refusal


def _in_wei(ether: float | None) -> int | None:
    return None if ether is None else int(ether * WEI_PER_ETHER)
