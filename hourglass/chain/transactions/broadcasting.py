"""Prices, signs and broadcasts the transactions for a nonce: the original, replacements and cancellations."""

from contextlib import suppress
from dataclasses import dataclass, replace

from hourglass.chain.calls import Batch, Call, CallContract, FeeQuote, SubmitPhaseResult
from hourglass.chain.endpoints.provider_errors import parse_min_tip_wei
from hourglass.chain.endpoints.rpc import NotSentError
from hourglass.chain.gas_limits import CREDIT_GAS
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Chain
from hourglass.chain.reverts.contract_errors import FINAL_REASONS
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.nonces import (
    PRIVATE_PATIENCE,
    NonceAction,
    NonceTracker,
    SentTransaction,
    TrackedNonce,
)
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.chain.transactions.pricing import (
    TransactionCause,
    bump_fees,
    cap_tip_to_refund,
    max_cost_wei,
    outbid_fees,
    plan_transaction,
)
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.common.amounts import WEI_PER_GWEI, format_gwei
from hourglass.common.logger import Logger
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import RETRYABLE_RPC_REASONS, Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, TxHash

MAX_SKIPPED_NONCES = 16
"""Maximum number of nonces to try for one call when the endpoint keeps rejecting them. More rejections indicate a
faulty endpoint.
"""
UNAFFORDABLE_REASONS = (Reason.INSUFFICIENT_FUNDS, Reason.FEE_CAPPED, Reason.SPEND_CAPPED)
"""The errors that reject a transaction for its maximum cost. A cancellation needs less gas, so it may still pass."""

log = Logger()


def _plan_higher_fees(
    tracked: TrackedNonce, gas: int, quote: FeeQuote, max_fee: int
) -> TransactionPlan | None:
    """Return the fees of a nonce's next transaction, or None if `max_fee` allows no replacement."""
    if tracked.last_plan is None:
        return plan_transaction(tracked.nonce, gas, quote, max_fee)
    raise_fees = outbid_fees if tracked.is_outbid else bump_fees
    return raise_fees(tracked.last_plan, gas, quote, max_fee)


