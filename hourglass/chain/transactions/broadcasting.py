"""Prices, signs and sends what belongs to one nonce: a call, the same for more, or a cancellation."""

from contextlib import suppress
from dataclasses import dataclass, replace

from hourglass.chain.calls import Batch, Call, CallContract, FeeQuote, SigningAccount
from hourglass.chain.contract_errors import DECIDED
from hourglass.chain.endpoints.provider_errors import least_tip_wei
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.chain.transactions.nonces import (
    Abandoned,
    NonceAction,
    NonceTracker,
    SentTransaction,
    TrackedNonce,
)
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import Cause, as_refunded, bumped, outbidding, plan, worst_cost
from hourglass.chain.transactions.spending import WEI_PER_GWEI, Spending
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import UNANSWERED, Reason
from hourglass.workflow.identifiers import TxHash

MAX_SKIPPED = 16
"""Nonces in a row that turn out to be taken, before a call is given up: more means that an endpoint talks nonsense."""

log = Logger()


@dataclass(slots=True)
class Broadcaster:
    """Only one task at a time uses it: the one that holds the account's lock."""

    chain: Chain
    account: SigningAccount
    nonces: NonceTracker
    spending: Spending

    async def estimate(self, call: Call, after_pool: bool = False) -> int:
        """The gas that a transaction must offer. Raises RevertedError if the contract would refuse the call, or all
        calls of a batch."""
        if isinstance(call, Batch):
            for one in call.calls[:-1]:
                with suppress(RevertedError):
                    await self.estimate(one, after_pool)
                    return call.gas
            await self.estimate(call.calls[-1], after_pool)
            return call.gas
        used = await self.chain.estimate_gas(call, self.account.address, after_pool=after_pool)
        return max(used, call.min_gas)

    async def send_new(self, call: Call, gas: int, quote: FeeQuote, cause: Cause) -> TrackedNonce:
        """Send a call with the next nonce. Raises ChainError if it may not cost so much, or no endpoint takes it."""
        if call.is_reimbursable:
            quote = as_refunded(quote)
        for _ in range(MAX_SKIPPED):
            offer = plan(self.nonces.next, gas, quote, self.spending.max_fee_wei)
            self.spending.require_new(call, cause, quote, worst_cost(offer), self.nonces)
            tracked = self.nonces.open_next(call, cause, loop_time())
            try:
                await self._send(tracked, call, offer)
            except ChainError as error:
                if not tracked.transactions:
                    self.nonces.free(tracked)
                least = least_tip_wei(error.detail)
                if offer.max_priority_fee_per_gas_wei < least <= self.spending.max_fee_wei:
                    # An endpoint may advise less than its own pool takes.
                    quote = replace(quote, priority_fee_wei=least)
                    continue
                if error.reason not in (Reason.NONCE_USED, Reason.REPLACEMENT_UNDERPRICED):
                    raise
                # Another program was faster, or the endpoint does not know the account's latest transaction.
                self.nonces.pending = tracked.nonce + 1
            else:
                if len(self.nonces.open) == 1:
                    # Most are mined before anything could be due.
                    self.nonces.look_at = loop_time() + self.nonces.look_s
                return tracked
        raise ChainError(
            Reason.NONCE_USED, f"{MAX_SKIPPED} nonces up to {self.nonces.pending - 1} are refused."
        )

    async def send_again(self, tracked: TrackedNonce, due: NonceAction) -> None:
        """Send what the nonce is for once more, for a higher price if the last one was not taken up.

        A call that became pointless is abandoned instead: the next look cancels it if anybody waits behind it.
        """
        call, gas = tracked.call, await self._gas_for(tracked)
        if gas is None:
            return
        quote = await self.chain.fees()
        last = tracked.transactions[-1] if tracked.transactions else None
        if (
            due is NonceAction.MISSING
            and last is not None
            and last.call == call
            and last.plan.max_fee_per_gas_wei >= quote.base_fee_wei
        ):
            log.info("a transaction was dropped and is sent again", nonce=tracked.nonce)
            await self._send(tracked, call, last.plan)
            return
        before, most = tracked.last_plan, self.spending.max_fee_wei
        raised = outbidding if tracked.is_outbid else bumped
        offer = raised(before, gas, quote, most) if before else plan(tracked.nonce, gas, quote, most)
        if offer is None:
            tracked.since = loop_time()
            if last is not None:
                # Where another's waits with this nonce, nobody can tell whether the pool has ours.
                await self._send(tracked, last.call, last.plan)
            detail = f"It is offered at {self.spending.max_fee_gwei:g} gwei already."
            raise ChainError(Reason.FEE_TOO_LOW, detail)
        more = max(0, worst_cost(offer) - tracked.reserved_wei)
        self.spending.require(quote, more, self.nonces.reserved_wei())
        if call is not None:
            try:
                self.spending.require_for(tracked.cause, more, self.nonces.reserved_wei(for_strangers=True))
            except ChainError as refusal:
                tracked.call, tracked.outcome = None, Abandoned(refusal)
                return
        log.info(
            "a nonce is cancelled" if call is None else "a transaction is replaced",
            nonce=tracked.nonce,
            max_fee_gwei=offer.max_fee_per_gas_wei / WEI_PER_GWEI,
        )
        await self._send(tracked, call, offer)

    async def _gas_for(self, tracked: TrackedNonce) -> int | None:
        """The gas for what the nonce is for. None if the contract would refuse it by now."""
        try:
            return await self.estimate(tracked.call or self._cancellation)
        except RevertedError as refusal:
            if tracked.call is None:
                raise
            # A later nonce's call may build on an earlier one's, but nothing takes back what is decided.
            is_for_good = tracked.nonce == self.nonces.mined or refusal.reason in DECIDED
            # One that was just mined refuses itself.
            if is_for_good and await self.chain.mined_nonce(self.account.address) <= tracked.nonce:
                log.info("a transaction is pointless by now", nonce=tracked.nonce, reason=refusal.reason.code)
                tracked.call, tracked.outcome = None, Abandoned(refusal)
            return None

    async def learn_hashes(self, tracked: TrackedNonce) -> None:
        """Send again what has no hash yet, since sending was interrupted: the same transaction has the same hash.
        Raises ChainError if that cannot be done now."""
        for one in tracked.transactions:
            if one.tx_hash is None:
                try:
                    one.tx_hash = await self._sign_and_send(one.call, one.plan)
                except ChainError as error:
                    if error.reason in UNANSWERED | {Reason.SIGNER_UNREACHABLE}:
                        raise

    async def _send(self, tracked: TrackedNonce, call: Call | None, offer: TransactionPlan) -> None:
        """Send one transaction, and keep it on record unless an endpoint has said no."""
        known = next((one for one in tracked.transactions if (one.call, one.plan) == (call, offer)), None)
        transaction = known or SentTransaction(call, offer)
        if known is None:
            tracked.transactions.append(transaction)
            tracked.since = loop_time()
        tracked.last_plan, tracked.is_outbid = offer, False
        try:
            tx_hash = await self._sign_and_send(call, offer)
        except ChainError as error:
            if error.reason in UNANSWERED:
                # It may have been taken all the same.
                raise
            if error.reason is Reason.REPLACEMENT_UNDERPRICED:
                if known is not None:
                    return  # The pool has it, with another signature.
                tracked.is_outbid = True
            if known is None:
                tracked.transactions.remove(transaction)
            raise
        if transaction.tx_hash not in (None, tx_hash):
            # Some keepers of keys never sign the same twice, and another pool may still have the one before.
            transaction = replace(transaction)
            tracked.transactions.append(transaction)
        transaction.tx_hash = tx_hash
        tracked.sent_at = loop_time()

    async def _sign_and_send(self, call: Call | None, offer: TransactionPlan) -> TxHash:
        return await self.chain.send(call or self._cancellation, offer, self.account)

    @property
    def _cancellation(self) -> Call:
        """It uses up a nonce and does nothing else."""
        return CallContract(self.account.address, b"")
