"""The aggregator job that audits the feeds of one chain.

    feed events ─▶ not in the record? ─▶ wait for late ticks ─▶ find the proof ─▶ verdict ─▶ log and alert

The job follows events instead of state, so it also finds a value that was overwritten at once. A quorum's
certificate authenticates the event of an unknown contract.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Coroutine, Iterable
from dataclasses import dataclass, field
from functools import partial
from math import ceil
from typing import Any

import structlog

from aggregator.extensions.delivery.audit.feed_logs import FeedLogs
from aggregator.extensions.delivery.audit.findings import ALERT_S, Finding, Findings
from aggregator.extensions.delivery.audit.genuine_feeds import is_genuine
from aggregator.extensions.delivery.audit.proof_search import (
    ProofSearch,
    is_invented,
)
from aggregator.extensions.delivery.audit.tick_record import (
    RETENTION_S,
    Verdict,
)
from aggregator.extensions.delivery.audit.witness import Witness
from aggregator.work.base import Work
from hourglass.bls.curve import Backend
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.common.amounts import format_units
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.feed_events import (
    FeedIdentity,
    FeedValue,
    decode_feed_value,
    find_streams,
    lower_to_feed,
    read_versions,
)
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    BlockNumber,
    TxHash,
)

POLL_INTERVAL_S = 30
MAX_CLOCK_LEAD_S = 60
"""The time by which a feed lets a value be ahead of its block (`GuardedStream.sol`)."""
MAX_SEARCHES = 10
"""Maximum number of searches for proofs in one poll."""
MAX_TRIES = 3
"""The number of polls in which one search may fail."""
MAX_VALUES_PER_FEED = 4_000
"""Maximum number of waiting values of one feed."""
MAX_VALUES = 40_000
"""Maximum number of all waiting values. Feeds that no workflow names can use half of them."""
MAX_SETTLED = 20_000

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class _Suspect:
    """The values of one feed in one transaction that the record lacks."""

    identity: FeedIdentity
    block: BlockNumber
    values: dict[FeedValue, bool] = field(default_factory=dict)
    """For each value, whether it was recent when its event was emitted. Decoys in the queue cannot change that."""
    due_poll: int = 0
    tries: int = 0


@dataclass(eq=False, kw_only=True)
class FeedAuditWork(Work[Any]):
    """Finds the values in a chain's feeds that this node did not see certified."""

    source_chain: Chain
    backend: Backend
    logs: FeedLogs
    witness: Witness
    named_feeds: Callable[[], Collection[Address]]
    """Returns the feeds in the `deliver_to` of streams that operators serve, whoever pays for their updates."""
    findings: Findings = field(default_factory=Findings)
    unchecked: int = 0
    """The number of updates that could not be verified, and raise no alert."""
    has_failed: bool = False
    _suspects: dict[tuple[Address, TxHash], _Suspect] = field(default_factory=dict)
    _settled: BoundedCache[tuple[Address, TxHash], None] = field(
        default_factory=lambda: BoundedCache(MAX_SETTLED)
    )
    _polls: int = 0
    _dropped_until: float = float("-inf")

    def pending_items(self) -> Iterable[Any]:
        """Return nothing, because the job sends no transactions."""
        return ()

    async def process_item(self, item: Any) -> None:
        """Do nothing, because the job has no items."""

    def background_pollers(self) -> Iterable[Coroutine[Any, Any, None]]:
        """Return the task that audits the feeds."""
        return (self._poll_forever(),)

    def gaps(self) -> dict[str, bool]:
        """Return, for each possible cause, whether it keeps the job from checking some values."""
        is_late = any(suspect.due_poll < self._polls for suspect in self._suspects.values())
        return {
            "endpoint": self.has_failed,
            "discovery": not self.logs.finds_all_feeds,
            "overload": self.logs.is_overloaded or is_late or self.now < self._dropped_until,
        }

    async def _poll_forever(self) -> None:
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            try:
                await self.poll()
            except ChainError as error:
                log.info(
                    "feeds could not be audited",
                    kind=self.name,
                    reason=error.reason.code,
                    detail=error.detail,
                )

    async def poll(self) -> None:
        """Read new events, and judge the values that have waited long enough. Raises ChainError."""
        if not self.witness.record.streams:
            self.logs.reset()
            self._suspects = {}
            self.has_failed = False
            return
        chain = self.logs.chain
        try:
            head = await chain.head()
            named = self.named_feeds()
            # Ages count from the previous read. After an outage, every value would look too old at the head.
            since = min(head.timestamp, self.logs.read_until or head.timestamp)
            events = await self.logs.poll(head, named)
            self._polls += 1
            self._collect(events, head, since, named)
            self.witness.add_silent_attempts()
            await self._judge_due(named)
            # One endpoint's false timestamp must not erase the record that all chains share.
            self.witness.prune(chain.chain_id, min(since, int(self.source_chain.clock())))
            # A stalled endpoint returns no events, like a chain without updates.
            await chain.check_lag(head, chain.clock())
        except Exception:
            self.has_failed = True
            raise
        self.has_failed = False

    def _collect(
        self,
        events: Iterable[tuple[FeedIdentity, ChainLog]],
        head: Block,
        since: int,
        named: Collection[Address],
    ) -> None:
        record = self.witness.record
        waiting = Counter[Address]()
        for (feed, _), kept_suspect in self._suspects.items():
            waiting[feed] += len(kept_suspect.values)
        total = waiting.total()
        dropped = dict.fromkeys(self.logs.skipped)
        for identity, event in events:
            value = decode_feed_value(event)
            feed = event.emitter
            place = (event.emitter, event.tx_hash)
            if value is None or place in self._settled or identity.source not in record.streams:
                continue
            suspect = self._suspects.get(place) or _Suspect(identity, event.block)
            if value in suspect.values or record.is_certified(identity.source, value):
                continue
            # Every restart finds many such values. One of them is enough to count the update.
            if suspect.values and record.is_plausible_history(identity.source, value):
                continue
            if waiting[feed] >= MAX_VALUES_PER_FEED or total >= MAX_VALUES // (1 if feed in named else 2):
                dropped[feed] = None
                continue
            lead_s = min(max(value.time - head.timestamp, 0), MAX_CLOCK_LEAD_S)
            suspect.due_poll = max(suspect.due_poll, self._polls + 1 + ceil(lead_s / POLL_INTERVAL_S))
            suspect.values[value] = value.time >= since - RETENTION_S
            self._suspects[place] = suspect
            waiting[feed] += 1
            total += 1
        for feed in dropped:
            self._dropped_until = self.now + ALERT_S[Verdict.UNVERIFIED]
            log.warning(
                "the audit reached a limit, so a contract's updates were not checked",
                chain=str(self.logs.chain.chain_id),
                feed=str(feed),
                last_block=head.number,
            )

    async def _judge_due(self, named: Collection[Address]) -> None:
        """Judge the due updates. Named feeds come first, and the feeds of each class take turns."""
        turns = Counter[Address]()
        queue = []
        for (feed, transaction), suspect in list(self._suspects.items()):
            if suspect.due_poll > self._polls:
                continue
            if self._narrow(suspect, feed in named):
                turns[feed] += 1
                queue.append((feed not in named, turns[feed], feed, transaction))
            else:
                self._settle(feed, transaction)
        for _, _, feed, transaction in sorted(queue)[:MAX_SEARCHES]:
            suspect = self._suspects[feed, transaction]
            try:
                verdicts = await self._judge(feed, transaction, suspect, feed in named)
            except ChainError:
                suspect.tries += 1
                if suspect.tries < MAX_TRIES:
                    continue
                verdicts = dict.fromkeys(suspect.values, Verdict.UNVERIFIED)
            self._settle(feed, transaction, verdicts)

    def _narrow(self, suspect: _Suspect, is_named: bool) -> list[FeedValue]:
        """Drop the values that have been certified meanwhile, and return those of the rest that need a verdict."""
        record = self.witness.record
        source = suspect.identity.source
        suspect.values = {
            value: is_recent
            for value, is_recent in suspect.values.items()
            if not record.is_certified(source, value)
        }
        # Anyone can deploy a feed without a limit on age, and relay old values to it.
        return [
            value
            for value, is_recent in suspect.values.items()
            if (is_named or is_recent) and not record.is_plausible_history(source, value)
        ]

    async def _judge(
        self, feed: Address, transaction: TxHash, suspect: _Suspect, is_named: bool
    ) -> dict[FeedValue, Verdict]:
        record = self.witness.record
        source = suspect.identity.source
        values = self._narrow(suspect, is_named)
        threshold = await self._read_threshold(suspect.identity)
        search = ProofSearch(self.source_chain, self.backend, source, threshold, values)
        await search.run(self.logs.chain, transaction, feed)
        ticks = {tick.message_hash: tick for tick in search.proofs.values()}
        invented = {signed for signed, tick in ticks.items() if await is_invented(self.source_chain, tick)}
        needs_no_proof = is_named or (
            len(search.proofs) < len(values)
            and suspect.identity.threshold >= threshold
            and await is_genuine(self.source_chain, self.logs.chain, feed, suspect.identity, suspect.block)
        )
        return {
            value: record.judge(source, value, tick, tick is not None and tick.message_hash in invented)
            for value in values
            if (tick := search.proofs.get(value)) or needs_no_proof
        }

    async def _read_threshold(self, feed: FeedIdentity) -> BasisPoints:
        """Return the share of stake that makes a value in this feed a quorum's. Raises ChainError."""
        runs = self.witness.record.runs_of(feed.source)
        running = min((run.threshold for run in runs), default=BasisPoints(10_000))
        if feed.threshold >= running:
            return running
        # Forgers can sign any version's hash, so every version counts.
        streams = find_streams(feed.source, await read_versions(self.source_chain, feed.source))
        return lower_to_feed(running, feed.threshold, (phase.consensus_threshold for _, phase in streams))

    def _settle(
        self, feed: Address, transaction: TxHash, verdicts: dict[FeedValue, Verdict] | None = None
    ) -> None:
        """Report an update's most deviant value of each verdict, and stop tracking the update."""
        suspect = self._suspects.pop((feed, transaction))
        verdicts = verdicts or {}
        self._settled[feed, transaction] = None
        place = str(self.logs.chain.chain_id), str(feed), "0x" + transaction.hex()
        # Forgers choose the order of an update's values, so the first may be a decoy that looks true.
        deviation = partial(self.witness.record.deviation, suspect.identity.source)
        for verdict, report, message in (
            (Verdict.UNCERTIFIED, log.error, "a feed accepted a value that its stream did not certify"),
            (Verdict.UNVERIFIED, log.warning, "a feed accepted a value that this node cannot verify"),
        ):
            if values := [value for value in verdicts if verdicts[value] is verdict]:
                value = max(values, key=deviation)
                key = "0x" + value.key.hex() if value.key else ""
                price = (
                    "0x" + value.word.hex()
                    if value.is_hash
                    else format_units(value.price, suspect.identity.decimals)
                )
                finding = Finding(verdict, *place, key, price, str(value.price))
                self.findings.add(finding, self.now, deviation(value))
                report(message, **finding._asdict() | {"verdict": verdict.value}, value_time=value.time)
        is_reported = any(verdict is not Verdict.CERTIFIED for verdict in verdicts.values())
        if not is_reported and suspect.values.keys() - verdicts.keys():
            self.unchecked += 1
            log.info("a feed's update was not checked", chain=place[0], feed=place[1], transaction=place[2])
