"""Keeps the chain state of each running stream, so that a tick does not wait for an RPC request. Does no I/O."""

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from agent.reading.state_changes import Scan
from agent.rules.checks import ChainSnapshot
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.port import Block
from hourglass.common.bounded_cache import BoundedCache
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.streams.tick_clock import LEAD_S
from messages.retention import TickRetention
from messages.types import Attestation, Observation, Refusal

MAX_STREAMS = 4_096
REFRESH_S = 15.0
"""Age at which a stream's state is refreshed. Reading the state that often amounts to 5,760 requests a day."""
MIN_STREAMS_TO_SCAN = 4
"""The number of streams from which one scan for changes, of up to three requests, is cheaper than a read for each."""
REREAD_S = 1_800.0
"""Age at which a state is read again although no scan has found a change, in case the endpoint omitted an event."""
RETRY_S = 1.0
"""Minimum time between two refreshes, after a failure or a sign that the state is outdated."""
MAX_AGE_S = LEAD_S
"""Age at which a stream's state is no longer used. The tick clock also stops this long after the last block seen."""
CAUSE_REFRESH_S = 300
"""Chain time between two checks of who started a stream. A check takes several requests."""
UNFINALIZED_S = 900
"""Age up to which every refresh repeats that check, because a reorg can still remove the starting event."""


class SlotRead(NamedTuple):
    """A slot's state, and how it was obtained."""

    snapshot: ChainSnapshot
    began: float
    """The event loop time at which the read or the scan began."""
    scanned_head: Block | None = None
    """The latest head that had been scanned when the read began."""
    is_from_scan: bool = False


@dataclass(slots=True)
class KnownStream:
    """The latest state of a stream's attempt. Times are event loop time."""

    snapshot: ChainSnapshot
    read_at: float
    """The time at which the read, or the scan that confirmed it, began."""
    refresh_at: float
    unchanged_at: Block | None = None
    """The latest scanned head up to which the state is known to hold, or None if it must be read."""
    reread_at: float = 0.0
    active_until: float = 0.0
    """The time after which the stream no longer counts as running, unless its state is refreshed."""
    is_refreshing: bool = False
    reads_chain: bool = False
    """True once the handler has read the chain. Each later tick then needs the latest block."""
    retention: TickRetention = field(default_factory=TickRetention)

    def advance_to(self, scan: Scan) -> ChainSnapshot | None:
        """Return the state at the scan's head, or None if it may have changed."""
        view = self.snapshot.view
        head = scan.head
        if self.unchanged_at != head or head.timestamp > view.deadline or scan.began >= self.reread_at:
            return None
        if head.number <= view.block:
            return self.snapshot
        view = replace(view, block=head.number, as_of=head.timestamp)
        return self.keep_cause(replace(self.snapshot, view=view, cause_checked_at=None))

    def keep_cause(self, newer: ChainSnapshot) -> ChainSnapshot:
        """Return the newer snapshot, marked as covered by the last check of its cause if that check is recent."""
        old = self.snapshot.view
        new = newer.view
        checked = self.snapshot.cause_head
        is_covered = (
            (old.started_block, old.started_at) == (new.started_block, new.started_at)
            and checked[1] >= new.started_at + UNFINALIZED_S
            and 0 <= new.as_of - checked[1] < CAUSE_REFRESH_S
        )
        return replace(newer, cause_checked_at=checked) if is_covered else newer


@dataclass(slots=True)
class StreamSnapshots:
    """The streams that the chain has shown as open, by attempt. Every method accepts the slot of any tick."""

    _known: BoundedCache[ObservationSlot, KnownStream] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )
    _active: int = 0
    _counted_at: float = float("-inf")

    def count_active(self, now: float) -> int:
        """Return the number of streams that have ticked recently, as of at most a second ago."""
        if now >= self._counted_at + 1:
            self._counted_at = now
            self._active = sum(now < known.active_until for known in self._known.values())
        return self._active

    def apply(self, scan: Scan) -> None:
        """Carry the states that the scan shows as unchanged forward to its head."""
        for slot, known in self._known.items():
            if known.unchanged_at is not None:
                is_unchanged = known.unchanged_at == scan.since and slot.execution_id not in scan.changed
                known.unchanged_at = scan.head if is_unchanged else None

    def get(self, slot: ObservationSlot) -> KnownStream | None:
        """Return the stream's state, however old."""
        return self._known.get(slot.at_tick(Tick(0)))

    def put(self, slot: ObservationSlot, reading: SlotRead) -> None:
        """Store a state, unless a read that began later has finished first."""
        snapshot = reading.snapshot
        began = reading.began
        view = reading.snapshot.view
        known = self.get(slot) or KnownStream(snapshot, began, began)
        if began < known.read_at:
            return
        known.snapshot = snapshot
        known.read_at = began
        known.refresh_at = began + REFRESH_S
        known.active_until = began + MAX_AGE_S + snapshot.schedule.interval_s
        if not reading.is_from_scan:
            # Scans reveal a reorg only of a scanned head, so the attempt must have started at or before that block.
            head = reading.scanned_head
            is_covered = head is not None and view.started_block <= head.number <= view.block
            known.unchanged_at = head if is_covered else None
            known.reread_at = began + REREAD_S
        self._known.put_most_recent(slot.at_tick(Tick(0)), known)

    def drop(self, slot: ObservationSlot) -> None:
        """Forget a stream, so that its next message causes a read."""
        self._known.discard(slot.at_tick(Tick(0)))

    def refresh_soon(self, slot: ObservationSlot) -> None:
        """Bring the next read forward, because a message suggests that the state has changed."""
        if (known := self.get(slot)) is not None:
            known.refresh_at = min(known.refresh_at, known.read_at + RETRY_S)
            known.unchanged_at = None

    def ttl_s(self, response: Observation | Attestation | Refusal, size: int, now: float) -> int | None:
        """Return the time for which the bus should keep a response, or None for the usual time."""
        known = self.get(response.slot.observation_slot) if response.slot.tick else None
        if known is None:
            return None
        interval_s = known.snapshot.schedule.interval_s
        operators = len(known.snapshot.table.operators)
        return known.retention.ttl_s(response, size, interval_s, operators, self.count_active(now))

    def record_chain_read(self, slot: ObservationSlot) -> None:
        """Record that the stream's handler reads the chain."""
        if (known := self.get(slot)) is not None:
            known.reads_chain = True
