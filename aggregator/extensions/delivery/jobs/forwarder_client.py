"""Reads the forwarder of a `watch` and prepares its calls, for the job in `stream_feeds.py`."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

import structlog

from aggregator.extensions.delivery.jobs.feed_client import FeedClient
from aggregator.extensions.delivery.jobs.past_actions import restore_record
from aggregator.extensions.delivery.jobs.tracked_feed import (
    TrackedFeed,
)
from aggregator.extensions.delivery.jobs.tracked_forwarder import TrackedForwarder
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.encoding.codec import ERROR_SELECTOR
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import CALL_REVERTED
from hourglass.extensions.delivery.contracts.forwarder import (
    STREAM_FORWARDER,
    name_earlier_forwarder,
    read_forwarder,
    update_gas_limit,
)
from hourglass.extensions.delivery.contracts.gas_needs import GasDiagnoses, explain_action_gas
from hourglass.extensions.delivery.contracts.reimbursement import (
    FORWARDING_GAS,
    ReimbursedAction,
    ReimbursedFeedUpdate,
)
from hourglass.extensions.delivery.contracts.stream_feed import (
    SINGLE,
    FeedPrices,
    reader_at_head,
)
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import decode_action
from hourglass.workflow.streams.feed_updates import PriceBound

RESTORE_TIMEOUT_S = 5.0
"""The longest that reading a forwarder's past actions may delay its first call after a restart."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class ForwarderClient(FeedClient):
    """The contract of one tracked forwarder. Its only "price" has the block of the latest action as its time."""

    tracked: TrackedForwarder
    inclusion_time_s: float
    """The time within which a transaction is expected to be mined."""
    diagnoses: GasDiagnoses
    log_fields: Callable[[TrackedFeed], dict[str, object]]

    async def _read_bound(self, contract: Address) -> PriceBound | None:
        """Return None, because no value halts a forwarder."""
        return None

    async def _read_prices(self, contract: Address) -> FeedPrices:
        tracked = self.tracked
        known = tracked.on_chain if tracked.bound_of == contract else None  # The payload's hash is immutable.
        prices = await read_forwarder(self.chain, contract, known.payload_hash if known else None)
        acted_in_block = prices.stored[SINGLE].time
        if tracked.bound_of != contract:
            await self._read_terms(contract)
        if tracked.record.lacks_history:
            await self._restore_record(contract, acted_in_block)
        chain_time = (await self.chain.head()).timestamp if tracked.record.latest.action else 0
        tracked.record_latest_action(acted_in_block, chain_time, asyncio.get_running_loop().time())
        return prices

    async def _read_terms(self, contract: Address) -> None:
        read = await reader_at_head(self.chain, contract, STREAM_FORWARDER)
        self.tracked.record_max_age(await read("maxAge"), self.inclusion_time_s)
        earlier_name = await name_earlier_forwarder(self.chain, contract, await self.chain.head())
        self.tracked.record_release(is_earlier=bool(earlier_name))

    async def _restore_record(self, contract: Address, acted_in_block: int) -> None:
        """Try once to rebuild the record. Without it, a useless call is only repeated a few more times."""
        record = self.tracked.record
        definition = self.tracked.value.proof.signed.definition_hash
        try:
            async with asyncio.timeout(RESTORE_TIMEOUT_S):
                if record.max_backoff_s > record.interval_s:
                    await restore_record(
                        self.chain, contract, record, acted_in_block, definition, self.inclusion_time_s
                    )
        except (ChainError, TimeoutError) as error:
            detail = str(error) or f"The reads took more than {RESTORE_TIMEOUT_S:g} s."
            log.info(
                "a forwarder's past actions could not be read", detail=detail, **self.log_fields(self.tracked)
            )
        record.stop_restoring()

    def _gas_limit(self, feed: Consumer) -> int:
        return update_gas_limit(feed.gas_limit)

    async def _explain_revert(self, feed: Consumer, proof: StreamProof, error: RevertedError) -> None:
        """Replace the error's data if the calls reverted for lack of gas."""
        if not error.data.startswith(CALL_REVERTED):
            return
        run = partial(explain_action_gas, self.chain, decode_action(proof.signed.value))
        # As a revert string, the cause reaches every reader of this node's reports, of any release.
        if text := await self.diagnoses.explain(feed, error.data, run):
            error.data = ERROR_SELECTOR + encode(["string"], [text])

    def min_gas(self, update_gas: int) -> int:
        """Return a gas limit that leaves the forwarder `update_gas` after the deposit's own call (EIP-150)."""
        return update_gas * 64 // 63 + FORWARDING_GAS

    def reimbursed_call_type(self, *, is_urgent: bool) -> type[ReimbursedFeedUpdate]:
        """Return the type of a reimbursed action, whoever pays for it."""
        return ReimbursedAction