@dataclass(slots=True)
class Broadcaster:
    """Broadcasts one account's transactions. Callers must hold the account's lock when sending."""

    chain: Chain
    account: SigningAccount
    nonces: NonceTracker
    spending: SpendingLimits

    async def estimate(self, call: Call, after_pool: bool = False) -> int:
        """Estimate the gas for a call. Raises RevertedError if the call, or every call in a batch, would revert."""
        if isinstance(call, Batch):
            for inner_call in call.calls[:-1]:
                with suppress(RevertedError):
                    await self.estimate(inner_call, after_pool)
                    return call.gas
            await self.estimate(call.calls[-1], after_pool)
            return call.gas
        used = await self.chain.estimate_gas(call, self.account.address, after_pool=after_pool)
        if call.is_credited:
            used += CREDIT_GAS + await self.chain.new_storage_slot_gas()
        return max(used, call.min_gas)

    async def send_with_new_nonce(
        self, call: Call, gas: int, quote: FeeQuote, cause: TransactionCause
    ) -> TrackedNonce:
        """Send a call with the next nonce. Raises ChainError if it exceeds a spending limit or is rejected."""
        if call.is_tip_capped:
            quote = cap_tip_to_refund(quote)
        max_fee = self.spending.fee_cap_wei(call.is_urgent)
        for _ in range(MAX_SKIPPED_NONCES):
            fee_plan = plan_transaction(self.nonces.next_nonce, gas, quote, max_fee)
            self.spending.require_budget_for_new_transaction(
                call, cause, quote, max_cost_wei(fee_plan), self.nonces
            )
            tracked = self.nonces.allocate_nonce(call, cause, loop_time())
            try:
                await self._send(tracked, call, fee_plan)
            except ChainError as error:
                if not tracked.transactions:
                    self.nonces.release_nonce(tracked)
                elif self.nonces.is_private:
                    return tracked  # The endpoint did not respond, and may have the transaction.
                min_tip = parse_min_tip_wei(error.detail)
                if fee_plan.max_priority_fee_per_gas_wei < min_tip <= max_fee:
                    # An endpoint may suggest a lower priority fee than its own mempool accepts.
                    quote = replace(quote, priority_fee_wei=min_tip)
                    continue
                if error.reason not in (Reason.NONCE_USED, Reason.REPLACEMENT_UNDERPRICED):
                    raise
                # Another program used the nonce first, or the endpoint has not seen the account's latest transaction.
                self.nonces.pending = tracked.nonce + 1
            else:
                if len(self.nonces.open) == 1:
                    # Delay the first nonce check, because most transactions are mined before any action is needed.
                    self.nonces.next_poll_at = loop_time() + self.nonces.poll_interval_s
                return tracked
        raise ChainError(
            Reason.NONCE_USED,
            f"The endpoint rejected {MAX_SKIPPED_NONCES} consecutive nonces, up to {self.nonces.pending - 1}.",
        )

    async def resend(self, tracked: TrackedNonce, due: NonceAction) -> None:
        """Resend a nonce's transaction if it was dropped, or replace it with higher fees if it is stuck.

        A call that would now revert is abandoned instead, as is one that blocks other calls and cannot afford the base
        fee. A later check cancels the nonce if it blocks other transactions.
        """
        if self.nonces.is_private and tracked.nonce == self.nonces.mined:
            self._abandon_if_never_included(tracked)
        call = tracked.call
        gas = await self._estimate_resend_gas(tracked)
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
            if not self.nonces.is_private:
                log.info("a transaction was dropped and is sent again", nonce=tracked.nonce)
            await self._send(tracked, call, last.plan)
            return
        if last is not None and self._is_fee_raise_useless(tracked, last, quote):
            tracked.since = loop_time()
            await self._send(tracked, None, last.plan)
            return
        await self._raise_fees(tracked, call, gas, quote)

    async def _raise_fees(self, tracked: TrackedNonce, call: Call | None, gas: int, quote: FeeQuote) -> None:
        """Replace the nonce's last transaction, or send its first. Raises ChainError if a limit prevents that."""
        last = tracked.transactions[-1] if tracked.transactions else None
        is_urgent = tracked.nonce <= self.nonces.urgent_nonce(loop_time())
        max_fee = self.spending.fee_cap_wei(is_urgent)
        fee_plan = _plan_higher_fees(tracked, gas, quote, max_fee)
        if fee_plan is None:
            await self._resend_at_fee_cap(tracked, call, last)
            detail = f"The transaction's fee is already at the limit of {format_gwei(max_fee)}."
            raise ChainError(Reason.FEE_TOO_LOW, detail)
        if last is not None and call is not None and last.call == call and not call.is_single_use:
            # Only the first estimate covers the pending transactions. A new one would include this call among them.
            fee_plan = replace(fee_plan, gas_limit=max(fee_plan.gas_limit, last.plan.gas_limit))
        try:
            await self._replace(tracked, call, fee_plan, quote, is_urgent)
        except ChainError as error:
            if call is None or error.reason not in UNAFFORDABLE_REASONS:
                raise
            is_priced_out = last is not None and last.plan.max_fee_per_gas_wei < quote.base_fee_wei
            if not (is_priced_out and self.nonces.is_blocking(tracked, loop_time())):
                raise
            log.warning("a stuck call is abandoned", nonce=tracked.nonce, reason=error.reason.code)
            tracked.abandon(error)

    async def _resend_at_fee_cap(
        self, tracked: TrackedNonce, call: Call | None, last: SentTransaction | None
    ) -> None:
        """Resend at the same fees: if another transaction has the same nonce, the mempool may lack this one."""
        tracked.since = loop_time()
        if last is None:
            return
        # A private mempool never mines a reverting call, so only a cancellation can free the nonce.
        must_cancel = self.nonces.is_private and call is None
        await self._send(tracked, None if must_cancel else last.call, last.plan)

    def _abandon_if_never_included(self, tracked: TrackedNonce) -> None:
        """Abandon a call that passes simulation, but that builders reject. It would block all later nonces."""
        limit_s = self.nonces.private_patience_s(tracked, loop_time())
        if tracked.next_since is None:
            tracked.next_since = loop_time()
        if tracked.call is not None and loop_time() - tracked.next_since >= limit_s:
            detail = f"The endpoint in `send_rpc_url` did not get the transaction mined in {limit_s:g} s."
            tracked.abandon(ChainError(Reason.TRANSACTION_FAILED, detail))

    def _is_fee_raise_useless(self, tracked: TrackedNonce, last: SentTransaction, quote: FeeQuote) -> bool:
        """Return True for a private cancellation that pays the market's fees, but is unmined after many raises."""
        tip_wei = quote.priority_fee_wei
        return (
            self.nonces.is_private
            and last.call is None
            and len({sent.plan for sent in tracked.transactions}) > PRIVATE_PATIENCE
            and last.plan.max_priority_fee_per_gas_wei >= tip_wei
            and last.plan.max_fee_per_gas_wei >= quote.base_fee_wei + tip_wei
        )

    async def _replace(
        self,
        tracked: TrackedNonce,
        call: Call | None,
        fee_plan: TransactionPlan,
        quote: FeeQuote,
        is_urgent: bool,
    ) -> None:
        """Send a replacement or a cancellation within the spending limits. Raises ChainError."""
        extra_wei = max(0, max_cost_wei(fee_plan) - tracked.reserved_wei)
        self.spending.require_within_limits(quote, extra_wei, self.nonces.reserved_wei(), is_urgent=is_urgent)
        if call is not None:
            try:
                self.spending.require_third_party_budget(call, tracked.cause, extra_wei, self.nonces)
            except ChainError as refusal:
                tracked.abandon(refusal)
                return
        log.info(
            "a nonce is cancelled" if call is None else "a transaction is replaced",
            nonce=tracked.nonce,
            max_fee_gwei=fee_plan.max_fee_per_gas_wei / WEI_PER_GWEI,
        )
        await self._send(tracked, call, fee_plan)

    async def _estimate_resend_gas(self, tracked: TrackedNonce) -> int | None:
        """Estimate the gas for a nonce's call or cancellation. Returns None if the call would now revert."""
        try:
            return await self.estimate(tracked.call or self._cancellation_call)
        except RevertedError as refusal:
            if tracked.call is None:
                raise
            # The call may depend on an earlier pending nonce, so a revert is permanent only for the next nonce or a
            # final state.
            is_next = tracked.nonce == self.nonces.mined
            is_permanent = is_next or refusal.reason in FINAL_REASONS or self._is_independent(tracked.call)
            # The call also reverts if its own transaction has just been mined.
            if is_permanent and await self.chain.mined_nonce(self.account.address) <= tracked.nonce:
                log.info("a transaction is pointless by now", nonce=tracked.nonce, reason=refusal.reason.code)
                tracked.abandon(refusal)
                if is_next and self.nonces.is_private:
                    # The calls of a burst become pointless together, and a cancellation may take several blocks.
                    self.nonces.recheck_sent_before = loop_time()
            return None

    def _is_independent(self, call: Call) -> bool:
        """Return True if a call cannot depend on an earlier pending nonce, because no simulation sees private ones.

        Only results are sent without a simulation.
        """
        return self.nonces.is_private and not isinstance(call, Batch | SubmitPhaseResult)

    async def recover_hashes(self, tracked: TrackedNonce) -> None:
        """Resend transactions whose sending was interrupted, to learn their hashes.

        Raises ChainError if the endpoint or the signer is unreachable.
        """
        for transaction in tracked.transactions:
            if transaction.tx_hash is None:
                try:
                    transaction.tx_hash = await self._sign_and_send(transaction.call, transaction.plan)
                except ChainError as error:
                    if error.reason in RETRYABLE_RPC_REASONS | {Reason.SIGNER_UNREACHABLE}:
                        raise

    async def _send(self, tracked: TrackedNonce, call: Call | None, fee_plan: TransactionPlan) -> None:
        """Send one transaction and record it under its nonce. A transaction that the endpoint rejects is not kept."""
        known = next(
            (sent for sent in tracked.transactions if (sent.call, sent.plan) == (call, fee_plan)), None
        )
        transaction = known or SentTransaction(call, fee_plan)
        if known is None:
            tracked.transactions.append(transaction)
            tracked.since = loop_time()
        previous_plan = tracked.last_plan
        tracked.last_plan = fee_plan
        tracked.is_outbid = False
        try:
            tx_hash = await self._sign_and_send(call, fee_plan)
        except ChainError as error:
            if error.reason in RETRYABLE_RPC_REASONS and not isinstance(error, NotSentError):
                # The endpoint may have accepted the transaction without responding.
                raise
            if self.nonces.is_private:
                # Reads still work while this endpoint fails, so retries must back off and must not raise the fees.
                tracked.sent_at = loop_time()
                if error.reason not in (Reason.FEE_TOO_LOW, Reason.REPLACEMENT_UNDERPRICED):
                    tracked.last_plan = previous_plan
            if error.reason is Reason.REPLACEMENT_UNDERPRICED:
                if known is not None:
                    return  # The mempool already has this transaction, with another signature.
                tracked.is_outbid = True
            if known is None:
                tracked.transactions.remove(transaction)
            raise
        if transaction.tx_hash not in (None, tx_hash):
            # Some signers are not deterministic. Track both hashes, because another mempool may hold the earlier
            # transaction.
            transaction = replace(transaction)
            tracked.transactions.append(transaction)
        transaction.tx_hash = tx_hash
        tracked.sent_at = loop_time()
        if self.nonces.is_private and call is None and tracked.cancelled_at is None:
            tracked.cancelled_at = tracked.sent_at

    async def _sign_and_send(self, call: Call | None, fee_plan: TransactionPlan) -> TxHash:
        return await self.chain.send(call or self._cancellation_call, fee_plan, self.account)

    @property
    def _cancellation_call(self) -> Call:
        """An empty call that only consumes a nonce. Flashbots Protect would never mine a call to the account itself."""
        return CallContract(ZERO_ADDRESS if self.nonces.is_private else self.account.address, b"")
