"""The aggregator job that pushes stream values to the feeds in a phase's `deliver_to`. Each chain has its own job.

An update is due when the value has deviated enough or the feed's value is too old. The current leader then reads the
feed again and calls its `update`. In a keyed stream the rule applies to each chosen key, and one transaction carries as
many due keys as fit in the gas limit.

A value beyond a guarded feed's bounds is sent once, which halts the feed. The next update is the first value that the
bounds allow.

The forwarder of a `watch` is served like a feed, which is due while the latest tick has calls. Calls that revert in a
simulation are not sent, and are retried until they expire.

A single stream can cause an update in every block for days. A node therefore sends an update only if the creator's gas
deposit reimburses it, or if the node's `feeds_of` allowlist has the creator. It waits for the deposit's interval to
end, and uses the interval's second call only for a halt or for a key that another relayer has passed over. If the
deposit's limits keep out a large move, a halt or the end of a halt, the feed's reserve pays for that update at once.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import structlog

from aggregator.extensions.delivery.jobs.past_actions import restore_record
from aggregator.extensions.delivery.jobs.tracked_feed import (
    MAX_VALUE_AGE_S,
    Decline,
    TrackedFeed,
    chosen_proof,
)
from aggregator.extensions.delivery.jobs.tracked_forwarder import TrackedForwarder
from aggregator.session_driver import SendCall
from aggregator.streams.latest import MAX_STREAMS, ProvenStreamValue, StreamKey
from aggregator.streams.tables import FeedTerms, StreamTables
from aggregator.work.base import Work
from aggregator.work.retries import RetryState, WorkState
from aggregator.work.retry_policies import FEED_RETRY_POLICY
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract, FeeQuote
from hourglass.chain.encoding.codec import ERROR_SELECTOR
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.fees.gas_deposits import GasAccount, build_call
from hourglass.chain.fees.gas_reserves import HALT_GAS, plausible_cap_wei, spike_base_fee_wei
from hourglass.chain.port import Chain
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.chain.transactions.sender import SPENDING_LIMIT_REASONS, TransactionSender
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import CALL_REVERTED
from hourglass.extensions.delivery.contracts.forwarder import (
    STREAM_FORWARDER,
    name_earlier_forwarder,
    read_forwarder,
    update_gas_limit,
)
from hourglass.extensions.delivery.contracts.gas_needs import GasDiagnoses, explain_action_gas
from hourglass.extensions.delivery.contracts.port import ConsumerSet, LoggedDeliveryEvent
from hourglass.extensions.delivery.contracts.reimbursement import (
    FORWARDING_GAS,
    GasReservations,
    Offer,
    ReimbursedAction,
    ReimbursedFeedUpdate,
    Reimbursements,
    UrgentFeedUpdate,
)
from hourglass.extensions.delivery.contracts.reports_port import LoggedRemoteConsumerSet
from hourglass.extensions.delivery.contracts.stream_feed import (
    SINGLE,
    FeedPrices,
    build_update_call,
    fit_update,
    is_admitted,
    omit_stored_proofs,
    prices_in,
    read_bound,
    read_prices,
    read_table_limits,
    reader_at_head,
)
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.abi import encode
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.streams.actions import decode_action
from hourglass.workflow.streams.feed_updates import NO_PRICE, TimedPrice
from hourglass.workflow.streams.latest import StreamFormat

FEED_REFRESH_INTERVAL_S = 60.0
"""Interval at which a feed is read again, because another account or a reorg may have changed its value."""
NODE_LIMIT_REASONS = frozenset(
    (*SPENDING_LIMIT_REASONS, Reason.INSUFFICIENT_FUNDS, Reason.FEE_TOO_LOW, Reason.FEE_CAPPED)
)
"""The errors by which this node's own limits keep out a transaction. An urgent or a smaller one may still pass."""
BALANCE_TTL_S = 300.0
RESTORE_TIMEOUT_S = 5.0
"""The longest that reading a forwarder's past actions may delay its first call after a restart."""

log = structlog.get_logger(__name__)


class HaltFunds:
    """The balance and spending limits of an aggregator's account on one chain, checked before a gas spike."""

    def __init__(self, sender: TransactionSender) -> None:
        self._sender = sender
        self._balance = CachedRead(lambda: sender.chain.balance(sender.account.address), BALANCE_TTL_S)

    async def suffice(self, sponsor: Address, deposit: GasAccount) -> bool:
        """Return True if the account could send a halt that this deposit would reimburse. Raises ChainError."""
        base_fee = spike_base_fee_wei(plausible_cap_wei(self._sender.chain.chain_id, deposit.max_gas_price))
        quote = FeeQuote(base_fee, refunded_tip(base_fee))
        return self._sender.spending.allows_urgent(sponsor, HALT_GAS, quote, await self._balance.read())


