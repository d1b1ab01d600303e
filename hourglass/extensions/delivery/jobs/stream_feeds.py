"""Streams' values for the feeds that their `deliver_to` names: one kind of work for each chain.

    a value ─▶ has it moved, or is the feed's old? ─▶ in this node's turn: read the feed again ─▶ `StreamFeed.update`

Nobody pays the gas back, and one start of a stream may cause an update in every block for days. So a node updates only
the feeds of creators whom its settings name.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.leader_rotation import FEED, Progress, WorkState
from aggregator.session_driver import SendCall
from aggregator.streams import MAX_STREAMS, Streamed, StreamKey
from aggregator.work.base import Work
from hourglass.chain.port import Chain
from hourglass.chain.watcher import HeadAdvanced
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, LoggedDeliveryEvent
from hourglass.extensions.delivery.contracts.reports_port import LoggedNaming
from hourglass.extensions.delivery.contracts.stream_feed import read_feed, updating
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.feed_updates import Answer, answer_in
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId

READ_EVERY_S = 60.0
"""A feed is read again after this time: others may have brought values, or a reorg taken one back."""
FRESH_S = 60.0
"""A value is brought within this time after it was certified, or not at all: feeds refuse old ones."""
STATES = ("up to date", "due", "failing", "declined")

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class TrackedFeed:
    """One stream, and its feed on this chain. Times are loop time."""

    key: StreamKey
    value: Streamed
    """The latest."""
    certified_at: float
    progress: Progress
    is_due: bool = False
    """It stays so until the feed has been read: a price that wavers must not keep the next aggregator from its turn."""
    named: Consumer | None = None
    known: Answer | None = None
    """The feed's own price; None unless it is this stream's feed."""
    read_at: float = float("-inf")

    @property
    def needs_value(self) -> bool:
        """Is the latest value worth its gas, by what is known of the feed?"""
        rule, known = self.value.rule, self.known
        return (
            rule is not None and known is not None and rule.is_due(answer_in(self.value.proof.signed), known)
        )

    @property
    def state(self) -> str:
        """One of `STATES`."""
        if self.progress.state is WorkState.DECLINED:
            return "declined"
        if self.progress.error:
            return "failing"
        return "due" if self.needs_value else "up to date"


@dataclass(eq=False, kw_only=True)
class StreamFeedWork(Work[TrackedFeed]):
    """All feeds on one chain. Owned by the event loop."""

    at_once = 32

    chain: Chain
    consumer_of: Callable[[WorkflowId, PhaseIndex], Awaitable[Consumer | None]]
    """The contract that is named for a phase on this chain."""
    sender: Address
    send: SendCall
    creators: frozenset[Address]
    """The accounts for whose feeds this node pays."""
    feeds: BoundedCache[StreamKey, TrackedFeed] = field(default_factory=lambda: BoundedCache(MAX_STREAMS))

    def certified(self, key: StreamKey, value: Streamed) -> None:
        """A stream has a new value."""
        if value.rule is None:
            return
        now = self.now
        # The longest without a value comes first.
        one = self.feeds[key] = self.feeds.pop(key, TrackedFeed(key, value, now, Progress(now, FEED)))
        one.value, one.certified_at = value, now
        if not one.is_due and (one.needs_value or now >= one.read_at + READ_EVERY_S):
            one.is_due, one.progress.since = True, now
        if one.is_due:
            self.news.set()

    def add(self, logged: Any) -> None:
        """Another feed may have been named."""
        if isinstance(logged, LoggedDeliveryEvent | LoggedNaming) and isinstance(logged.event, ConsumerSet):
            for key, one in self.feeds.items():
                if key[:2] == (logged.event.workflow_id, logged.event.phase_index):
                    one.read_at = float("-inf")
                    one.progress.begin_again(self.now)

    def on_block(self, head: HeadAdvanced) -> None:
        """Only values make an update due."""

    def due(self) -> Iterable[TrackedFeed]:
        """The feeds that may need their stream's latest value."""
        fresh = self.now - FRESH_S
        return (
            one
            for one in self.feeds.values()
            if one.progress.is_under_way or (one.is_due and one.certified_at > fresh)
        )

    def ready_at(self, one: TrackedFeed) -> float:
        """In the workflow's order of aggregators, as for its other deliveries."""
        return self.turns.begins_at(one.progress, ExecutionId(one.key[0]), one.key[1])

    async def do(self, one: TrackedFeed) -> None:
        """Read the feed, and bring it the latest value if it still needs one."""
        before = one.known
        declined = await self._read(one)
        # If another aggregator has updated it meanwhile, that one is at work, and has the first turn again.
        is_ours = one.known == before or not self.turns.before(ExecutionId(one.key[0]), one.key[1])
        if one.named is not None and one.needs_value and is_ours and not self.stopping.is_set():
            await self._update(one, one.named)
        one.is_due = False
        if declined and declined != one.progress.error:
            log.warning("a feed is not updated", detail=declined, **self.named(one))
        one.progress.begin_again(self.now)
        if declined:
            one.progress.end(WorkState.DECLINED, declined)

    async def _read(self, one: TrackedFeed) -> str:
        """Learn how the feed stands. Returns why it gets no values from here; empty if it does, or there is none."""
        workflow_id, phase_index, payload_hash = one.key
        one.named, known, declined = await self.consumer_of(workflow_id, phase_index), None, ""
        if one.named is not None and one.value.creator not in self.creators:
            declined = f"{Reason.FEED_UNPAID.summary} Its workflow's creator is {one.value.creator}."
        elif one.named is not None:
            found = await read_feed(self.chain, one.named.account)
            if found.payload_hash == payload_hash:
                known = found.latest
            else:
                declined = "It takes the values of executions with another payload."
        one.known, one.read_at = known, self.now
        return declined

    async def _update(self, one: TrackedFeed, feed: Consumer) -> None:
        proof, certificate_gas = one.value.proof, one.value.certificate_gas
        call = updating(feed.account, proof)
        gas = await self.chain.estimate_gas(call, self.sender)
        # The feed verifies the certificate itself, but its creator cannot know how many operators will be absent.
        if gas > feed.gas_limit + certificate_gas:
            detail = (
                f"An update takes {gas:,} gas. The feed's `gas_limit` is {feed.gas_limit:,}, and its certificate may "
                f"take {certificate_gas:,} more. Raise `gas_limit` and register the workflow again."
            )
            raise ChainError(Reason.CONSUMER_FAILED, detail)
        receipt = await self.send(call)
        one.known = answer_in(proof.signed)
        log.info("updated a feed", gas_used=receipt.gas_used, **self.named(one))

    def named(self, one: TrackedFeed) -> dict[str, object]:
        """What the log calls it."""
        feed = None if one.named is None else str(one.named.account)
        return {
            "execution": one.value.execution_id.hex(),
            "phase": one.key[1],
            "chain": self.chain.chain_id,
            "feed": feed,
        }

    # ── Views ─────────────────────────────────────────────────────────────────────────────────────────

    def status(self, execution_id: ExecutionId) -> list[dict[str, Any]]:
        """The feeds of the streams whose latest value is this execution's, as plain data."""
        return [
            {
                "phase": one.key[1],
                "chain_id": self.chain.chain_id,
                "feed": str(one.named.account),
                "state": one.state,
                "error": one.progress.error,
            }
            for one in self.feeds.values()
            if one.named is not None and one.value.execution_id == execution_id
        ]

    def states(self) -> Counter[str]:
        """How many feeds of running streams are in each state."""
        running = (
            one
            for one in self.feeds.values()
            if self.now <= one.certified_at + one.value.interval_s + FRESH_S
        )
        return Counter(one.state for one in running if one.named is not None)
