"""The aggregator job that pushes stream values to the feeds in a phase's `deliver_to`. Each chain has its own job.

An update is due when the value has deviated enough or the feed's value is too old. The current leader then reads the
feed again and calls its `update`. In a keyed stream the rule applies to each chosen key, and one transaction carries as
many due keys as fit in the gas limit.

A value beyond a guarded feed's bounds is sent once, which halts the feed. The next update is the first value that the
bounds allow.

The job also sends the calls of a `watch` to its forwarder, because one gas deposit pays for both. All that differs for
a forwarder is in `tracked_forwarder.py` and `forwarder_client.py`.

A single stream can cause an update in every block for days. A node therefore sends an update only if the creator's gas
deposit reimburses it, or if the node's `feeds_of` allowlist has the creator. It waits for the deposit's interval to
end, and uses the interval's second call only for a halt or for a key that another relayer has passed over. If the
deposit's limits keep out a large move, a halt or the end of a halt, the feed's reserve pays for that update at once.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.extensions.delivery.jobs.feed_client import FeedClient
from aggregator.extensions.delivery.jobs.forwarder_client import ForwarderClient
from aggregator.extensions.delivery.jobs.halt_funds import HaltFunds
from aggregator.extensions.delivery.jobs.tracked_feed import (
    Decline,
    TrackedFeed,
)
from aggregator.extensions.delivery.jobs.tracked_forwarder import TrackedForwarder
from aggregator.session_driver import SendCall
from aggregator.streams.latest import MAX_STREAMS, ProvenStreamValue, StreamKey
from aggregator.streams.tables import FeedTerms, StreamTables
from aggregator.work.base import Work
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import FEED_RETRY_POLICY
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.gas_deposits import build_call
from hourglass.chain.port import Chain
from hourglass.chain.transactions.sender import SPENDING_LIMIT_REASONS
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.gas_needs import GasDiagnoses
from hourglass.extensions.delivery.contracts.port import ConsumerSet, LoggedDeliveryEvent
from hourglass.extensions.delivery.contracts.reimbursement import (
    GasReservations,
    Offer,
    Reimbursements,
)
from hourglass.extensions.delivery.contracts.reports_port import LoggedRemoteConsumerSet
from hourglass.extensions.delivery.contracts.stream_feed import (
    build_update_call,
    is_admitted,
    prices_in,
)
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId

NODE_LIMIT_REASONS = frozenset(
    (*SPENDING_LIMIT_REASONS, Reason.INSUFFICIENT_FUNDS, Reason.FEE_TOO_LOW, Reason.FEE_CAPPED)
)
"""The errors by which this node's own limits keep out a transaction. An urgent or a smaller one may still pass."""

log = structlog.get_logger(__name__)