@dataclass(eq=False, kw_only=True)
class StreamFeedWork(Work[TrackedFeed]):
    """Updates all stream feeds on one chain. Must only be used from the event loop."""

    max_concurrency = 32

    chain: Chain
    consumer_of: Callable[[WorkflowId, PhaseIndex], Awaitable[Consumer | None]]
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
        # A keyed value has no tree if the tick's proposal never reached this node.
        lacks_tree = value.proof.signed.format is StreamFormat.KEYED and not value.is_keyed
        if lacks_tree or (value.rule is None and not value.sends_calls):
            return
        now = self.now
        kind = TrackedForwarder if value.sends_calls else TrackedFeed
        # Reinsert the entry, so that the cache evicts the stream that has been idle the longest.
        tracked = self.feeds[key] = self.feeds.pop(
            key, kind(key, value, now, RetryState(now, FEED_RETRY_POLICY))
        )
        tracked.advance(value, now)
        tracked.shorten_backoff(now)
        if tracked.can_halt_early(now):
            tracked.is_due = True
            tracked.paid_from = now
            tracked.progress.restart_turns(now)
            tracked.is_due_only_for_read = False
        elif not tracked.is_due or tracked.is_due_only_for_read:
            if tracked.can_wait_for_deposit(now) and tracked.needs_update:
                tracked.is_due = True
                tracked.progress.restart_turns(max(now, tracked.paid_from))
                tracked.is_due_only_for_read = False
            elif not tracked.is_due and now >= tracked.read_at + FEED_REFRESH_INTERVAL_S:
                tracked.is_due = True
                tracked.progress.restart_turns(now)
                tracked.is_due_only_for_read = True
        if tracked.is_due:
            self.wakeup.set()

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
                    tracked.read_at = float("-inf")
                    tracked.progress.reset(self.now)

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

    async def process_item(self, tracked: TrackedFeed) -> None:
        """Read the feed, and send the latest value if the feed still needs an update."""
        before = tracked.stored
        awaits_leader = self._awaits_leader(tracked)
        tracked.limited_at = None
        tracked.expire_previous(self.now)
        began_as_read = tracked.is_due_only_for_read
        led_by = tracked.leading.execution_id
        declined = await self._refresh_feed(tracked)
        tracked.is_due_only_for_read = False
        # A new leader, or an update that became due during a regular read, has restarted the turns. Otherwise a turn
        # that began for an update holds, because a tick can restart the turns of a halt during every read.
        has_new_turns = began_as_read or tracked.leading.execution_id != led_by
        has_turn = not has_new_turns or self.now >= self.earliest_start_time(tracked)
        due = tracked.sendable_keys()
        tracked.take_second_call(due, self.now)
        if tracked.consumer is not None and due and not self.stopping.is_set():
            if awaits_leader:
                await self._fit(tracked, tracked.consumer, due, None)
            elif self._should_update(tracked, before, has_turn=has_turn):
                declined = await self._update_feed(tracked, tracked.consumer)
            elif tracked.keys_for_reserve():
                tracked.paid_from = self.now
        if self.funds is not None and tracked.offer.account is not None and tracked.offer.reserve.size:
            tracked.can_afford_halt = await self.funds.suffice(tracked.value.creator, tracked.offer.account)
        tracked.declined = declined
        tracked.revert_data = tracked.revert_data if tracked.is_expired else b""
        if declined and declined.detail != tracked.progress.error:
            log.warning("a feed is not updated", detail=declined.detail, **self.log_fields(tracked))
        tracked.progress.reset(max(self.now, tracked.paid_from))
        # The remaining keys follow as soon as the deposit pays, because the next tick may be far off.
        span_s = max(MAX_VALUE_AGE_S, tracked.value.interval_s if tracked.value.sends_calls else 0)
        tracked.is_due = (
            not declined
            and tracked.can_wait_for_deposit(self.now)
            and self.earliest_start_time(tracked) < tracked.certified_at + span_s
            and bool(tracked.sendable_keys())
        )
        if declined:
            tracked.progress.mark_terminal(WorkState.DECLINED, declined.detail)
            # A gas spike or an empty deposit may end long before the next tick.
            if tracked.value.sends_calls and tracked.sendable_keys():
                tracked.is_due = True
                tracked.progress.restart_turns(self.now + FEED_REFRESH_INTERVAL_S)
        if tracked.is_served_by_others:
            tracked.served_at = self.now
        is_stuck = tracked.is_unpaid and not tracked.is_served_by_others
        tracked.unpaid_since = min(tracked.unpaid_since, self.now) if is_stuck else float("inf")

    def schedule_retry(self, tracked: TrackedFeed, error: ChainError) -> None:
        """Schedule a retry, which comes soon if this node's limits have kept out an urgent update."""
        tracked.record_failure(error)
        super().schedule_retry(tracked, error)
        if error.reason in NODE_LIMIT_REASONS:
            # The limits are checked after a successful simulation.
            tracked.limited_at = self.now
            tracked.revert_data = b""
        tracked.shorten_backoff(self.now)

    def _awaits_leader(self, tracked: TrackedFeed) -> bool:
        """Return True for a backup whose last attempt reverted or met a limit, and which therefore only simulates.

        The leader has probably met the same revert or gas price, so its turn begins again.
        """
        has_failed = tracked.progress.state is WorkState.FAILING or tracked.limited_at is not None
        is_backup = bool(self.turns.predecessors(tracked.leading.execution_id, tracked.key[1]))
        return tracked.value.sends_calls and has_failed and is_backup

    def _should_update(
        self, tracked: TrackedFeed, before: Mapping[bytes, TimedPrice] | None, *, has_turn: bool
    ) -> bool:
        """Return True if this node is the leader, or if no other aggregator has updated the feed since `before`.

        Every aggregator starts with the oldest due key. Changes of other keys may come from readers, so they must not
        keep a backup from taking over. Neither must a key that was not read before, whose price only seems new.
        """
        if not self.turns.predecessors(tracked.leading.execution_id, tracked.key[1]):
            return True
        if not has_turn or before is None or tracked.stored is None:
            return False
        due = (id for id in tracked.due_keys(before) if id in before and id not in tracked.out_of_bounds)
        oldest = next(due, None)
        return oldest is not None and tracked.stored.get(oldest, NO_PRICE) == before[oldest]

    async def _refresh_feed(self, tracked: TrackedFeed) -> Decline | None:
        """Read the feed's current state from the chain.

        Returns None if this node may update the feed. Otherwise, returns the reason why it will not.
        """
        workflow_id, phase_index, payload_hash = tracked.key
        last_consumer = tracked.consumer
        tracked.consumer = await self.consumer_of(workflow_id, phase_index)
        known = None
        declined = None
        if await self._has_successor(tracked):
            declined = Decline("A later version of the workflow updates this feed.")
        elif tracked.consumer is not None:
            tracked.offer = await self.reimbursements.offer(
                tracked.value.creator, tracked.consumer.account, is_feed=True
            )
            if tracked.value.creator not in self.creators:
                tracked.paid_from = self.now + tracked.offer.wait_s
                # A funded feed is read even while its deposit refuses, because the reserve may have to pay. Even if
                # the deposit pays only other relayers, a due update that none of them sends must raise an alert.
                if not tracked.offer.is_covered:
                    declined = _decline_unpaid(tracked, tracked.offer.refusal)
        if tracked.consumer is not None and not declined:
            found = await self._read_prices(tracked, tracked.consumer.account)
            if found.payload_hash == payload_hash:
                # Only the offered keys were read. The others would seem due when they return.
                earlier = tracked.stored if tracked.consumer == last_consumer else None
                known = replace(found, stored={**(earlier or {}), **found.stored})
            else:
                declined = Decline("The feed accepts only values from executions with a different payload.")
        tracked.found, tracked.read_at = known, self.now
        only_watches = tracked.offer.pays_only_others and tracked.value.creator not in self.creators
        is_updated = known is not None and not only_watches
        terms = FeedTerms(tracked.limits, partial(self._admits, tracked)) if is_updated else None
        self.tables.set_feed(tracked.key, self.chain.chain_id, terms)
        return declined

    async def _admits(self, tracked: TrackedFeed, initiator: Address) -> bool:
        proof = replace(tracked.value.proof, initiator=initiator)
        feed = tracked.consumer
        return feed is not None and await is_admitted(self.chain, feed.account, proof)

    async def _has_successor(self, tracked: TrackedFeed) -> bool:
        """Return True if a later version's stream keeps the same feed up to date.

        A guarded feed accepts both versions during its policy's overlap, so their prices would alternate. The policy is
        asked each time, because a pending or revoked version shows no error until one of its updates is due.
        """
        if (feed := tracked.consumer) is None:
            return False
        later = [
            (other.value.proof, other.consumer.account)
            for other in self.feeds.values()
            if other.consumer is not None
            and (other.consumer.account == feed.account or _is_same_watch(other.value, tracked.value))
            and other.value.creator == tracked.value.creator
            and other.value.proof.version > tracked.value.proof.version
            and other.found is not None
            and (not other.progress.error or (other.is_unpaid and other.offer.refusal))
            and self.now <= other.certified_at + other.value.interval_s + MAX_VALUE_AGE_S
        ]
        if not later:
            return False
        # Only the newest counts, so that a creator cannot multiply the reads by running many versions.
        proof, account = max(later, key=lambda each: each[0].version)
        return await is_admitted(self.chain, account, proof)

    async def _read_prices(self, tracked: TrackedFeed, feed: Address) -> FeedPrices:
        """Read the feed's prices, and its bounds and limits unless they are known."""
        if tracked.bound_of != feed and not tracked.value.sends_calls:
            tracked.bound = await read_bound(self.chain, feed, tracked.value.is_keyed)
        # After a failure, the guard may have resumed. The other limits are immutable.
        if tracked.bound_of != feed or tracked.progress.error:
            tracked.limits = await read_table_limits(self.chain, feed)
        if isinstance(tracked, TrackedForwarder):
            found = await self._read_forwarder(tracked, feed)
        else:
            found = await read_prices(self.chain, feed, tracked.prices, can_halt=tracked.bound is not None)
        tracked.bound_of = feed
        return found

    async def _read_forwarder(self, tracked: TrackedForwarder, forwarder: Address) -> FeedPrices:
        known = tracked.found if tracked.bound_of == forwarder else None  # The payload's hash is immutable.
        found = await read_forwarder(self.chain, forwarder, known.payload_hash if known else None)
        if tracked.bound_of != forwarder:
            max_age_s = await (await reader_at_head(self.chain, forwarder, STREAM_FORWARDER))("maxAge")
            tracked.sendable_s = max(max_age_s - self.turns.pace.inclusion_time_s, max_age_s / 2)
            # The guide of 0.8.0 promised an action for each check, so its keepers are only reported.
            is_earlier = await name_earlier_forwarder(self.chain, forwarder, await self.chain.head())
            tracked.record.max_backoff_s = 0 if is_earlier else tracked.value.max_backoff_s
        if tracked.record.lacks_history:
            await self._restore_record(tracked, forwarder, found.stored[SINGLE].time)
        chain_time = (await self.chain.head()).timestamp if tracked.record.latest.action else 0
        tracked.record_read(found.stored[SINGLE].time, chain_time, self.now)
        return found

    async def _restore_record(
        self, tracked: TrackedForwarder, forwarder: Address, acted_in_block: int
    ) -> None:
        """Try once to rebuild the record. Without it, a useless call is only repeated a few more times."""
        record = tracked.record
        definition = tracked.value.proof.signed.definition_hash
        try:
            async with asyncio.timeout(RESTORE_TIMEOUT_S):
                if record.max_backoff_s > record.interval_s:
                    mining_s = self.turns.pace.inclusion_time_s
                    await restore_record(self.chain, forwarder, record, acted_in_block, definition, mining_s)
        except (ChainError, TimeoutError) as error:
            detail = str(error) or f"The reads took more than {RESTORE_TIMEOUT_S:g} s."
            log.info(
                "a forwarder's past actions could not be read", detail=detail, **self.log_fields(tracked)
            )
        record.lacks_history = False

    async def _update_feed(self, tracked: TrackedFeed, feed: Consumer) -> Decline | None:
        """Send the due values at the expense of the daily limit, the reserve or this node, in that order.

        Returns the reason why nobody would pay, or None if the update is mined or waits for the deposit's interval.
        """
        offer = tracked.offer
        is_allowlisted = tracked.value.creator in self.creators
        refusal = offer.refusal
        unpaid = None
        node_limit = None
        if is_allowlisted or not (refusal or offer.wait_s):
            unpaid, gas = await self._fit(
                tracked, feed, tracked.sendable_keys(), None if is_allowlisted else offer
            )
            with self._reservations.reserve(tracked.value.creator, offer, gas) as left:
                try:
                    min_gas = gas * 64 // 63 + FORWARDING_GAS if tracked.value.sends_calls else 0
                    if not (refusal := await self._send_paid(tracked, feed, unpaid, left, min_gas=min_gas)):
                        return None
                except ChainError as error:
                    if error.reason not in NODE_LIMIT_REASONS:
                        raise
                    node_limit = error
        if urgent := tracked.keys_for_reserve():
            if not (reserve_refusal := await self._send_from_reserve(tracked, feed, urgent)):
                tracked.paid_from = self.now
                return None
            refusal = f"{refusal} {reserve_refusal}".strip()
            tracked.reserve_from = self.now + FEED_RETRY_POLICY.initial_backoff_s
        if node_limit is not None:
            raise node_limit
        if is_allowlisted and unpaid is not None:
            await self._send(tracked, build_update_call(feed.account, unpaid), unpaid)
            return None
        if refusal:
            # A failed simulation is retried soon, because the cause may only be that another relayer was faster.
            wait_s = FEED_REFRESH_INTERVAL_S if offer.refusal else FEED_RETRY_POLICY.initial_backoff_s
            tracked.paid_from = max(tracked.paid_from, self.now + wait_s)
        return _decline_unpaid(tracked, refusal)

    async def _send_from_reserve(self, tracked: TrackedFeed, feed: Consumer, urgent: list[bytes]) -> str:
        """Send as many urgent keys as fit in one transaction, or return the reason why the reserve would not pay.

        The batch is halved until this node can advance its gas.
        """
        large = set(tracked.large_moves())
        if (offer := tracked.offer.from_reserve(len(large))).refusal:
            return offer.refusal
        proof, _ = await self._fit(tracked, feed, urgent, offer)
        while True:
            offer = tracked.offer.from_reserve(len(large.intersection(prices_in(proof))))
            try:
                return await self._send_paid(tracked, feed, proof, offer, is_urgent=True)
            except ChainError as error:
                if error.reason not in NODE_LIMIT_REASONS or len(proof.keyed) < 2:
                    raise
            proof = replace(proof, keyed=proof.keyed[: len(proof.keyed) // 2])

    async def _fit(
        self, tracked: TrackedFeed, feed: Consumer, due: list[bytes], offer: Offer | None
    ) -> tuple[StreamProof, int]:
        """Return the proof of as many due keys as fit in the feed's gas limit and the offer, and the update's gas."""
        value, due = tracked.choose_tick(due)
        # Certificate gas is allowed on top of `gas_limit`, because the creator cannot predict the number of
        # non-signers.
        certificate_gas = value.certificate_gas
        limit = (update_gas_limit(feed.gas_limit) if value.sends_calls else feed.gas_limit) + certificate_gas
        wanted = limit if offer is None else offer.fitting_gas(limit)
        certificate = await omit_stored_proofs(self.chain, feed.account, value.proof.certificate)
        proof = replace(chosen_proof(value), certificate=certificate)
        try:
            proof, gas = await fit_update(self.chain, self.sender, feed.account, proof, due, wanted)
        except RevertedError as error:
            if value.sends_calls and error.data.startswith(CALL_REVERTED):
                run = partial(explain_action_gas, self.chain, decode_action(proof.signed.value))
                # As a revert string, the cause reaches every reader of this node's reports, of any release.
                if text := await self._diagnoses.explain(feed, error.data, run):
                    error.data = ERROR_SELECTOR + encode(["string"], [text])
            raise
        if gas > limit:
            detail = (
                f"An update takes {gas:,} gas. The feed's `gas_limit` is {feed.gas_limit:,}, and its certificate may "
                f"take {certificate_gas:,} more. Raise `gas_limit` and register the workflow again."
            )
            raise ChainError(Reason.CONSUMER_FAILED, detail)
        return proof, gas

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
        kind = UrgentFeedUpdate if is_urgent else ReimbursedFeedUpdate
        kind = ReimbursedAction if tracked.value.sends_calls else kind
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
        if not error or tracked.found is None or verdict is None or verdict.is_accepted:
            return error
        return f"{verdict.detail} {verdict.advice or verdict.reason.advice}"

    def running_feeds(self) -> list[TrackedFeed]:
        """Return the feeds whose streams have recent values."""
        return [
            tracked
            for tracked in self.feeds.values()
            if tracked.consumer is not None
            and self.now <= tracked.certified_at + tracked.value.interval_s + MAX_VALUE_AGE_S
        ]


def _is_same_watch(first: ProvenStreamValue, second: ProvenStreamValue) -> bool:
    """Return True for two versions of a `watch`. Each forwarder knows only its own actions, so only one may act."""
    names = {(each.workflow_name, each.phase_name) for each in (first, second)}
    return first.sends_calls and second.sends_calls and len(names) == 1


def _decline_unpaid(tracked: TrackedFeed, refusal: str) -> Decline | None:
    """Explain why the creator's feed is not updated, or return None if the gas deposit would pay."""
    detail = f"{Reason.FEED_UNPAID.summary} Its workflow's creator is {tracked.value.creator}. {refusal}"
    return Decline(detail, is_unpaid=True) if refusal else None
