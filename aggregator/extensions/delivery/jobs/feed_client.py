"""Reads a stream's feed and prepares its updates, for the job in `stream_feeds.py`."""

from dataclasses import dataclass, replace

from aggregator.extensions.delivery.jobs.tracked_feed import (
    TrackedFeed,
    chosen_proof,
)
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.port import Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.reimbursement import (
    Offer,
    ReimbursedFeedUpdate,
    UrgentFeedUpdate,
)
from hourglass.extensions.delivery.contracts.stream_feed import (
    FeedPrices,
    fit_update,
    omit_stored_proofs,
    read_bound,
    read_prices,
    read_table_limits,
)
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.feed_updates import PriceBound


@dataclass(frozen=True, slots=True)
class FeedClient:
    """The contract of one tracked feed. `ForwarderClient` overrides the methods in which a forwarder differs."""

    chain: Chain
    sender: Address
    """The account from which updates are simulated."""
    tracked: TrackedFeed

    async def read(self, contract: Address) -> FeedPrices:
        """Return the contract's prices, and record its bounds and limits unless they are known. Raises ChainError."""
        tracked = self.tracked
        if tracked.bound_of != contract:
            tracked.record_bound(await self._read_bound(contract))
        # After a failure, the guard may have resumed. The other limits are immutable.
        if tracked.bound_of != contract or tracked.progress.error:
            tracked.record_limits(await read_table_limits(self.chain, contract))
        prices = await self._read_prices(contract)
        tracked.mark_terms_known(contract)
        return prices

    async def _read_bound(self, contract: Address) -> PriceBound | None:
        return await read_bound(self.chain, contract, self.tracked.value.is_keyed)

    async def _read_prices(self, contract: Address) -> FeedPrices:
        tracked = self.tracked
        return await read_prices(self.chain, contract, tracked.prices, can_halt=tracked.bound is not None)

    async def fit(self, feed: Consumer, due: list[bytes], offer: Offer | None) -> tuple[StreamProof, int]:
        """Return the proof of as many due keys as fit in the feed's gas limit and the offer, and the update's gas.

        `offer` is None if no deposit limits the update. Raises ChainError, also if the simulation reverts.
        """
        value, due = self.tracked.choose_tick(due)
        # Certificate gas is allowed on top of `gas_limit`, because the creator cannot predict the number of
        # non-signers.
        certificate_gas = value.certificate_gas
        limit = self._gas_limit(feed) + certificate_gas
        wanted = limit if offer is None else offer.fitting_gas(limit)
        certificate = await omit_stored_proofs(self.chain, feed.account, value.proof.certificate)
        proof = replace(chosen_proof(value), certificate=certificate)
        try:
            proof, gas = await fit_update(self.chain, self.sender, feed.account, proof, due, wanted)
        except RevertedError as error:
            await self._explain_revert(feed, proof, error)
            raise
        if gas > limit:
            detail = (
                f"An update takes {gas:,} gas. The feed's `gas_limit` is {feed.gas_limit:,}, and its certificate may "
                f"take {certificate_gas:,} more. Raise `gas_limit` and register the workflow again."
            )
            raise ChainError(Reason.CONSUMER_FAILED, detail)
        return proof, gas

    def _gas_limit(self, feed: Consumer) -> int:
        return feed.gas_limit

    async def _explain_revert(self, feed: Consumer, proof: StreamProof, error: RevertedError) -> None:
        """Leave the error as it is, because a feed's errors name their cause."""

    def min_gas(self, update_gas: int) -> int:
        """Return the least gas limit of a reimbursed update that takes `update_gas`, or 0 if its estimate suffices."""
        return 0

    def reimbursed_call_type(self, *, is_urgent: bool) -> type[ReimbursedFeedUpdate]:
        """Return the type of a reimbursed update, by which the sender prices and limits it."""
        return UrgentFeedUpdate if is_urgent else ReimbursedFeedUpdate