@dataclass(eq=False, kw_only=True)
class StreamFeedWork(Work[TrackedFeed]):
    """Updates all stream feeds on one chain. Must only be used from the event loop."""

    max_concurrency = 32

    chain: Chain
    consumer_of: Callable[[WorkflowId, PhaseIndex], Awaitable[Consumer | None]]
    """Returns the consumer contract of a phase on this chain."""
    sender: Address
    send: SendCall
    creators: frozenset[Address]
    """The allowlist of workflow creators whose feed updates this node pays for."""
    reimbursements: Reimbursements
    funds: HaltFunds | None = None
    tables: StreamTables = field(default_factory=StreamTables)
    feeds: BoundedCache[StreamKey, TrackedFeed] = field(default_factory=lambda: BoundedCache(MAX_STREAMS))
    _reservations: GasReservations = field(default_factory=GasReservations)
    _diagnoses: GasDiagnoses = field(default_factory=GasDiagnoses)

    def on_value_certified(self, key: StreamKey, value: ProvenStreamValue) -> None:
        """Record a stream's new certified value, and wake the job if an update may be due."""
        kind = TrackedForwarder if value.sends_calls else TrackedFeed
        if not kind.can_send(value):
            return
        now = self.now
        tracked = self.feeds.pop(key, None) or kind(key, value, now, RetryState(now, FEED_RETRY_POLICY))
        # Reinsert the entry, so that the cache evicts the stream that has been idle the longest.
        self.feeds[key] = tracked
        tracked.record_value(value, now)
        if tracked.is_due:
            self.wakeup.set()

    def _client(self, tracked: TrackedFeed) -> FeedClient:
        if isinstance(tracked, TrackedForwarder):
            inclusion_time_s = self.turns.pace.inclusion_time_s
            return ForwarderClient(
                self.chain, self.sender, tracked, inclusion_time_s, self._diagnoses, self.log_fields
            )
        return FeedClient(self.chain, self.sender, tracked)

    def on_value_outrun(self, key: StreamKey, value: ProvenStreamValue) -> None:
        """Record a value that will not be sent, so that the leader does not depend on the order of arrival."""
        if (tracked := self.feeds.get(key)) is not None:
            tracked.follow_execution(value)
            if tracked.is_due:
                self.wakeup.set()

    def add(self, logged: Any) -> None:
        """Apply a chain event. After a `ConsumerSet` event, the phase may have a new feed contract, so its feeds are
        reread.
        """
        if isinstance(logged, LoggedDeliveryEvent | LoggedRemoteConsumerSet) and isinstance(
            logged.event, ConsumerSet
        ):
            for key, tracked in self.feeds.items():
                if key[:2] == (logged.event.workflow_id, logged.event.phase_index):
                    tracked.forget_read(self.now)

    def on_block(self, head: HeadAdvanced) -> None:
        """Ignore new blocks. Only a new stream value can make an update due."""

    def pending_items(self) -> Iterable[TrackedFeed]:
        """Return the feeds that may need their stream's latest value, starting with the one that is due the longest."""
        now = self.now
        pending = (
            tracked
            for tracked in self.feeds.values()
            if tracked.progress.is_in_flight or (tracked.is_due and now < tracked.pending_until)
        )
        return sorted(pending, key=lambda tracked: tracked.progress.since)

    def fairness_group(self, tracked: TrackedFeed) -> Address:
        """Group by creator, so that one creator's feeds cannot starve another's."""
        return tracked.value.creator

    def earliest_start_time(self, tracked: TrackedFeed) -> float:
        """Return the time at which this node may update the feed, following the stream phase's leader rotation."""
        return self.turns.turn_starts_at(tracked.progress, tracked.leading.execution_id, tracked.key[1])

    def on_scheduled(self, tracked: TrackedFeed) -> None:
        """Record the turn now, because a tick can restart the turns before the attempt's task first runs."""
        tracked.take_turn()

    async def process_item(self, tracked: TrackedFeed) -> None:
        """Read the feed, and send the latest value if the feed still needs an update."""
        start = tracked.begin_attempt(self.now, is_backup=self._is_backup(tracked))
        declined = await self._refresh_feed(tracked)
        has_turn = not tracked.has_new_turns() or self.now >= self.earliest_start_time(tracked)
        due = tracked.sendable_keys()
        tracked.take_second_call(due, self.now)
        if tracked.consumer is not None and due and not self.stopping.is_set():
            if start.awaits_leader:
                await self._client(tracked).fit(tracked.consumer, due, None)
            elif not self._is_backup(tracked) or (has_turn and tracked.is_left_undone(start.stored)):
                declined = await self._update_feed(tracked, tracked.consumer)
            elif tracked.keys_for_reserve():
                tracked.stop_waiting_for_deposit(self.now)
        await self._check_halt_funds(tracked)
        if declined and declined.detail != tracked.progress.error:
            log.warning("a feed is not updated", detail=declined.detail, **self.log_fields(tracked))
        tracked.finish_attempt(declined, self.now)
        tracked.plan_next_attempt(self.earliest_start_time(tracked), self.now)

    def schedule_retry(self, tracked: TrackedFeed, error: ChainError) -> None:
        """Schedule a retry, which comes soon if this node's limits have kept out an urgent update."""
        tracked.record_failure(error)
        super().schedule_retry(tracked, error)
        if error.reason in NODE_LIMIT_REASONS:
            tracked.record_node_limit(self.now)
        tracked.shorten_backoff(self.now)

    def _is_backup(self, tracked: TrackedFeed) -> bool:
        return bool(self.turns.predecessors(tracked.leading.execution_id, tracked.key[1]))

    def _is_allowlisted(self, tracked: TrackedFeed) -> bool:
        return tracked.value.creator in self.creators

    async def _check_halt_funds(self, tracked: TrackedFeed) -> None:
        deposit = tracked.offer.account
        if self.funds is not None and deposit is not None and tracked.offer.reserve.size:
            tracked.record_halt_funds(are_sufficient=await self.funds.suffice(tracked.value.creator, deposit))

    # ── Reading ───────────────────────────────────────────────────────────────────────────────────────

    async def _refresh_feed(self, tracked: TrackedFeed) -> Decline | None:
        """Read the feed's current state from the chain.

        Returns None if this node may update the feed. Otherwise, returns the reason why it will not.
        """
        workflow_id, phase_index, payload_hash = tracked.key
        last_consumer = tracked.consumer
        feed = await self.consumer_of(workflow_id, phase_index)
        tracked.record_consumer(feed)
        declined = None if feed is None else await self._find_reason_to_decline(tracked, feed)
        prices = None
        if feed is not None and declined is None:
            prices = await self._client(tracked).read(feed.account)
            if prices.payload_hash != payload_hash:
                declined = Decline("The feed accepts only values from executions with a different payload.")
                prices = None
        tracked.finish_read(prices, self.now, is_same_contract=feed == last_consumer)
        self._publish_terms(tracked)
        return declined

    async def _find_reason_to_decline(self, tracked: TrackedFeed, feed: Consumer) -> Decline | None:
        """Return the reason not even to read the feed, if there is one. Records the terms of the gas deposit."""
        if await self._has_successor(tracked):
            return Decline("A later version of the workflow updates this feed.")
        offer = await self.reimbursements.offer(tracked.value.creator, feed.account, is_feed=True)
        tracked.record_offer(offer, self.now, is_allowlisted=self._is_allowlisted(tracked))
        # A funded feed is read even while its deposit refuses, because the reserve may have to pay. Even if the
        # deposit pays only other relayers, a due update that none of them sends must raise an alert.
        if self._is_allowlisted(tracked) or offer.is_covered:
            return None
        return _decline_unpaid(tracked, offer.refusal)

    def _publish_terms(self, tracked: TrackedFeed) -> None:
        """Record which operator tables the feed accepts, if this node updates the feed."""
        only_watches = tracked.offer.pays_only_others and not self._is_allowlisted(tracked)
        is_updated = tracked.on_chain is not None and not only_watches
        terms = FeedTerms(tracked.limits, partial(self._admits, tracked)) if is_updated else None
        self.tables.set_feed(tracked.key, self.chain.chain_id, terms)

    async def _admits(self, tracked: TrackedFeed, initiator: Address) -> bool:
        proof = replace(tracked.value.proof, initiator=initiator)
        feed = tracked.consumer
        return feed is not None and await is_admitted(self.chain, feed.account, proof)

    async def _has_successor(self, tracked: TrackedFeed) -> bool:
        """Return True if a later version's stream keeps the same feed up to date.

        A guarded feed accepts both versions during its policy's overlap, so their prices would alternate. The policy is
        asked each time, because a pending or revoked version shows no error until one of its updates is due.
        """
        later = [
            (other.value.proof, other.consumer.account)
            for other in self.feeds.values()
            if other.consumer is not None
            and tracked.shares_target_with(other)
            and other.value.creator == tracked.value.creator
            and other.value.proof.version > tracked.value.proof.version
            and other.on_chain is not None
            and (not other.progress.error or (other.is_unpaid and other.offer.refusal))
            and other.is_running(self.now)
        ]
        if not later:
            return False
        # Only the newest counts, so that a creator cannot multiply the reads by running many versions.
        proof, account = max(later, key=lambda successor: successor[0].version)
        return await is_admitted(self.chain, account, proof)

    # ── Sending ───────────────────────────────────────────────────────────────────────────────────────

    async def _update_feed(self, tracked: TrackedFeed, feed: Consumer) -> Decline | None:
        """Send the due values at the expense of the daily limit, the reserve or this node, in that order.

        Returns the reason why nobody would pay, or None if the update is mined or waits for the deposit's interval.
        """
        offer = tracked.offer
        client = self._client(tracked)
        is_allowlisted = self._is_allowlisted(tracked)
        refusal = offer.refusal
        unpaid = None
        node_limit = None
        if is_allowlisted or not (refusal or offer.wait_s):
            unpaid, gas = await client.fit(feed, tracked.sendable_keys(), None if is_allowlisted else offer)
            with self._reservations.reserve(tracked.value.creator, offer, gas) as left:
                try:
                    min_gas = client.min_gas(gas)
                    if not (refusal := await self._send_paid(tracked, feed, unpaid, left, min_gas=min_gas)):
                        return None
                except ChainError as error:
                    if error.reason not in NODE_LIMIT_REASONS:
                        raise
                    node_limit = error
        if urgent := tracked.keys_for_reserve():
            if not (reserve_refusal := await self._send_from_reserve(tracked, feed, urgent)):
                tracked.stop_waiting_for_deposit(self.now)
                return None
            refusal = f"{refusal} {reserve_refusal}".strip()
            tracked.record_reserve_refusal(self.now)
        if node_limit is not None:
            raise node_limit
        if is_allowlisted and unpaid is not None:
            await self._send(tracked, build_update_call(feed.account, unpaid), unpaid)
            return None
        if refusal:
            tracked.record_deposit_refusal(offer, self.now)
        return _decline_unpaid(tracked, refusal)

    async def _send_from_reserve(self, tracked: TrackedFeed, feed: Consumer, urgent: list[bytes]) -> str:
        """Send as many urgent keys as fit in one transaction, or return the reason why the reserve would not pay.

        The batch is halved until this node can advance its gas.
        """
        large = set(tracked.large_moves())
        if (offer := tracked.offer.from_reserve(len(large))).refusal:
            return offer.refusal
        proof, _ = await self._client(tracked).fit(feed, urgent, offer)
        while True:
            offer = tracked.offer.from_reserve(len(large.intersection(prices_in(proof))))
            try:
                return await self._send_paid(tracked, feed, proof, offer, is_urgent=True)
            except ChainError as error:
                if error.reason not in NODE_LIMIT_REASONS or len(proof.keyed) < 2:
                    raise
            proof = replace(proof, keyed=proof.keyed[: len(proof.keyed) // 2])

    async def _send_paid(
        self,
        tracked: TrackedFeed,
        feed: Consumer,
        proof: StreamProof,
        offer: Offer,
        *,
        is_urgent: bool = False,
        min_gas: int = 0,
    ) -> str:
        """Send an update through the gas deposit, or return the reason why the deposit would not pay."""
        creator = tracked.value.creator
        kind = self._client(tracked).reimbursed_call_type(is_urgent=is_urgent)
        function = "updateFeedFromReserve" if is_urgent else "updateFeed"
        paid = build_call(offer.deposits, function, creator, feed.account, proof.encode())
        call = kind(
            paid.to, paid.data, is_allowlisted=creator in self.creators, sponsor=creator, min_gas=min_gas
        )
        # A plain call's estimate is its least gas limit. For a forwarder, the deposit pays only the part that is used.
        if not (refusal := await self.reimbursements.refusal(offer, call if min_gas else paid)):
            await self._send(tracked, call, proof)
        return refusal

    async def _send(self, tracked: TrackedFeed, call: CallContract, proof: StreamProof) -> None:
        receipt = await self.send(call)
        tracked.record_sent(proof, receipt.block)
        log.info(
            "updated a feed",
            gas_used=receipt.gas_used,
            values=len(prices_in(proof)),
            from_reserve=call.is_urgent,
            **self.log_fields(tracked),
        )

    def log_fields(self, tracked: TrackedFeed) -> dict[str, object]:
        """Return the log fields that identify the feed."""
        feed = None if tracked.consumer is None else str(tracked.consumer.account)
        return {
            "execution": tracked.value.execution_id.hex(),
            "phase": tracked.key[1],
            "chain": self.chain.chain_id,
            "feed": feed,
        }

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def status(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """Return JSON-serializable status records of the feeds whose latest value came from this execution."""
        return [
            {
                "phase": tracked.key[1],
                "chain_id": self.chain.chain_id,
                "feed": str(tracked.consumer.account),
                "state": tracked.state,
                "error": self._explain_error(tracked) or tracked.key_problem,
            }
            for tracked in self.feeds.values()
            if tracked.consumer is not None and tracked.value.execution_id == execution_id
        ]

    def _explain_error(self, tracked: TrackedFeed) -> str:
        """Return the last update's error, or the cause and remedy if the feed rejects the stream's table."""
        table = tracked.value.table
        error = tracked.progress.error
        verdict = table and self.tables.judge(table, self.chain.chain_id, tracked.key)
        if not error or tracked.on_chain is None or verdict is None or verdict.is_accepted:
            return error
        return f"{verdict.detail} {verdict.advice or verdict.reason.advice}"

    def running_feeds(self) -> list[TrackedFeed]:
        """Return the feeds whose streams have recent values."""
        return [
            tracked
            for tracked in self.feeds.values()
            if tracked.consumer is not None and tracked.is_running(self.now)
        ]


def _decline_unpaid(tracked: TrackedFeed, refusal: str) -> Decline | None:
    """Explain why the creator's feed is not updated, or return None if the gas deposit would pay."""
    detail = f"{Reason.FEED_UNPAID.summary} Its workflow's creator is {tracked.value.creator}. {refusal}"
    return Decline(detail, is_unpaid=True) if refusal else None
